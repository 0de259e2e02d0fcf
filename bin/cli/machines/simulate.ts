/** `flotilla simulate` and `flotilla drain --dry-run`: prints the server's prediction. */
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { MACHINES } from '../../../lib/client/resources.ts'
import { isKnownUnreadable } from '../../../lib/domain/machines/state.ts'
import { callRoute, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { SIMULATION } from '../../../lib/domain/operations/client/routes.ts'
import { describeImpact } from '../../../lib/domain/workloads/simulation.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import { machineNameOf } from './drain.ts'
import { readMovableData } from './local-data.ts'

type Options = Readonly<{ zone?: string; each?: boolean; moveVolumes?: boolean; output?: string }>
const VERBS = { failure: 'Losing', drain: 'Draining', update: 'Updating' } as const

/** Returns 1 if something would be down or blocked. */
export async function simulate(
  session: Session,
  what: keyof typeof VERBS,
  words: readonly string[],
  options: Options,
): Promise<number> {
  const { api, out, signal } = session
  const { zone, each = false, output } = options
  if (options.moveVolumes) throw new Error('--dry-run does not simulate --move-volumes; omit one of them')
  if (what === 'failure' && each === Boolean(words[0] ?? zone))
    throw new Error('name machines or a --zone, or use --each')
  const machines = words.map(machineNameOf)
  const report = await callRoute(api, SIMULATION, { body: { scenario: each ? 'each' : what, machines, zone }, signal })
  const { ok, results } = report
  const lines = results.flatMap((impact) => [
    `${VERBS[what]} ${impact.machines.join(', ')}: ${impact.ok ? out.paint('good', 'safe') : out.paint('bad', 'not safe')}`,
    ...describeImpact(impact).map(([heading, all]) => `  ${[heading, ...all.map(printable)].join('\n    ')}`),
    '',
  ])
  const verdict = ok ? 'nothing would stay down' : 'something would be down or blocked'
  await out.line(output ? JSON.stringify(report, null, 4) : [...lines, verdict].join('\n'))
  if (what === 'drain' && !output) for (const machine of machines) await noteLocalData(session, machine)
  return ok ? 0 : 1
}

async function noteLocalData(session: Session, machine: string): Promise<void> {
  const movable = await readMovableData(session, machine, false).catch(ignoreApiError(403))
  if (movable === undefined)
    return session.out.note(
      printable(`warning: you may not list volumes or units; a drain may leave data on ${machine}`),
    )
  const { volumes } = movable
  if (volumes.length === 0) return
  session.out.note(printable(`a drain leaves the data of ${volumes.join(', ')} on ${machine}`))
  const { api, signal } = session
  const stored = await readObject(api, MACHINES, machine, { signal }).catch(ignoreApiError(403))
  if (!isKnownUnreadable(stored))
    session.out.note(printable(`to move it with its applications, run: flotilla drain ${machine} --move-volumes`))
}
