/** Determines this host's external address. */
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os'

type Interfaces = NodeJS.Dict<NetworkInterfaceInfo[]>

/**
 * The label of an address that moves between machines, as in manifests/examples/floating-address.yaml. Node.js lists
 * such an address as an interface of this name.
 */
export const FLOATING_LABEL = 'floating'

/** Host-local container and VM interfaces. */
const INNER = /^(?:flotilla|docker|br-|veth|virbr|podman|lxc|lxd|cni|cali|flannel)/

/**
 * Prefers the default-route interface and IPv4, and uses container interfaces only as a last resort. Never returns a
 * link-local or floating address.
 */
export function findExternalAddress(
  interfaces: Interfaces = networkInterfaces(),
  leadingOut: ReadonlySet<string> = defaultRouteInterfaces(),
): string | undefined {
  const permanent = Object.entries(interfaces).filter(([name]) => name !== FLOATING_LABEL)
  const found = permanent.flatMap(([name, infos = []]) =>
    infos
      .filter(({ internal, address }) => !internal && !/^(?:fe[89ab]|169\.254\.)/i.test(address))
      .map(({ address, family }) => {
        const interfaceRank = leadingOut.has(name) ? 0 : INNER.test(name) ? 4 : 1
        return { address, rank: interfaceRank + (family === 'IPv4' ? 0 : 2) }
      }),
  )
  return found.toSorted((one, other) => one.rank - other.rank)[0]?.address
}

const DISCARD_PORT = 9

/**
 * This host's IPv4 address on the route to `host`, unless that is loopback or floating. Connecting a UDP socket sends
 * nothing.
 */
export async function findSourceAddress(host: string): Promise<string | undefined> {
  const socket = createSocket('udp4')
  try {
    socket.connect(DISCARD_PORT, host)
    await once(socket, 'connect')
    const { address } = socket.address()
    const isFloating = networkInterfaces()[FLOATING_LABEL]?.some((info) => info.address === address)
    return isFloating || address.startsWith('127.') ? undefined : address
  } catch {
    return undefined // no IPv4 route
  } finally {
    socket.close()
  }
}

function defaultRouteInterfaces(): ReadonlySet<string> {
  const v4 = linesOf('/proc/net/route').filter(([, destination, , , , , , mask]) => isZero(destination) && isZero(mask))
  const v6 = linesOf('/proc/net/ipv6_route').filter(([destination, prefix]) => isZero(destination) && isZero(prefix))
  return new Set([...v4.map(([name = '']) => name), ...v6.map((fields) => fields.at(-1) ?? '')])
}

const isZero = (hex = ''): boolean => /^0+$/.test(hex)

function linesOf(file: string): string[][] {
  try {
    return readFileSync(file, 'utf8')
      .split('\n')
      .map((line) => line.trim().split(/\s+/))
  } catch {
    return [] // no IPv6, or not Linux
  }
}
