/** Summarizes the proxies' checks of an Ingress with one backend. Pure. */

import { FIREWALL_BLOCKED } from '../../../lib/domain/ingress/machines.ts'
import type { ProxyCheck, RouteCheck } from '../../../lib/domain/ingress/route-check.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { abbreviateList } from '../../../lib/util/text.ts'

/** For each machine, the share of the endpoints that its proxy reaches. */
export type Reach = ReadonlyMap<string, number>

export interface CheckSummary {
  /** The machines whose proxy has the route and reaches all of its endpoints. */
  readonly served: readonly string[]
  readonly failures: readonly string[]
  /** What could not be checked, or is a problem of a machine instead of the route. */
  readonly omissions: readonly string[]
  /** A proxy has the route, but no endpoint to connect to. */
  readonly lacksEndpoints: boolean
  readonly reach: Reach
  /** A later check may have a better result. */
  readonly isPending: boolean
}

export const MAX_NAMED = 5

/** Endpoints with a port other than `port` belong to an earlier version of the Service. */
export function summarizeCheck({ proxies: all }: RouteCheck, port: number): CheckSummary {
  const proxies = all.map((proxy) => ({ ...proxy, endpoints: proxy.endpoints.filter((each) => each.port === port) }))
  const checked = proxies.filter(({ state }) => state === 'Checked')
  const working = checked.filter((proxy) => proxy.endpoints.length > 0 && describeFailure(proxy) === undefined)
  const failures = describeByMachine(proxies, describeFailure)
  const mayServe = proxies.some(({ state }) => state !== 'NotServing' && state !== 'Unavailable')
  const isProxyMissing = !mayServe && proxies.some(({ state }) => state === 'NotServing')
  return {
    served: working.map(({ machine }) => machine),
    failures: isProxyMissing ? ['no machine runs a proxy'] : failures,
    omissions: describeByMachine(proxies, describeOmission),
    lacksEndpoints: checked.some(({ endpoints }) => endpoints.length === 0),
    reach: measureReach(proxies),
    isPending: failures.length > 0 || proxies.some(({ state }) => state === 'NoResponse'),
  }
}

export function measureReach(proxies: readonly ProxyCheck[]): Reach {
  return new Map(
    proxies.map(({ machine, endpoints }) => {
      const open = endpoints.filter(({ answer }) => answer === 'open')
      return [machine, open.length / Math.max(1, endpoints.length)]
    }),
  )
}

export function hasWorsened(before: Reach, after: Reach): boolean {
  return [...before].some(([machine, share]) => (after.get(machine) ?? 0) < share)
}

function describeByMachine(
  proxies: readonly ProxyCheck[],
  describe: (proxy: ProxyCheck) => string | undefined,
): string[] {
  return [...groupBy(proxies, (proxy) => describe(proxy) ?? '')].flatMap(([text, group]) => {
    const names = group.map(({ machine }) => machine)
    return text === '' ? [] : [`${abbreviateList(names, MAX_NAMED)}: ${text}`]
  })
}

function describeFailure({ state, endpoints }: ProxyCheck): string | undefined {
  if (state === 'Loading') return 'the proxy has not loaded the route'
  const failed = endpoints.find(({ answer }) => answer !== 'open')
  if (failed === undefined) return undefined
  const endpoint = `${failed.address}:${failed.port}`
  return failed.answer === 'refused' ? `the connection to ${endpoint} is refused` : `${endpoint} does not respond`
}

function describeOmission({ state, reason }: ProxyCheck): string | undefined {
  if (state === 'Unavailable') return 'not checked, because the machine is not ready or is isolated'
  if (state === 'NoResponse') return 'not checked, because the agent did not respond'
  if (state === 'Unsupported') return 'not checked, because the agent is too old; run "flotilla upgrade"'
  const next = 'an administrator finds the remedy in "flotilla status"'
  if (state === 'NotServing') return `the proxy does not run (${reason}); ${next}`
  return reason === FIREWALL_BLOCKED ? `the host firewall blocks the proxy's clients; ${next}` : undefined
}
