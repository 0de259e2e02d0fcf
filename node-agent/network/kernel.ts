/** Reads and writes the kernel's network state with iproute2, since Node.js has no netlink support. */

// biome-ignore lint/style/noRestrictedImports: follows a monitor's output
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { type Ipv4Range, parseEnclosingRange, parseRange } from '../../crds/subnet/ipv4-range.ts'
import { run, runToExit, toolEnv } from '../../lib/os/command.ts'
import { FLOATING_LABEL } from '../../lib/os/external-address.ts'
import type { UsedRange } from '../../lib/os/host-networks.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import type { Route, Uplink } from './mesh.ts'
import { BRIDGE, isDockerBridge, isPodNetworkLink, WIREGUARD_DEVICE } from './names.ts'
import {
  ALIAS,
  type ObservedDevice,
  type ObservedLink,
  type ObservedNetwork,
  PROTOCOL,
  type Steps,
  UNCONFIGURED,
} from './plan.ts'
import { hasDevice } from './wireguard/device.ts'

export interface Kernel extends ObservedNetwork {
  /** Undefined while the machine has no IPv4 network. */
  readonly uplink: Uplink | undefined
  /** Ranges that the machine uses outside the pod network. */
  readonly usedRanges: readonly UsedRange[]
}

const TIMEOUT_MS = 10_000
const MAX_OUTPUT_BYTES = 64 * 1024 * 1024

/** Reads the neighbor and FDB entries of `device`. `address` is the machine's own, if known. */
export async function observe(device: string, address?: string): Promise<Kernel> {
  const queries = ['link show type vxlan', 'addr show', 'route show', `neigh show dev ${device} nud permanent`]
  const options = { timeoutMs: TIMEOUT_MS, maxOutputBytes: MAX_OUTPUT_BYTES }
  const [shown, forwarding] = await Promise.all([
    // The last command fails, and prints nothing, if the device does not exist.
    run('ip', ['-4', '-json', '-details', '-force', '-batch', '-'], { ...options, input: `${queries.join('\n')}\n` }),
    run('bridge', ['-json', 'fdb', 'show', 'dev', device], options),
  ])
  const [links, addresses, routes, neighbors = []] = shown.stdout
    .split('\n')
    .flatMap((line) => [parseIpJson(line) ?? []].filter(() => line !== ''))
  if (!links || !addresses || !routes)
    throw new Error(`failed to read the network state with ip: ${shown.stderr.trim()}`)
  const ours = routes.filter(({ protocol }) => protocol === PROTOCOL)
  const wireguard = addresses.find(({ ifname }) => ifname === WIREGUARD_DEVICE)
  return {
    // `ip -4` omits a link without addresses.
    wireguard: wireguard ? parseLink(wireguard, addresses) : hasDevice() ? UNCONFIGURED : undefined,
    devices: links.flatMap((link) => parseDevice(link, addresses) ?? []),
    routes: new Map(ours.map((route) => [route.dst ?? '', parseRoute(route)])),
    neighbors: new Map(neighbors.map(({ dst = '', lladdr = '' }) => [dst, lladdr])),
    forwarding: new Map(
      (parseIpJson(forwarding.stdout) ?? []).flatMap(({ mac = '', dst }) => (dst ? [[mac, dst]] : [])),
    ),
    uplink: findUplink(addresses, routes, address),
    usedRanges: [...connected(addresses), ...remote(routes)],
  }
}

/** Adds the machine's IPv6 address to the uplink. On an IPv6-only machine, its link is the uplink. */
export async function withIpv6(uplink: Uplink | undefined, address?: string): Promise<Uplink | undefined> {
  const { stdout } = await runToExit('ip', ['-6', '-json', 'addr', 'show', 'up', 'scope', 'global'])
  const found = (parseIpJson(stdout) ?? []).flatMap(({ ifname: link = '', mtu = 1_500, addr_info: all = [] }) =>
    all.flatMap(({ local: ipv6, temporary, deprecated }) =>
      ipv6 && !temporary && !deprecated && !isDockerBridge(link) ? [{ link, mtu, ipv6 }] : [],
    ),
  )
  const ipv4 = uplink && !isDockerBridge(uplink.link) ? uplink : undefined
  const candidates = ipv4 ? found.filter(({ link }) => link === ipv4.link) : found
  const isUniqueLocal = ({ ipv6 }: { ipv6: string }) => /^f[cd]/.test(ipv6)
  const best =
    found.find(({ ipv6 }) => ipv6 === address) ?? candidates.find((each) => !isUniqueLocal(each)) ?? candidates[0]
  return best ? { ...best, address: '', ranges: [], ...ipv4 } : uplink
}

