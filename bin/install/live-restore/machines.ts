/** `flotilla machine live-restore`. */
import { Readable } from 'node:stream'
import { Machine } from '../../../crds/machine/machine.ts'
import { captureOutput, runOnMachine } from '../../../lib/client/exec.ts'
import { typedClient } from '../../../lib/client/typed-client.ts'
import { withDeadline } from '../../../lib/time/deadline.ts'
import type { Session } from '../../cli/client/session.ts'
import { listFailed, runPhase } from '../remote/context.ts'
import { enableLiveRestore, inspectDocker, type RunScript } from './enable.ts'

const SCRIPT_TIMEOUT_MS = 120_000

/** Without `names`, covers all machines. Rejects at the end if one has Docker, but no live-restore. */
export async function enableOnMachines(session: Session, names: readonly string[]): Promise<void> {
  const { api, out, signal } = session
  const { items } = await typedClient(api).list(Machine, { signal })
  const known = items.map(({ metadata }) => metadata.name)
  const unknown = names.find((name) => !known.includes(name))
  if (unknown !== undefined) throw new Error(`there is no machine ${unknown}; run "flotilla get machines" to list them`)

  const machines = known.filter((name) => names.length === 0 || names.includes(name)).map((target) => ({ target }))
  const done = await runPhase(machines, { note: out.note, signal }, async ({ target }) => {
    await out.line(`${target}: ${await enableOnMachine(createRunner(session, target), signal)}`)
    return { target }
  })
  const failed = listFailed(machines, done)
  if (failed.length > 0) throw new Error(`live-restore was not turned on for ${failed.join(', ')}`)
}

/** Resolves with the result for the user. */
async function enableOnMachine(run: RunScript, signal: AbortSignal): Promise<string> {
  if ((await inspectDocker(run)) === undefined) return 'skipped, because Docker is not installed'
  const obstacle = await enableLiveRestore(run, signal)
  if (obstacle !== undefined) throw new Error(`live-restore is off, because ${obstacle}`)
  return 'live-restore is on'
}

function createRunner({ api, signal }: Session, machine: string): RunScript {
  return async (script, input) => {
    const stdin = input === undefined ? undefined : Readable.from(Buffer.from(input))
    const call = { machine, command: ['sh', '-c', script], stdin }
    const { code, stdout, stderr } = await withDeadline(signal, SCRIPT_TIMEOUT_MS, (limit) =>
      captureOutput((output) => runOnMachine(api, { ...call, ...output }, limit)),
    )
    if (code !== 0) throw new Error(stderr.trim() || `exit status ${code}`)
    return stdout
  }
}
