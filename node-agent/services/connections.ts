/**
 * Deletes conntrack entries that point to removed endpoints. The kernel keeps a connection's endpoint for its lifetime.
 * A TCP connection closes with its endpoint (for a lost machine, see `lost-machines`), but a UDP flow never does, and
 * neither does an unanswered TCP handshake, whose retransmissions would all go to the same address.
 */
import { isDeepStrictEqual } from 'node:util'
import { limiter } from '../../lib/async/limiter.ts'
import { run } from '../../lib/os/command.ts'
import type { Elements, Group } from '../network/listing.ts'
import type { Protocol } from './endpoints.ts'

/** A frontend, such as `10.96.0.7 . udp . 53`, and the endpoint that it was translated to. */
export interface Connection {
  readonly frontend: string
  readonly endpoint: string
}

export interface Connections {
  /** In the background, deletes the connections to endpoints that are not in `after`. */
  clearStale(before: Elements, after: Elements): void
  /** Resolves when no cleanup is in progress. */
  idle(): Promise<void>
}

const OPTIONS = { timeoutMs: 10_000, maxOutputBytes: 256 * 1024 * 1024 }

export function createConnections(onError: (error: unknown) => void): Connections {
  const serialize = limiter(1)
  serialize(() => run('conntrack', ['--version'])).catch(onError) // a separate package, which may be missing
  return {
    clearStale: (before, after) => {
      const udp = changedEndpoints(before, after, 'udp')
      if (udp.size > 0) serialize(() => deleteStaleFlows('udp', udp)).catch(onError)
      const tcp = new Map([...changedEndpoints(before, after, 'tcp')].filter(([, each]) => hasLostEndpoint(each)))
      if (tcp.size > 0) serialize(() => deleteStaleFlows('tcp', tcp)).catch(onError)
      const removed = removedAllPortsEndpoints(before, after)
      if (removed.length > 0) serialize(() => deleteAllPortsFlows(removed)).catch(onError)
    },
    idle: () => serialize(async () => undefined),
  }
}

interface Endpoints {
  readonly before: Set<string>
  readonly after: Set<string>
}

/** The old and new endpoints of each frontend that changed. */
export function changedEndpoints(
  before: Elements,
  after: Elements,
  protocol: Protocol,
): ReadonlyMap<string, Endpoints> {
  const found = new Map<string, Endpoints>()
  for (const frontend of new Set([...before.keys(), ...after.keys()])) {
    const [one, other] = [before.get(frontend), after.get(frontend)]
    if (one === other || !frontend.includes(` . ${protocol} . `)) continue
    const endpoints = { before: endpointsIn(one), after: endpointsIn(other) }
    if (!isDeepStrictEqual(endpoints.before, endpoints.after)) found.set(frontend, endpoints)
  }
  return found
}

/** A handshake without an endpoint is refused at once, and leaves no entry. */
function hasLostEndpoint({ before, after }: Endpoints): boolean {
  return [...before].some((endpoint) => !after.has(endpoint))
}

function endpointsIn(group: Group = new Map()): Set<string> {
  return new Set([...group].flatMap(([key, value]) => (key.startsWith('eps ') ? [value] : [])))
}

/** Flows to a removed endpoint, and untranslated flows to a frontend that now has endpoints. */
export function staleFlows(
  tracked: readonly Connection[],
  frontends: ReadonlyMap<string, Endpoints>,
): readonly Connection[] {
  const found = tracked.filter(({ frontend, endpoint }) => {
    const { before, after } = frontends.get(frontend) ?? { before: new Set(), after: new Set([endpoint]) }
    return !after.has(endpoint) && (after.size > 0 || before.has(endpoint))
  })
  return [...new Map(found.map((each) => [`${each.frontend} ${each.endpoint}`, each])).values()]
}

// bounded input: one line of conntrack output
const TRACKED = /^(udp|tcp) .*?dst=(\S+) sport=\d+ dport=(\d+) .*?src=(\S+) dst=\S+ sport=(\d+) /

/** Parses the UDP and TCP entries in `conntrack` output. */
export function parseConntrack(text: string): Connection[] {
  return text.split('\n').flatMap((line) => {
    const [, protocol, address, port, from, at] = TRACKED.exec(line) ?? []
    return address === undefined
      ? []
      : [{ frontend: `${address} . ${protocol} . ${port}`, endpoint: `${from} . ${at}` }]
  })
}

const FILTERS = { udp: ['-p', 'udp'], tcp: ['-p', 'tcp', '--state', 'SYN_SENT'] }

async function deleteStaleFlows(protocol: 'udp' | 'tcp', frontends: ReadonlyMap<string, Endpoints>): Promise<void> {
  const { stdout } = await run('conntrack', ['-L', ...FILTERS[protocol]], OPTIONS)
  for (const { frontend, endpoint } of staleFlows(parseConntrack(stdout), frontends)) {
    const [address = '', , port = ''] = frontend.split(' . ')
    const [from = ''] = endpoint.split(' . ')
    const which = ['--orig-dst', address, '--orig-port-dst', port, '--reply-src', from]
    await run('conntrack', ['-D', ...FILTERS[protocol], ...which], OPTIONS)
  }
}

/** The endpoints that have left a frontend which forwards all ports. Both are addresses. */
export function removedAllPortsEndpoints(before: Elements, after: Elements): Connection[] {
  const removed: Connection[] = []
  for (const [frontend, group] of before) {
    const next = after.get(frontend)
    if (next === group) continue
    const remaining = new Set(next?.values())
    for (const [key, endpoint] of group)
      if (key.startsWith('weps ') && !remaining.has(endpoint)) removed.push({ frontend, endpoint })
  }
  return removed
}

async function deleteAllPortsFlows(removed: readonly Connection[]): Promise<void> {
  for (const { frontend, endpoint } of removed)
    await run('conntrack', ['-D', '-p', 'udp', '--orig-dst', frontend, '--reply-src', endpoint], OPTIONS)
}
