/** Leaves a host of the shop's database half dead, until the site has recovered without a command. */
import {
  DROPPED_UDP,
  FLAPPING_LINK,
  findCause,
  OBSERVATION_MS,
  ONE_WAY_LINK,
  type PartialFault,
} from '../../faults/failover/site/half-dead.ts'
import { type ApplicationName, SHOP } from './applications.ts'
import type { Evidence } from './evidence.ts'
import { type Operator, patienceMs } from './operator.ts'
import type { LinkFault } from './schedule.ts'
import { findPrimaryHost, findSynchronousStandbyHost } from './shop.ts'

const FAULTS: Readonly<Record<LinkFault, PartialFault>> = {
  'drop-udp': DROPPED_UDP,
  'one-way-link': ONE_WAY_LINK,
  'flapping-link': FLAPPING_LINK,
}
/** The replicated applications that the step's operation cannot have stopped. */
const WATCHED: readonly ApplicationName[] = [SHOP, 'slow', 'site']
/** A whole period of the flapping link. */
const STEADY_MS = 20_000

/** Returns the host of the primary or of its synchronous standby, and for a one-way link then that of the other. */
export async function chooseLink(observer: Operator, kind: LinkFault): Promise<string[]> {
  const hosts = [await findPrimaryHost(observer), await findSynchronousStandbyHost(observer)]
  if (observer.step.random.chance(0.5)) hosts.reverse()
  return kind === 'one-way-link' ? hosts : hosts.slice(0, 1)
}

function describeRecentRequests({ requests }: Evidence, application: ApplicationName): string {
  const sinceMs = Date.now() - STEADY_MS
  const recent = requests.filter((request) => request.application === application && request.toMs > sinceMs)
  const failure = recent.findLast(({ error }) => error !== undefined)
  if (failure) return `${failure.error} through ${failure.host}`
  return recent.length > 0 ? 'answered' : 'waiting'
}

/** `hosts` are those of `chooseLink`. */
export async function breakLink(observer: Operator, hosts: readonly string[], kind: LinkFault): Promise<void> {
  const { fleet, clients, evidence } = observer.run
  const [host = '', partner = ''] = hosts
  const fault = FAULTS[kind]
  const cause = { text: kind }
  const startMs = Date.now()
  const readTimeline = async (): Promise<string> => {
    const { output } = await fleet.shell(`flotilla status --since ${Math.ceil((Date.now() - startMs) / 1_000)}s`)
    return findCause(output, fault, host) === undefined ? 'not named' : 'named'
  }
  const repair = await fault.begin({ fleet: fleet.power, host, partner })
  try {
    await observer.pause(OBSERVATION_MS)
    for (const name of WATCHED) {
      const readRequests = (): string => describeRecentRequests(evidence, name)
      await observer.expect(cause, `the requests to ${name}`, 'answered', readRequests, patienceMs())
    }
    await observer.expect(cause, `the fault of ${host} in the timeline`, 'named', readTimeline, patienceMs())
    evidence.readings.push(await observer.persist(() => clients.readRows(SHOP)))
  } finally {
    await repair()
  }
}
