/** Injects the crash of a step, and records what the fleet must achieve before its host is repaired. */
import type { FleetReport } from '../../../lib/domain/diagnosis/report.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import { POWER_CUT } from '../../faults/failover/site/outage.ts'
import type { Injector } from '../faults.ts'
import type { FaultKind } from '../schedule.ts'
import { breakLink, chooseLink } from './links.ts'
import { type Operator, patienceMs } from './operator.ts'
import { type Crash, type DiskFault, isDiskFault, isLinkFault, type Operation, type Step } from './schedule.ts'
import { expectFailover, findPrimaryHost } from './shop.ts'

export interface StartedCrash {
  readonly victims: readonly string[]
  /** Resolves when the victims run again. */
  readonly done: Promise<void>
}

/** From well below the lease to well above it. */
const POWER_OFF_S = { least: 2, most: 20 }
/** From the report of the fault. The work on a failed disk is replaced after 30 s. */
const BAD_DISK_S = { least: 5, most: 45 }
const SERVER_CRASHES: readonly Crash['kind'][] = ['kill-server', 'kill-etcd', 'kill-controllers']
/** An agent that blocks or crashes on the disk loses its lease instead of reporting the fault. */
const DISK_REASONS = ['DiskFailure', 'MachineNotReady']
const DISK_METHODS = { 'read-only-disk': 'makeReadOnly', 'fail-disk': 'fail', 'hang-disk': 'hang' } as const

/** Prefers a host that runs the subject of the step. */
async function chooseVictims(observer: Operator, { kind }: Crash, operations: readonly Operation[]): Promise<string[]> {
  const { fleet } = observer.run
  const members = [...fleet.members.keys()]
  if (kind === 'power-off-all') return members
  if (kind === 'power-off-primary') return [await findPrimaryHost(observer)]
  if (isLinkFault(kind)) return await chooseLink(observer, kind)
  const candidates = SERVER_CRASHES.includes(kind) ? fleet.withRole('server') : members
  const involved = operations.flatMap(({ subject }) => fleet.hostsOf(subject))
  return [observer.step.random.pick([...candidates, ...involved.filter((host) => candidates.includes(host))])]
}

function pauseBetween(observer: Operator, { least, most }: typeof POWER_OFF_S): Promise<void> {
  const seconds = least + observer.step.random.below(most - least + 1)
  return observer.pause(scaledTimeout(seconds * 1_000))
}

async function powerCycle({ run }: Operator, hosts: readonly string[], whileOff?: () => Promise<void>): Promise<void> {
  const { power } = run.fleet
  await Promise.all(hosts.map((host) => POWER_CUT.begin(power, host)))
  try {
    await whileOff?.()
  } finally {
    await power.boot(hosts)
  }
}

async function breakDisk(observer: Operator, host: string, kind: DiskFault): Promise<void> {
  const disk = observer.run.fleet.hosts.disk(host)
  const readReport = async (): Promise<string> => {
    const { problems } = await observer.query<FleetReport>('flotilla status --all')
    const isReported = problems.some(({ cause }) => cause.object.name === host && DISK_REASONS.includes(cause.reason))
    return isReported ? 'a problem' : 'not reported'
  }
  await disk[DISK_METHODS[kind]]()
  try {
    await observer.expect({ text: kind }, `the disk of ${host}`, 'a problem', readReport, patienceMs())
    await pauseBetween(observer, BAD_DISK_S)
  } finally {
    // Only a new mount repairs the other faults.
    await (kind === 'hang-disk' ? disk.thaw() : powerCycle(observer, [host]))
  }
}

async function failHosts(observer: Operator, { kind, afterS }: Crash, victims: readonly string[]): Promise<void> {
  const { fleet, report } = observer.run
  const [host = ''] = victims
  for (const victim of victims) fleet.published.delete(victim)
  await observer.pause(afterS * 1_000)
  report(`  ${victims.join(', ')}: ${kind}`)
  if (isDiskFault(kind)) await breakDisk(observer, host, kind)
  else if (isLinkFault(kind)) await breakLink(observer, victims, kind)
  else if (kind === 'power-off-primary') await powerCycle(observer, victims, () => expectFailover(observer, host))
  else await powerCycle(observer, victims, () => pauseBetween(observer, POWER_OFF_S))
  report(`  ${victims.join(', ')}: repaired`)
}

/** `observer` must not be the step's operator, who waits for the end of the crash. */
export async function startCrash(
  observer: Operator,
  injector: Injector,
  { crash, operations }: Step,
): Promise<StartedCrash | undefined> {
  if (crash === undefined || crash.kind === 'kill-command') return undefined
  const victims = await chooseVictims(observer, crash, operations)
  if (!crash.kind.startsWith('kill-')) return { victims, done: failHosts(observer, crash, victims) }
  const kill = { kind: crash.kind.replace('-', ' ') as FaultKind, hosts: victims, afterS: crash.afterS, forS: 0 }
  return { victims, done: injector.play([kill]) }
}