/** The fields of `ip -json` output that are read here. */
interface IpJsonEntry {
  readonly ifname?: string
  readonly ifalias?: string
  readonly address?: string
  readonly mtu?: number
  readonly flags?: readonly string[]
  readonly linkinfo?: {
    readonly info_kind?: string
    readonly info_data?: {
      readonly id?: number
      readonly port?: number
      readonly local?: string
      readonly link?: string
      readonly learning?: boolean
    }
  }
  readonly addr_info?: readonly {
    readonly local?: string
    readonly label?: string
    readonly prefixlen?: number
    readonly temporary?: boolean
    readonly deprecated?: boolean
  }[]
  readonly dst?: string
  readonly gateway?: string
  readonly dev?: string
  readonly protocol?: string
  readonly metric?: number
  readonly metrics?: readonly { readonly mtu?: number }[]
  readonly lladdr?: string
  readonly mac?: string
}

/** Some versions print filtered entries as `{}`. */
function parseIpJson(text: string): IpJsonEntry[] | undefined {
  const line = text.trim()
  if (!line.startsWith('[')) return undefined
  return (JSON.parse(line) as IpJsonEntry[]).filter((each) => Object.keys(each).length > 0)
}

function parseDevice(link: IpJsonEntry, addresses: readonly IpJsonEntry[]): ObservedDevice | undefined {
  const { info_kind: kind, info_data: data } = link.linkinfo ?? {}
  if (kind !== 'vxlan' || data === undefined || link.ifname === undefined) return undefined
  const common = parseLink(link, addresses)
  return {
    ...common,
    name: link.ifname,
    mac: link.address ?? '',
    vni: data.id ?? 0,
    port: data.port ?? 0,
    address: common.addresses[0]?.split('/')[0] ?? '',
    uplink: { link: data.link ?? '', address: data.local ?? '' },
    isLearning: data.learning ?? true,
  }
}

function parseLink(link: IpJsonEntry, addresses: readonly IpJsonEntry[]): ObservedLink {
  const own = addresses.find(({ ifname }) => ifname === link.ifname)?.addr_info ?? []
  return {
    alias: link.ifalias,
    mtu: link.mtu ?? 0,
    addresses: own.map(({ local, prefixlen }) => `${local}/${prefixlen}`),
    isUp: link.flags?.includes('UP') ?? false,
  }
}

function parseRoute({ gateway = '', dev = '', metrics }: IpJsonEntry): Route {
  return { via: gateway, link: dev, onlink: false, mtu: metrics?.[0]?.mtu }
}

/** The link that has `address`, else the one of the default route, as flannel chooses it, else the first. */
export function findUplink(
  addresses: readonly IpJsonEntry[],
  routes: readonly IpJsonEntry[],
  address?: string,
): Uplink | undefined {
  const main = routes
    .filter(({ dst }) => dst === 'default')
    .toSorted((one, other) => (one.metric ?? 0) - (other.metric ?? 0))[0]
  const link =
    addresses.find(({ addr_info: all }) => all?.some(({ local }) => local !== undefined && local === address)) ??
    addresses.find(({ ifname }) => ifname === main?.dev) ??
    addresses.find(({ ifname = '', flags }) => !flags?.includes('LOOPBACK') && !isPodNetworkLink(ifname))
  // A floating address comes first once DHCP has added the machine's own again.
  const permanent = link?.addr_info?.filter(({ label }) => label !== FLOATING_LABEL) ?? []
  const own = permanent.find(({ local }) => local === address) ?? permanent[0]
  if (link?.ifname === undefined || own?.local === undefined) return undefined
  return { link: link.ifname, mtu: link.mtu ?? 1_500, address: own.local, ranges: rangesOf(link) }
}

function rangesOf({ addr_info: all = [] }: IpJsonEntry): Ipv4Range[] {
  return all.flatMap(({ local, prefixlen }) => parseEnclosingRange(`${local}/${prefixlen}`) ?? [])
}

