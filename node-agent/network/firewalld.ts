/**
 * Adds the pod network to firewalld's `trusted` zone, as a source in the runtime configuration. The interfaces are left
 * alone: Docker fails if another zone has one of its bridges. WireGuard's port is opened in the zone of the uplink.
 */
import { readFile, rm, writeFile } from 'node:fs/promises'
import { runOrThrow } from '../../lib/os/command.ts'
import { readIptables } from './firewall.ts'

/**
 * Records the sources that the agent added, so that an administrator's are never removed. Neither it nor they survive a
 * reboot.
 */
const ADDED_FILE = '/run/flotilla-firewalld-sources'
/** The same for the port: its zone and number. */
const OPENED_FILE = '/run/flotilla-firewalld-port'
const ZONE = 'trusted'
const BUS_NAME = 'org.fedoraproject.FirewallD1'

interface UdpPort {
  readonly link: string
  readonly port: number
}

/** Resolves with the changes. A reload drops runtime settings; the next call restores them. */
export async function syncFirewalld(ranges: readonly string[], udp?: UdpPort): Promise<readonly string[]> {
  const added = (await readFile(ADDED_FILE, 'utf8').catch(() => '')).split('\n').filter(Boolean)
  const opened = await readFile(OPENED_FILE, 'utf8').catch(() => '')
  if (ranges.length + added.length + opened.length === 0) return []
  if (!(await isActive())) {
    await Promise.all([record([]), rm(OPENED_FILE, { force: true })])
    return []
  }
  const changes: string[] = []
  const kept = new Set(added.filter((range) => ranges.includes(range)))
  for (const range of new Set([...added, ...ranges])) {
    const zone = await call('getZoneOfSource', range)
    const method = ranges.includes(range) ? zone === '' && 'addSource' : zone === ZONE && 'removeSource'
    if (!method) continue
    if (method === 'addSource') await record([...added, ...kept.add(range)])
    await call(method, ZONE, range)
    changes.push(`firewalld ${method} ${range}`)
  }
  if (kept.size < added.length || changes.length > 0) await record([...kept])
  return [...changes, ...(await syncPort(udp, opened))]
}

async function syncPort(udp: UdpPort | undefined, opened: string): Promise<string[]> {
  // An empty name means the default zone.
  const wanted = udp ? `${await call('getZoneOfInterface', udp.link)} ${udp.port}` : ''
  const argumentsOf = (entry: string) => [...entry.split(' '), 'udp']
  const isOpen = async (entry: string) => (await call('queryPort', ...argumentsOf(entry))) === 'true'
  const changes: string[] = []
  if (opened && opened !== wanted) {
    if (await isOpen(opened)) await call('removePort', ...argumentsOf(opened))
    await rm(OPENED_FILE)
    changes.push(`firewalld removePort ${opened}`)
  }
  if (wanted && !(await isOpen(wanted))) {
    await writeFile(OPENED_FILE, wanted)
    await call('addPort', ...argumentsOf(wanted), 0) // no timeout
    changes.push(`firewalld addPort ${wanted}`)
  }
  return changes
}

function record(ranges: readonly string[]): Promise<void> {
  return ranges.length > 0 ? writeFile(ADDED_FILE, ranges.join('\n')) : rm(ADDED_FILE, { force: true })
}

/** Judged by its rules, with either backend: the firewalld on the system bus may belong to another network namespace. */
async function isActive(): Promise<boolean> {
  // `list tables` would read the rules of every table.
  const tables = await runOrThrow('nft', ['list', 'chains', 'inet'])
  return tables.split('\n').includes('table inet firewalld {') || (await readIptables()).includes('\n:INPUT_ZONES ')
}

/** Over D-Bus, because each run of firewall-cmd costs half a second of CPU time. */
async function call(method: string, ...args: readonly (string | number)[]): Promise<string> {
  const target = [BUS_NAME, '/org/fedoraproject/FirewallD1', `${BUS_NAME}.zone`]
  const signature = args.map((each) => (typeof each === 'number' ? 'i' : 's')).join('')
  const argv = ['--auto-start=no', 'call', ...target, method, signature, ...args.map(String)]
  // The reply is a type and a value, such as `s "public"` or `b true`.
  return (await runOrThrow('busctl', argv, { timeoutMs: 30_000 })).slice(2).trim().replaceAll('"', '')
}
