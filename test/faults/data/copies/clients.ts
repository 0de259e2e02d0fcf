/** The same operations through the `flotilla` command, and through plain API requests as kubectl sends them. */
import { randomUUID } from 'node:crypto'
import * as assert from 'uvu/assert'
import { completedBackups } from '../../../../crds/backup/volume-backup.ts'
import { DataCopy, Machine, StatefulSet, Unit, VolumeBackup, VolumeTransfer } from '../../../../crds/index.ts'
import { activeRequest, requestStatus } from '../../../../crds/machine/drain-request.ts'
import { isFinished } from '../../../../crds/machine/volume-transfer.ts'
import { isApiError } from '../../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../../lib/client/client.ts'
import { type Copy, copiesOf, isKept } from '../../../../lib/data-copies/copies.ts'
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

export interface Client {
  readonly name: string
  forVolume(user: User, workload: StatefulWorkload): VolumeClient
  drain(user: User, machine: string): Promise<void>
  drainWithVolumes(user: User, machine: string): Promise<void>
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

function commandsFor(user: User, { kind, owner, volume }: StatefulWorkload): VolumeClient {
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

function requestsFor(user: User, workload: StatefulWorkload): VolumeClient {
  const { api } = user
  const { kind, owner } = workload
  const { name, namespace } = owner
  async function transfer(operation: VolumeTransfer['spec']): Promise<void> {
    const metadata = { name: randomUUID() }
    const subject = kind === 'unit' ? { unitName: name } : { claimName: name }
    await api.create(VolumeTransfer, { metadata, spec: { ...subject, ...operation } }, { namespace })
    const status = await eventually(`the transfer of ${name}`, async () => {
      const current = await api.get(VolumeTransfer, metadata.name, { namespace })
      if (!isFinished(current)) throw new Error(JSON.stringify(current.status))
      return current.status
    })
    assert.is(status.phase, 'Succeeded', status.message)
  }
  return {
    async setRunning(isRunning) {
      if (kind === 'claim') await scale(user, owner, isRunning)
      else await api.patch(Unit, name, specPatch({ desiredState: isRunning ? 'launched' : 'inactive' }))
    },
    move: (machineName) => transfer({ machineName }),
    async restore() {
      const [backup] = completedBackups((await api.list(VolumeBackup, { namespace })).items, owner)
      assert.ok(backup, `${name} has a backup`)
      await transfer({ backupName: backup.metadata.name })
    },
    revert: async () => transfer({ copyName: (await waitForKeptCopy(user, workload)).metadata.name }),
    reset: () => transfer({ empty: true }),
    async discard(named) {
      const copyName = (named ?? (await waitForKeptCopy(user, workload))).metadata.name
      try {
        await api.patch(DataCopy, copyName, { namespace, ...specPatch({ discard: named ? 'Force' : 'IfSafe' }) })
      } catch (error) {
        if (isApiError(error, 403) && !error.message.includes('cannot patch')) return 'refused'
        throw error
      }
      return await eventually(`a decision on ${copyName}`, async () => {
        const copy = (await listCopies(user, workload)).find(({ metadata }) => metadata.name === copyName)
        if (copy?.spec.discard) throw new Error(JSON.stringify(copy.status))
        return copy ? 'refused' : 'discarded'
      })
    },
  }
}

export const CLI: Client = {
  name: 'cli',
  forVolume: commandsFor,
  drain: async (user, machine) => void (await run(user, `drain ${machine}`)),
  drainWithVolumes: async (user, machine) => void (await run(user, `drain ${machine} --move-volumes`)),
}

export const API: Client = {
  name: 'api',
  forVolume: requestsFor,
  async drain({ api }, machine) {
    const taints = [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' }]
    await api.patch(Machine, machine, specPatch({ unschedulable: true, taints }))
  },
  async drainWithVolumes({ api }, machine) {
    const drain = { id: randomUUID(), moveVolumes: true }
    await api.patch(Machine, machine, specPatch({ unschedulable: true, drain }))
    const status = await eventually(`the drain of ${machine}`, async () => {
      const current = await api.get(Machine, machine)
      if (activeRequest(current)) throw new Error(JSON.stringify(requestStatus(current)))
      return requestStatus(current)
    })
    assert.is(status.phase, 'Succeeded', status.message)
  },
}
