/** The pod bridge, and the veth pairs that connect sandboxes to it. */

import { closeSync, existsSync, openSync, statSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import type Dockerode from 'dockerode'
import { contains, type Ipv4Range, parseEnclosingRange, rangeText } from '../../../crds/subnet/ipv4-range.ts'
import { gatewayOf } from '../../../lib/domain/network/subnet-network.ts'
import { run, runOrThrow } from '../../../lib/os/command.ts'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { BRIDGE, PROBE_LINK } from '../../network/names.ts'
import { call, type Sandbox } from '../engine.ts'
import { macAddressOf } from './addresses.ts'

/** Agents up to 0.2.0 had Docker create the bridge, as a network of this name. */
const DOCKER_NETWORK = 'flotilla'
/** Unlike /sys/class/net, this always shows the agent's own network namespace. */
const LINKS = '/proc/sys/net/ipv4/conf'
const OPTIONS = { timeoutMs: 30_000 }
/** One child process, because forking the agent costs more than these programs do. */
const BOTH_ENDS = 'nsenter --net="$1" -- ip -batch - && echo "$2" | ip -batch -'

/** Network managers leave links named veth* alone. */
export const linkOf = ({ id }: Pick<Sandbox, 'id'>): string => `veth${id.slice(0, 11)}`

/** Changes when the bridge is recreated, and occasionally otherwise. Undefined if it does not exist. */
export const bridgeIdentity = (): number | undefined => statSync(`${LINKS}/${BRIDGE}`, { throwIfNoEntry: false })?.ino

export const hasLink = (name: string): boolean => existsSync(`${LINKS}/${name}`)

/** The links of the pods that are connected to the bridge. */
export async function bridgePorts(): Promise<ReadonlySet<string>> {
  if (!hasLink(BRIDGE)) return new Set()
  const listing = await runOrThrow('ip', ['-brief', 'link', 'show', 'master', BRIDGE], OPTIONS)
  const names = listing.split('\n').map((line) => line.split(/[@ ]/, 1)[0] ?? '')
  return new Set(names.filter((name) => name !== '' && name !== PROBE_LINK))
}

export async function bridgeSubnet(): Promise<Ipv4Range | undefined> {
  if (!hasLink(BRIDGE)) return undefined
  const { stdout } = await run('ip', ['-4', '-oneline', 'address', 'show', 'dev', BRIDGE], OPTIONS)
  return parseEnclosingRange(/ inet (\S+)/.exec(stdout)?.[1] ?? '')
}

export async function ensureBridge(subnet: Ipv4Range): Promise<void> {
  const [gateway, current] = [gatewayOf(subnet), await bridgeSubnet()]
  const lines = [
    ...(!hasLink(BRIDGE) ? [`link add ${BRIDGE} address ${macAddressOf(gateway)} type bridge`] : []),
    ...(current && rangeText(current) !== rangeText(subnet) ? [`address flush dev ${BRIDGE}`] : []),
    `address replace ${gateway}/${subnet.length} broadcast + dev ${BRIDGE}`,
    `link set ${BRIDGE} up`,
  ]
  await runOrThrow('ip', ['-4', '-batch', '-'], { ...OPTIONS, input: `${lines.join('\n')}\n` })
  // A pod could otherwise send router advertisements to the machine, or reach it past the rules, which are for IPv4.
  const setting = `/proc/sys/net/ipv6/conf/${BRIDGE}/disable_ipv6`
  if (existsSync(setting)) await writeFile(setting, '1')
}

/** Removes an older agent's Docker network, and with it the bridge. Call it only while no pod is connected. */
export async function removeDockerNetwork(docker: Dockerode): Promise<void> {
  const filters = JSON.stringify({ name: [`^${DOCKER_NETWORK}$`] })
  for (const { Id, Options } of await call(() => docker.listNetworks({ filters })))
    if (Options?.['com.docker.network.bridge.name'] === BRIDGE) await call(() => docker.getNetwork(Id).remove())
}

/** Resolves with false if pods still use the bridge. */
export async function removeBridge(docker?: Dockerode): Promise<boolean> {
  if ((await bridgePorts()).size > 0) return false
  if (docker) await removeDockerNetwork(docker)
  if (hasLink(BRIDGE)) await runOrThrow('ip', ['link', 'delete', BRIDGE], OPTIONS)
  return true
}

/**
 * Gives a running sandbox its interface `eth0`. Idempotent. The link joins the bridge last, so being one of its ports
 * proves that it is complete.
 */
export async function attach(sandbox: Sandbox, cidr: string, mtu: number): Promise<void> {
  const [link, subnet, [address = '']] = [linkOf(sandbox), parseEnclosingRange(cidr), cidr.split('/')]
  if (subnet === undefined) throw new Error(`the pod sandbox has the invalid address "${cidr}"`)
  const pair = `link add eth0 address ${macAddressOf(address)} mtu ${mtu} type veth peer name ${link} mtu ${mtu}`
  const inside = [
    hasLink(link) ? 'neighbor flush dev eth0' : `${pair} netns ${process.pid}`,
    `address replace ${cidr} broadcast + dev eth0`,
    'link set eth0 up',
    `route replace default via ${gatewayOf(subnet)}`,
  ]
  const outside = [`link set ${link} master ${BRIDGE} up`, `link set ${link} type bridge_slave hairpin on`]
  await configureLink(sandbox, inside, outside)
}

/** Changes the MTU of a connected sandbox. A bridge drops frames that exceed the MTU of a port, and sends no ICMP error. */
export async function setMtu(sandbox: Sandbox, mtu: number): Promise<void> {
  const root = `/proc/${sandbox.pid}/root`
  const read = (name: string) => Number(readTextOrEmpty(`${root}/sys/class/net/eth0/${name}`))
  if ([0, mtu].includes(read('mtu'))) return
  const [subnet, host] = [await bridgeSubnet(), parseEnclosingRange(`${sandbox.address}/32`)]
  // By index, because Docker named the links of an older agent's pods.
  if (subnet && host && contains(subnet, host))
    await configureLink(sandbox, [`link set eth0 mtu ${mtu}`], [`link set dev if${read('iflink')} mtu ${mtu}`])
}

/** Runs `ip` commands in the sandbox's network namespace, and then in the machine's. */
async function configureLink(sandbox: Sandbox, inside: readonly string[], outside: readonly string[]): Promise<void> {
  const input = `${inside.join('\n')}\n`
  const { code, stderr } = await withNetworkNamespace(sandbox, (namespace) =>
    run('sh', ['-c', BOTH_ENDS, 'sh', namespace, outside.join('\n')], { ...OPTIONS, input }),
  )
  if (code !== 0) throw new Error(`cannot connect the pod to ${BRIDGE}: ${stderr.trim()}`)
}

/** Calls `use` with a path of the sandbox's network namespace that child processes can open. */
export async function withNetworkNamespace<T>(sandbox: Sandbox, use: (path: string) => Promise<T>): Promise<T> {
  const namespace = openSync(`/proc/${sandbox.pid}/ns/net`, 'r')
  try {
    // Checked after opening it: if the PID had been reused, the caller would reconfigure the machine's own network.
    if (!readTextOrEmpty(`/proc/${sandbox.pid}/cgroup`).includes(sandbox.id))
      throw new Error('the pod sandbox has exited')
    return await use(`/proc/${process.pid}/fd/${namespace}`)
  } finally {
    closeSync(namespace)
  }
}
