/**
 * Network namespaces that stand for hosts and share the file system. The test's own namespace is their router, so the
 * file must call `moveToOwnNetwork` first.
 */
import { readlinkSync } from 'node:fs'
import { type RunningProcess, runProcess, startProcess } from '../processes/process.ts'
import { until } from '../until.ts'
import { configureRouter, JOIN_PRIVATE_NETWORK, type NatRouter } from './nat-router.ts'

export interface NetworkHost extends AsyncDisposable {
  /** A command prefix that enters the namespace. */
  readonly before: readonly string[]
  /** Rejects if the script fails. */
  run(script: string): Promise<void>
  /** Replaces the host's address with another one of its /24. */
  renumber(address: string): Promise<void>
}

async function run(before: readonly string[], script: string): Promise<void> {
  const { code, stderr } = await runProcess([...before, 'sh', '-ec', script])
  if (code !== 0) throw new Error(`${script}: ${stderr}`)
}

async function holdNamespace(): Promise<RunningProcess> {
  const holder = await startProcess(['unshare', '--net', 'sleep', 'infinity'])
  const namespaceOf = (pid: number) => readlinkSync(`/proc/${pid}/ns/net`)
  await until(() => namespaceOf(holder.pid) !== namespaceOf(process.pid), { what: 'a new network namespace' })
  return holder
}

/** Each /24 is a bridge on the router. `publicAddress` is translated 1:1, for other hosts only. */
export async function createNetworkHost(address: string, publicAddress?: string): Promise<NetworkHost> {
  const holder = await holdNamespace()
  const network = address.replace(/\.\d+$/, '')
  await run(
    [],
    `echo 1 >/proc/sys/net/ipv4/ip_forward
    if ip link add b${network} type bridge; then ip address add ${network}.254/24 dev b${network}; fi
    ip link add v${holder.pid} type veth peer name eth0 netns ${holder.pid}
    ip link set v${holder.pid} master b${network} up; ip link set b${network} up`,
  )
  if (publicAddress !== undefined)
    await run(
      [],
      `iptables -t nat -A PREROUTING ! -s ${address} -d ${publicAddress} -j DNAT --to ${address}
      iptables -t nat -A POSTROUTING -s ${address} -j SNAT --to ${publicAddress}`,
    )
  const before = ['nsenter', '--net', '--target', String(holder.pid)]
  const renumber = (to: string) =>
    run(before, `ip -4 address flush eth0; ip address add ${to}/24 dev eth0; ip route add default via ${network}.254`)
  await run(before, 'ip link set lo up; ip link set eth0 up')
  await renumber(address)
  return {
    before,
    renumber,
    run: (script) => run(before, script),
    [Symbol.asyncDispose]: async () => void (await holder.stop()),
  }
}

export interface HostBehindNat extends Omit<NetworkHost, 'renumber'> {
  readonly router: NatRouter
}

/** A host with a router of its own, which has `outsideAddress`. Requires nftables and conntrack. */
export async function createHostBehindNat(outsideAddress: string): Promise<HostBehindNat> {
  const [outside, holder] = await Promise.all([createNetworkHost(outsideAddress), holdNamespace()])
  const before = ['nsenter', '--net', '--target', String(holder.pid)]
  await outside.run(`ip link add lan0 type veth peer name eth0 netns ${holder.pid}`)
  await run(before, JOIN_PRIVATE_NETWORK)
  return {
    before,
    router: await configureRouter(outside.before, outsideAddress, outsideAddress.replace(/\d{1,3}$/, '254')),
    run: (script) => run(before, script),
    [Symbol.asyncDispose]: async () => void (await Promise.all([holder.stop(), outside[Symbol.asyncDispose]()])),
  }
}
