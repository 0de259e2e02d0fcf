/**
 * Aborts the Service connections to a backend on an isolated machine, once the Service leads elsewhere. Such a backend
 * may acknowledge packets and never answer, as one on a hung disk does. Idle while no machine is isolated.
 */
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import type { Elements } from '../network/listing.ts'
import {
  abortSockets,
  formatPair,
  HOST_NAMESPACE,
  LARGE_OUTPUT,
  listContainerNamespaces,
  listSockets,
} from '../network/sockets.ts'
import { hasAddress, type Peer } from './peers.ts'
import { NAMESPACES_AT_ONCE } from './sweep.ts'

/** A TCP connection that this machine has translated from a Service's address to a backend's. */
export interface ServiceConnection {
  /** As `ADDRESS:PORT`. */
  readonly client: string
  readonly address: string
  readonly port: string
  readonly backendAddress: string
  readonly backendPort: string
}

// bounded input: one line of conntrack output
const TRACKED = /^tcp .*?src=(\S+) dst=(\S+) sport=(\d+) dport=(\d+) .*?src=(\S+) dst=\S+ sport=(\d+) /

/** The returned function reads the connections only after the machines or the Service rules have changed. */
export function createDepartedSweeper(): (isolated: readonly Peer[], rules: Elements) => Promise<void> {
  let swept: { readonly machines: string; readonly rules: Elements } | undefined
  return async (isolated, rules) => {
    const machines = isolated.map(({ machineName }) => machineName).join()
    if (machines === swept?.machines && hasSameGroups(rules, swept.rules)) return
    if (isolated.length > 0) {
      const listing = await runOrThrow('conntrack', ['-L', '-p', 'tcp', '--dst-nat'], LARGE_OUTPUT)
      await abort(findDeparted(parseConnections(listing), isolated, rules))
    }
    swept = { machines, rules }
  }
}

/** The Service proxy keeps the identity of a group that has not changed. */
function hasSameGroups(one: Elements, other: Elements): boolean {
  return one === other || (one.size === other.size && [...one].every(([key, group]) => other.get(key) === group))
}

export function parseConnections(listing: string): ServiceConnection[] {
  return listing.split('\n').flatMap((line) => {
    const [, source, address = '', sourcePort, port = '', backendAddress = '', backendPort = ''] =
      TRACKED.exec(line) ?? []
    return source ? [{ client: `${source}:${sourcePort}`, address, port, backendAddress, backendPort }] : []
  })
}

/** A Service without another backend keeps its connections, because a new one could do no better. */
export function findDeparted(
  connections: readonly ServiceConnection[],
  isolated: readonly Peer[],
  rules: Elements,
): ServiceConnection[] {
  return connections.filter(({ address, port, backendAddress, backendPort }) => {
    if (!isolated.some((machine) => hasAddress(machine, backendAddress))) return false
    const group = rules.get(`${address} . tcp . ${port}`) ?? rules.get(address) ?? []
    const backends = [...group].filter(([key]) => /^w?eps /.test(key)).map(([, backend]) => backend)
    const isCurrent = backends.includes(`${backendAddress} . ${backendPort}`) || backends.includes(backendAddress)
    return backends.length > 0 && !isCurrent
  })
}

async function abort(connections: readonly ServiceConnection[]): Promise<void> {
  if (connections.length === 0) return
  const pairs = new Set(
    connections.map(({ client, address, port }) => formatPair({ local: client, remote: `${address}:${port}` })),
  )
  const namespaces = [HOST_NAMESPACE, ...(await listContainerNamespaces())]
  await forEachConcurrently(namespaces, NAMESPACES_AT_ONCE, async (namespace) => {
    const sockets = await listSockets(namespace)
    const departed = sockets.filter((socket) => pairs.has(formatPair(socket)))
    await abortSockets(namespace, departed)
  })
  // The client of a node port has no socket here. Its next packet then reaches another backend, which resets it.
  const filters = connections.map(
    ({ address, port, backendAddress, backendPort }) =>
      `--orig-dst ${address} --orig-port-dst ${port} --reply-src ${backendAddress} --reply-port-src ${backendPort}`,
  )
  for (const filter of new Set(filters)) await run('conntrack', ['-D', '-p', 'tcp', ...filter.split(' ')], LARGE_OUTPUT)
}
