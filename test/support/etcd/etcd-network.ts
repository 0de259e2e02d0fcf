/**
 * etcd members in separate, bridged network namespaces, so that they can be partitioned. The caller must run in a
 * private network namespace (`unshare --net`), whose removal cleans everything up.
 */
import { readlinkSync } from 'node:fs'
import { type RunningProcess, runProcess, startProcess } from '../processes/process.ts'
import { until } from '../until.ts'
import { type EtcdLocation, type EtcdMember, findLeader, startEtcdCluster } from './etcd.ts'

export interface EtcdNetwork extends AsyncDisposable {
  readonly members: readonly EtcdMember[]
  /** Waits for a leader and returns it. */
  leader(): Promise<EtcdMember>
  /** Drops all traffic between the member and its peers. Clients still reach it. */
  isolateFromPeers(member: EtcdMember): Promise<void>
  /** Drops traffic from both peers and clients. */
  isolateFromAll(member: EtcdMember): Promise<void>
  heal(member: EtcdMember): Promise<void>
}

/** Matches the managed etcd: a one-second election timeout. */
const ELECTION = ['--heartbeat-interval', '100', '--election-timeout', '1000']
const BRIDGE = 'etcd'
const OWN_ADDRESS = '10.99.0.1'

async function must(argv: readonly string[]): Promise<void> {
  const { code, stderr } = await runProcess(argv)
  if (code !== 0) throw new Error(`${argv.join(' ')}: ${stderr}`)
}

const inside = (holder: RunningProcess) => ['nsenter', '--target', String(holder.pid), '--net', '--']

/** Starts a process that only keeps a network namespace alive. */
async function holdNetwork(): Promise<RunningProcess> {
  const holder = await startProcess(['unshare', '--net', '--', 'sleep', 'infinity'])
  const netOf = (pid: number | string) => readlinkSync(`/proc/${pid}/ns/net`)
  await until(() => netOf(holder.pid) !== netOf('self'), { what: 'a network namespace' })
  return holder
}

async function plug(holder: RunningProcess, number: number, address: string): Promise<void> {
  const [near, far] = [`etcd${number}`, 'eth0']
  const peer = ['peer', 'name', far, 'netns', String(holder.pid)]
  await must(['ip', 'link', 'add', near, 'type', 'veth', ...peer])
  await must(['ip', 'link', 'set', near, 'master', BRIDGE, 'up'])
  await must([...inside(holder), 'ip', 'address', 'add', `${address}/24`, 'dev', far])
  for (const link of ['lo', far]) await must([...inside(holder), 'ip', 'link', 'set', link, 'up'])
}

async function bridge(): Promise<void> {
  await must(['ip', 'link', 'set', 'lo', 'up'])
  await must(['ip', 'link', 'add', BRIDGE, 'type', 'bridge'])
  await must(['ip', 'address', 'add', `${OWN_ADDRESS}/24`, 'dev', BRIDGE])
  await must(['ip', 'link', 'set', BRIDGE, 'up'])
}

async function placeOf(number: number): Promise<EtcdLocation> {
  const holder = await holdNetwork()
  const address = `10.99.0.${10 + number}`
  await plug(holder, number, address)
  return { address, before: inside(holder) }
}

async function drop({ place }: EtcdMember, addresses: readonly string[]): Promise<void> {
  for (const address of addresses) {
    await must([...place.before, 'iptables', '-w', '-A', 'INPUT', '-s', address, '-j', 'DROP'])
    await must([...place.before, 'iptables', '-w', '-A', 'OUTPUT', '-d', address, '-j', 'DROP'])
  }
}

export async function startEtcdNetwork(size: number): Promise<EtcdNetwork> {
  await bridge()
  const places = await Promise.all(Array.from({ length: size }, (_, number) => placeOf(number)))
  const members = await startEtcdCluster(size, { places, args: ELECTION })
  const othersThan = (member: EtcdMember) =>
    places.map(({ address }) => address).filter((a) => a !== member.place.address)
  return {
    members,
    leader: () => findLeader(members),
    isolateFromPeers: (member) => drop(member, othersThan(member)),
    isolateFromAll: (member) => drop(member, [...othersThan(member), OWN_ADDRESS]),
    heal: (member) => must([...member.place.before, 'iptables', '-w', '-F']),
    async [Symbol.asyncDispose]() {
      for (const member of members) await member[Symbol.asyncDispose]()
    },
  }
}
