/** Reads the machine's listening ports and their addresses from /proc/net. */
import { closeSync, existsSync, openSync, readSync } from 'node:fs'
import { addToGroup } from '../../lib/client/object-index.ts'
import { ANY_ADDRESS, type ListensAt } from './endpoints.ts'

const TABLES = ['tcp', 'tcp6', 'udp', 'udp6'] as const
const CHUNK_BYTES = 65_536
/** ` 0: 0100007F:1B59 00000000:0000 0A …`: local address and port, remote address and port, and state. */
const LINE = /^\s*\d+: ([0-9A-F]+):([0-9A-F]{4}) [0-9A-F]+:[0-9A-F]{4} ([0-9A-F]{2}) /
const LISTENING = '0A'
const UNCONNECTED = '07'
const MAPPED = '0000000000000000FFFF0000'
const ANY_V6 = '0'.repeat(32)

/** Takes a snapshot on first use, so /proc/net is not read unless a Service involves the machine's own ports. */
export function createListeners(): ListensAt {
  let found: ReadonlyMap<string, ReadonlySet<string>> | undefined
  return (protocol, port, preferred) => {
    found ??= readListeners()
    const addresses = [...(found.get(`${protocol} ${port}`) ?? [])]
    if (preferred !== undefined && addresses.includes(preferred)) return preferred
    return addresses.toSorted((a, b) => rank(a) - rank(b)).at(-1)
  }
}

function readListeners(): ReadonlyMap<string, ReadonlySet<string>> {
  const found = new Map<string, Set<string>>()
  for (const table of TABLES) {
    const protocol = table.startsWith('tcp') ? 'tcp' : 'udp'
    for (const line of linesOf(`/proc/net/${table}`, protocol === 'tcp')) {
      const [, local = '', port = '', state] = LINE.exec(line) ?? []
      const address = state === LISTENING || state === UNCONNECTED ? addressOf(local) : undefined
      const key = `${protocol} ${Number.parseInt(port, 16)}`
      if (address !== undefined) addToGroup(found, key, address)
    }
  }
  return found
}

/** The kernel lists listening sockets first, so reading stops before the possibly numerous connections. */
function linesOf(file: string, isHeadOnly: boolean): string[] {
  if (!existsSync(file)) return [] // a kernel without IPv6
  const descriptor = openSync(file, 'r')
  try {
    const buffer = Buffer.alloc(CHUNK_BYTES)
    let text = ''
    for (;;) {
      const size = readSync(descriptor, buffer)
      text += buffer.toString('latin1', 0, size)
      const last = text.slice(0, text.lastIndexOf('\n')).split('\n').at(-1) ?? ''
      const [, , , state = LISTENING] = LINE.exec(last) ?? []
      if (size === 0 || (isHeadOnly && state !== LISTENING)) return text.split('\n')
    }
  } finally {
    closeSync(descriptor)
  }
}

/** Returns undefined for an IPv6-only address. The kernel prints each four bytes in host byte order. */
function addressOf(hex: string): string | undefined {
  if (hex === ANY_V6) return ANY_ADDRESS
  if (hex.length === 32 && !hex.startsWith(MAPPED)) return undefined
  return [...Buffer.from(hex.slice(-8), 'hex').reverse()].join('.')
}

/** A more widely reachable address ranks higher. */
function rank(address: string): number {
  if (address === ANY_ADDRESS) return 3
  return address.startsWith('127.') ? 1 : 2
}
