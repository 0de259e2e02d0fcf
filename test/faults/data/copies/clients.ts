/** The operations on a workload's data, through the `flotilla` command. */
import * as assert from 'uvu/assert'
import { DataCopy, StatefulSet } from '../../../../crds/index.ts'
import type { ApiClient } from '../../../../lib/client/client.ts'
import { type Copy, copiesOf, isKept } from '../../../../lib/domain/data-copies/copies.ts'
import { runCommand } from '../../../support/clients/cli.ts'
import type { StatefulWorkload } from '../../../support/lab/stateful-workload.ts'
import { until } from '../../../support/until.ts'

export interface User {
  readonly kubeconfig: string
  readonly api: ApiClient
}

export interface VolumeClient {
  setRunning(isRunning: boolean): Promise<void>
  move(machine: string): Promise<void>
  /** Restores the newest backup. */
  restore(): Promise<void>
  /** Returns to the kept copy. */
  revert(): Promise<void>
  reset(): Promise<void>
  /** Discards the named copy, or else the kept one without naming it. */
  discard(named?: Copy): Promise<'discarded' | 'refused'>
}

export const eventually = <T>(what: string, condition: () => Promise<T>) =>
  until(condition, { what, timeoutMs: 40_000 })

export const specPatch = (spec: object) => ({ type: 'merge', body: { spec } }) as const

/** Runs `flotilla`, expects success, and returns its standard output. */
export async function run({ kubeconfig }: User, line: string): Promise<string> {
  const { code, stdout, stderr } = await runCommand(line.split(' '), { kubeconfig })
  assert.is(code, 0, `${line}: ${stdout}${stderr}`)
  return stdout
}

export async function listCopies({ api }: User, { owner }: StatefulWorkload): Promise<Copy[]> {
  return copiesOf((await api.list(DataCopy, { namespace: owner.namespace })).items, owner)
}

export function waitForKeptCopy(user: User, workload: StatefulWorkload): Promise<Copy> {
  return eventually(`a kept copy of ${workload.name}`, async () => (await listCopies(user, workload)).find(isKept))
}

export function commandsFor(user: User, { kind, owner, volume }: StatefulWorkload): VolumeClient {
  const succeed = async (line: string): Promise<void> => void (await run(user, line))
  return {
    setRunning: (isRunning) =>
      kind === 'unit'
        ? succeed(isRunning ? `start ${owner.name} --no-wait` : `unload ${owner.name}`)
        : scale(user, owner, isRunning),
    move: (machine) => succeed(`volume move ${volume} --to ${machine}`),
    restore: () => succeed(`volume restore ${volume}`),
    revert: () => succeed(`volume revert ${volume}`),
    reset: () => succeed(`volume reset ${volume}`),
    async discard(named) {
      const flags = named ? ['--copy', named.metadata.name] : []
      const { code, stdout, stderr } = await runCommand(['volume', 'discard', volume, ...flags], user)
      if (code === 0) return 'discarded'
      assert.match(stderr, /only copy|current copy|newer than|no other copy/, stdout + stderr)
      return 'refused'
    },
  }
}

async function scale({ api }: User, { name, namespace }: StatefulWorkload['owner'], isRunning: boolean): Promise<void> {
  await api.patch(StatefulSet, name, { namespace, ...specPatch({ replicas: isRunning ? 1 : 0 }) })
}
