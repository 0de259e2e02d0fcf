/**
 * The lab network: a bridge with one port per machine, and one for the host, through which machines reach the API
 * server. The bridge has its own namespace, so traffic between machines bypasses the host's firewall.
 */
import { readdir } from 'node:fs/promises'
import type { Limiter } from '../../lib/async/limiter.ts'
import { run, runOrThrow } from '../../lib/os/command.ts'
import { takeLock } from '../../lib/os/socket-lock.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { belongsTo, type LabNames, machineMac, machineNetns, machinePort } from './names.ts'

/** A machine's link and its injected faults, which are reapplied on every boot. */
export interface Cable {
  readonly plug: Plug
  readonly faults: { cut: boolean; readonly blocked: Set<number> }
  readonly queue: Limiter
}

export interface Cables {
  cut(cable: Cable): Promise<void>
  /** Restores the link and removes all partitions that involve it. */
  heal(cable: Cable): Promise<void>
  isolate(cable: Cable, peers: readonly Cable[]): Promise<void>
}

export function cables(names: LabNames, network: number, all: () => Iterable<Cable>): Cables {
  const block = (cable: Cable, hosts: readonly number[], blocked: boolean): Promise<void> =>
    cable.queue(async () => {
      for (const host of hosts) blocked ? cable.faults.blocked.add(host) : cable.faults.blocked.delete(host)
      await setBlocked(names, network, cable.plug, hosts, blocked)
    })
  const plug = (cable: Cable, plugged: boolean): Promise<void> =>
    cable.queue(async () => {
      cable.faults.cut = !plugged
      await setCable(names, cable.plug, plugged)
    })
  /** Blocks both directions; otherwise one side could still send. */
  const blockPairs = async (cable: Cable, peers: readonly Cable[], blocked: boolean): Promise<void> => {
    const others = peers.filter((peer) => peer !== cable)
    const mine = cable.plug.hostNumber
    const numbers = others.map((peer) => peer.plug.hostNumber)
    await Promise.all([block(cable, numbers, blocked), ...others.map((peer) => block(peer, [mine], blocked))])
  }
  return {
    cut: (cable) => plug(cable, false),
    heal: async (cable) => {
      await plug(cable, true)
      const blocked = [...all()].filter((peer) => cable.faults.blocked.has(peer.plug.hostNumber))
      await blockPairs(cable, blocked, false)
    },
    isolate: (cable, peers) => blockPairs(cable, peers, true),
  }
}

/** `hostNumber` is the last octet of the machine's address. */
export interface Plug {
  readonly name: string
  readonly hostNumber: number
}

/** Injected network faults. They persist across reboots. */
export interface Faults {
  readonly cut: boolean
  /** Host numbers of the unreachable peers. */
  readonly blocked: ReadonlySet<number>
}

const FIRST_HOST_NUMBER = 11
const LAST_HOST_NUMBER = 254
const LOCK_TIMEOUT_MS = 10_000
/** No port has this address, so frames sent to it are dropped. */
const NOWHERE_MAC = '02:00:00:00:00:00'

/** Creates the bridge and its link to the host. Resolves with k of the allocated 10.77.k.0/24. */
export async function createUnderlay(names: LabNames, signal?: AbortSignal): Promise<number> {
  // The lock keeps two labs that start concurrently from choosing the same network.
  const lock = await takeLock('underlay', scaledTimeout(LOCK_TIMEOUT_MS), signal)
  try {
    const network = firstFreeNetwork(await usedAddresses())
    await batch([], underlayLines(names, network))
    await batch(['-n', names.prefix], bridgeLines(names))
    return network
  } finally {
    await lock.release()
  }
}

/** Recreates the machine's network namespace and attaches it to the bridge. */
export async function plugIn(names: LabNames, network: number, plug: Plug, faults: Faults): Promise<void> {
  const netns = machineNetns(names, plug.name)
  await unplug(names, plug)
  await batch([], [`netns add ${netns}`, vethLine(names, plug)])
  const port = machinePort(names, plug.hostNumber)
  await Promise.all([
    batch(['-n', names.prefix], [`link set ${port} master ${names.bridge}`, linkLine(port, !faults.cut)]),
    batch(['-n', netns], [...interfaceLines(network, plug), ...blockLines(network, faults.blocked, 'replace')]),
  ])
}

export async function unplug(names: LabNames, plug: Plug): Promise<void> {
  // Namespace deletion is asynchronous, so the port is deleted explicitly to free its name.
  const port = machinePort(names, plug.hostNumber)
  await force(['-n', names.prefix], [`link del ${port}`])
  await force([], [`netns del ${machineNetns(names, plug.name)}`])
}

