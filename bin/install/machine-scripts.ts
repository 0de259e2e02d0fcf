/** Runs shell scripts on machines through their agents, which works with agents of any release. */
import { Readable } from 'node:stream'
import type { Machine } from '../../crds/machine/machine.ts'
import { captureOutput, runOnMachine } from '../../lib/client/exec.ts'
import { MACHINES } from '../../lib/client/resources.ts'
import { listObjects } from '../../lib/domain/operations/client/objects.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import type { Session } from '../cli/client/session.ts'
import type { RunScript } from './live-restore/enable.ts'
import { listFailed, runPhase } from './remote/context.ts'

/**
 * Calls `configure` for the named machines, or for all if there are no names, and prints each result or error. Resolves
 * with the names of the machines for which it failed.
 */
export async function configureMachines(
  { api, out, signal }: Session,
  names: readonly string[],
  configure: (machine: Readonly<Machine>) => Promise<string>,
): Promise<string[]> {
  const { items } = await listObjects(api, MACHINES, { signal })
  const known = items.map((machine) => ({ machine, target: machine.metadata.name }))
  const unknown = names.find((name) => !known.some(({ target }) => target === name))
  if (unknown !== undefined) throw new Error(`there is no machine ${unknown}; run "flotilla get machines" to list them`)

  const selected = known.filter(({ target }) => names.length === 0 || names.includes(target))
  const done = await runPhase(selected, { note: out.note, signal }, async ({ machine, target }) => {
    await out.line(`${target}: ${await configure(machine)}`)
    return { target }
  })
  return listFailed(selected, done)
}

export function createRunner({ api, signal }: Session, machine: string, timeoutMs: number): RunScript {
  return async (script, input) => {
    const stdin = input === undefined ? undefined : Readable.from(Buffer.from(input))
    const call = { machine, command: ['sh', '-c', script], stdin }
    const { code, stdout, stderr } = await withDeadline(signal, timeoutMs, (limit) =>
      captureOutput((output) => runOnMachine(api, { ...call, ...output }, limit)),
    )
    if (code !== 0) throw new Error(stderr.trim() || `exit status ${code}`)
    return stdout
  }
}
