/** Measures memory, file descriptors, mounts and firewall rules from outside the hosts, so a frozen one cannot block it. */
import { readdir } from 'node:fs/promises'
import { CONTROLLERS_LEASE } from '../../crds/group.ts'
import { Lease } from '../../crds/kubernetes/index.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import type { Sample } from './evidence.ts'
import { API_PORT, type SoakFleet, V2_PORT } from './fleet.ts'
import { type Daemon, findDaemons, readProc } from './processes.ts'
import { nowS } from './records.ts'
import { MACHINES } from './schedule.ts'

const ROLES = ['server', 'controllers', 'agent', 'names']
const LIST_RULES = 'nft list ruleset 2>/dev/null; iptables-legacy-save 2>/dev/null; true'
const ESTABLISHED = '01'
const LEASE_TIMEOUT_MS = 2_000

/** The TCP connections in a process's network namespace, as pairs of hexadecimal `IPV4:PORT`. */
function readConnections(pid: number): { readonly local: string; readonly remote: string }[] {
  return `${readProc(pid, 'net/tcp')}${readProc(pid, 'net/tcp6')}`.split('\n').flatMap((line) => {
    const [, local = '', remote = '', state] = line.trim().split(/\s+/)
    return state === ESTABLISHED ? [{ local: local.slice(-13), remote: remote.slice(-13) }] : []
  })
}

/** Clients move between the servers, so a connection that its client still holds counts only for the client. */
function countClients(pid: number, held: ReadonlySet<string>): number {
  const isListener = (address: string) => [API_PORT, V2_PORT].includes(Number.parseInt(address.slice(-4), 16))
  return readConnections(pid).filter(({ local, remote }) => isListener(local) && held.has(`${remote} ${local}`)).length
}

/** Returns the identity of the controllers' leader, or undefined if the API does not answer in time. */
function readLeader({ admin }: SoakFleet): Promise<string | undefined> {
  const options = { namespace: 'default', signal: AbortSignal.timeout(LEASE_TIMEOUT_MS) }
  return admin.get(Lease, CONTROLLERS_LEASE, options).then(
    ({ spec }) => spec?.holderIdentity ?? undefined,
    () => undefined,
  )
}

/**
 * Names the series that a sample belongs to. A leader has caches and watches, and a former leader keeps its compiled
 * code, so each state of the controllers has its own series. Returns undefined if that state is unknown.
 */
function seriesOf({ host, role, pid }: Daemon, leader: string | undefined, leaders: Set<number>): string | undefined {
  const name = `${role} ${pid} on ${host}`
  if (role !== 'controllers') return name
  if (leader === undefined) return undefined
  const pidOnHost = /^NSpid:.*\t(\d+)$/m.exec(readProc(pid, 'status'))?.[1]
  if (leader !== `${host}-${pidOnHost}`) return `${name} (${leaders.has(pid) ? 'former leader' : 'standby'})`
  leaders.add(pid)
  return `${name} (leader)`
}

/** `leaders` collects the controllers that have been the leader. Pass the same set each time. */
export async function sampleProcesses(fleet: SoakFleet, leaders: Set<number>): Promise<Sample[]> {
  const { lab } = fleet
  const leader = await readLeader(fleet)
  const samples: Sample[] = []
  const daemons = findDaemons(lab).filter(({ role }) => ROLES.includes(role))
  const onePerHost = [process.pid, ...new Map(daemons.map(({ host, pid }) => [host, pid])).values()]
  const held = new Set(onePerHost.flatMap(readConnections).map(({ local, remote }) => `${local} ${remote}`))
  for (const daemon of daemons) {
    const { role, pid } = daemon
    const owner = seriesOf(daemon, leader, leaders)
    const clients = role === 'server' ? countClients(pid, held) : 0
    const kibibytes = /^VmRSS:\s+(\d+)/m.exec(readProc(pid, 'status'))?.[1]
    const descriptors = await readdir(`/proc/${pid}/fd`).catch(() => undefined)
    if (owner === undefined || kibibytes === undefined || descriptors === undefined) continue
    const of = { owner, atS: nowS() }
    samples.push({ ...of, resource: 'MiB', value: Math.round(Number(kibibytes) / 1024) })
    samples.push({ ...of, resource: 'file descriptors', value: descriptors.length - clients })
  }
  return samples
}

/** Sums over the machines, because pods move between them. Returns nothing while one is off. */
export async function sampleMachines({ host }: SoakFleet): Promise<Sample[]> {
  let [mounts, rules] = ['', '']
  for (const name of MACHINES) {
    const pid = host(name).pid()
    if (pid === undefined) return []
    const listed = await runOrThrow('nsenter', [`--target=${pid}`, '--net', 'sh', '-c', LIST_RULES]).catch(() => '')
    if (listed === '') return []
    mounts += readProc(pid, 'mountinfo')
    rules += listed
  }
  const of = { owner: 'the machines', atS: nowS() }
  // nft prints the elements of a set on shared lines, separated by commas.
  const count = (text: string, separator: RegExp) => text.split(separator).filter((part) => part.trim() !== '').length
  return [
    { ...of, resource: 'mounts', value: count(mounts, /\n/) },
    { ...of, resource: 'firewall rules', value: count(rules, /[\n,]/) },
  ]
}