/** Sets the bridge port up or down. The machine sees only a carrier change. */
async function setCable(names: LabNames, plug: Plug, plugged: boolean): Promise<void> {
  await batch(['-n', names.prefix], [linkLine(machinePort(names, plug.hostNumber), plugged)])
}

/** Blocks or allows traffic to other machines, including pod traffic, which uses the same neighbor entries. */
async function setBlocked(
  names: LabNames,
  network: number,
  plug: Plug,
  hosts: Iterable<number>,
  blocked: boolean,
): Promise<void> {
  const lines = blockLines(network, hosts, blocked ? 'replace' : 'del')
  await (blocked ? batch : force)(['-n', machineNetns(names, plug.name)], lines)
}

export async function removeNetwork(names: LabNames): Promise<void> {
  const { namespaces, links } = await networkResidue(names)
  await force([], [...links.map((link) => `link del ${link}`), ...namespaces.map((netns) => `netns del ${netns}`)])
}

/** The lab's network namespaces, and its interfaces in the root namespace. */
export async function networkResidue(names: LabNames): Promise<{ namespaces: string[]; links: string[] }> {
  const mine = (all: readonly string[]): string[] => all.filter((name) => belongsTo(names, name))
  const [namespaces, links] = await Promise.all([readdir('/run/netns').catch(() => []), readdir('/sys/class/net')])
  return { namespaces: mine(namespaces), links: mine(links) }
}

export function address(network: number, hostNumber: number): string {
  return `10.77.${network}.${hostNumber}`
}

/** Throws if the network is full. */
export function freeHostNumber(taken: ReadonlySet<number>): number {
  for (let number = FIRST_HOST_NUMBER; number <= LAST_HOST_NUMBER; number += 1) if (!taken.has(number)) return number
  throw new Error(`a lab holds at most ${LAST_HOST_NUMBER - FIRST_HOST_NUMBER + 1} machines`)
}

/** The lowest k for which 10.77.k.0/24 contains none of the given addresses. */
export function firstFreeNetwork(used: readonly string[]): number {
  const taken = new Set(used.flatMap((text) => /^10\.77\.(\d+)\./.exec(text)?.[1] ?? []).map(Number))
  for (let network = 0; network < 256; network += 1) if (!taken.has(network)) return network
  throw new Error('every network 10.77.0.0/24 to 10.77.255.0/24 is in use on this host')
}

async function usedAddresses(): Promise<string[]> {
  const [addresses, routes] = await Promise.all([
    runOrThrow('ip', ['-4', '-oneline', 'address', 'show']),
    runOrThrow('ip', ['-4', 'route', 'show', 'table', 'all']),
  ])
  return `${addresses}\n${routes}`.match(/\b10\.77\.\d+\.\d+/g) ?? []
}

function underlayLines(names: LabNames, network: number): string[] {
  return [
    `netns add ${names.prefix}`,
    `link add ${names.rootLink} type veth peer name ${names.rootPort} netns ${names.prefix}`,
    `address add ${address(network, 1)}/24 dev ${names.rootLink}`,
    `link set ${names.rootLink} up`,
  ]
}

function bridgeLines(names: LabNames): string[] {
  return [
    'link set lo up',
    `link add ${names.bridge} type bridge forward_delay 0`,
    `link set ${names.bridge} up`,
    `link set ${names.rootPort} master ${names.bridge}`,
    `link set ${names.rootPort} up`,
  ]
}

function vethLine(names: LabNames, { name, hostNumber }: Plug): string {
  const inside = `eth0 netns ${machineNetns(names, name)} address ${machineMac(names, name)}`
  return `link add ${inside} type veth peer name ${machinePort(names, hostNumber)} netns ${names.prefix}`
}

function interfaceLines(network: number, { hostNumber }: Plug): string[] {
  return [
    'link set lo up',
    `address add ${address(network, hostNumber)}/24 broadcast + dev eth0`,
    'link set eth0 up',
    `route add default via ${address(network, 1)}`,
  ]
}

function blockLines(network: number, hosts: Iterable<number>, verb: 'replace' | 'del'): string[] {
  const neighbour = verb === 'replace' ? ` lladdr ${NOWHERE_MAC} nud permanent` : ''
  return [...hosts].map((host) => `neighbor ${verb} ${address(network, host)}${neighbour} dev eth0`)
}

function linkLine(link: string, up: boolean): string {
  return `link set ${link} ${up ? 'up' : 'down'}`
}

async function batch(where: readonly string[], lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await runOrThrow('ip', [...where, '-batch', '-'], { input: `${lines.join('\n')}\n` })
}

/** Ignores errors, so that removals are idempotent. */
async function force(where: readonly string[], lines: readonly string[]): Promise<void> {
  if (lines.length > 0) await run('ip', [...where, '-force', '-batch', '-'], { input: `${lines.join('\n')}\n` })
}