function connected(addresses: readonly IpJsonEntry[]): UsedRange[] {
  const others = addresses.filter(
    ({ ifname, ifalias }) => ifname !== BRIDGE && ifname !== WIREGUARD_DEVICE && ifalias !== ALIAS,
  )
  return others.flatMap((link) => rangesOf(link).map((range) => ({ range, link: link.ifname ?? '', isRemote: false })))
}

function remote(routes: readonly IpJsonEntry[]): UsedRange[] {
  return routes.flatMap(({ dst = '', gateway, dev = '', protocol }) => {
    const range = parseRange(dst.includes('/') ? dst : `${dst}/32`)
    return range && gateway && protocol !== PROTOCOL ? [{ range, link: dev, isRemote: true }] : []
  })
}

/** The kernel rejected only entries that lead to particular machines, so the rest of the network works. */
export class PeerRejectedError extends Error {}

const PEER_COMMAND = /^(?:neigh replace|fdb replace|route replace \S+ via) /

/** Resolves with the number of commands. If one fails, still runs the rest and then rejects with the worst error. */
export async function apply({ prepare, forward, finish }: Steps): Promise<number> {
  const refused: unknown[] = []
  for (const [tool, lines] of [
    ['ip', prepare],
    ['bridge', forward],
    ['ip', finish],
  ] as const) {
    if (lines.length > 0) await runBatch(tool, lines).catch((error: unknown) => refused.push(error))
  }
  if (refused.length > 0) throw refused.find((error) => !(error instanceof PeerRejectedError)) ?? refused[0]
  return prepare.length + forward.length + finish.length
}

async function runBatch(tool: string, lines: readonly string[]): Promise<void> {
  const input = `${lines.join('\n')}\n`
  const { code, stderr } = await runToExit(tool, ['-force', '-batch', '-'], { input, timeoutMs: TIMEOUT_MS })
  if (code === 0) return
  const failed = [...stderr.matchAll(/^Command failed -:(\d+)$/gm)].map(([, number]) => lines[Number(number) - 1] ?? '')
  if (failed.length > 0 && failed.every((line) => PEER_COMMAND.test(line)))
    throw new PeerRejectedError(
      `"${tool} ${failed[0]}" failed (${stderr.split('\n', 1)[0]}); find its lease with "kubectl get subnets"`,
    )
  throw new Error(`${tool} -force -batch - failed (${code}): ${stderr.trim()}`)
}

/**
 * The monitor commands and their relevant lines. Neighbor entries of other links, the veth devices of containers
 * and the state of the pod bridge change constantly, and are ignored.
 */
const MONITORS = [
  {
    argv: ['ip', 'monitor', 'link', 'address', 'route', 'neigh'],
    matters: /flannel\.|proto 44|^Deleted \d+: (?!veth)|^\d+: (?!veth|flotilla-pods:)/,
  },
  { argv: ['nft', 'monitor'], matters: /\b(?:FORWARD|INPUT|DOCKER-USER|firewalld)\b|^delete \w+ ip raw\b/ },
] as const
const RESTART_MS = 5_000

/**
 * Calls `onChange` when the agent's kernel state may have changed, until `signal` fires. `onRuleEvent` receives each
 * nftables line, or undefined if lines may have been lost, and returns whether it indicates such a change.
 */
export async function watchKernel(
  onChange: () => void,
  onRuleEvent: (line: string | undefined) => boolean,
  signal: AbortSignal,
): Promise<void> {
  await Promise.all(
    MONITORS.map(async ({ argv, matters }) => {
      const isOurs = argv[0] === 'nft' ? onRuleEvent : () => false
      for (;;) {
        await follow(argv, (line) => (isOurs(line) || matters.test(line)) && onChange(), signal)
        if (!(await sleep(systemClock, RESTART_MS, signal))) return
        isOurs(undefined)
        onChange() // events may have been missed
      }
    }),
  )
}

/** Resolves when the monitor exits or fails to start. That is not an error: its events are only hints. */
export function follow(
  [file, ...args]: readonly [string, ...string[]],
  onLine: (line: string) => void,
  signal: AbortSignal,
): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve()
    const child = spawn(file, args, { env: toolEnv, stdio: ['ignore', 'pipe', 'ignore'] })
    const stop = (): void => void child.kill('SIGKILL')
    signal.addEventListener('abort', stop, { once: true })
    const end = (): void => {
      signal.removeEventListener('abort', stop)
      resolve()
    }
    child.once('error', end).once('close', end)
    createInterface({ input: child.stdout }).on('line', onLine)
  })
}
