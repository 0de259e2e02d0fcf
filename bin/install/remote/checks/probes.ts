/**
 * Sends real packets between the hosts. The listed hosts answer on their future ports for the duration of the check.
 * The other members send their probes through their agents, so they need no SSH access.
 */
import { randomUUID } from 'node:crypto'
import { lookup } from 'node:dns/promises'
import { isIPv6 } from 'node:net'
import { isLoopback } from '../../../../api-server/managed-etcd/addresses.ts'
import { forEachConcurrently } from '../../../../lib/async/concurrently.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { CONCURRENT_HOSTS, type SetupContext } from '../context.ts'
import type { RunFlotilla } from '../fleet.ts'
import { loadScript, networkCommand, parseFields, parseList } from '../scripts.ts'
import { resolveHostname, type WaitingScript } from '../ssh.ts'
import { defaultAdvertiseHost } from '../steps.ts'
import type { ExaminedHost } from './facts.ts'
import { type Firewall, parseFirewalls } from './firewalls.ts'
import { type FleetState, listMachineAddresses } from './fleet-state.ts'
import { type Flow, type LocatedHost, listServerPorts, type Node, planFlows } from './topology.ts'

const OUTCOMES = ['open', 'refused', 'silent', 'other-host'] as const

export interface Probe extends Flow {
  /** Undefined if it could not be sent. */
  readonly outcome?: (typeof OUTCOMES)[number] | undefined
  /** The sender's address on this route. */
  readonly source?: string | undefined
  /** A tunnel device holds the UDP port and never answers, so the TCP port with its number was probed for a filter. */
  readonly isIndirect?: boolean
}

export interface NodeReport {
  readonly firewalls: readonly Firewall[]
  /** Relative to the workstation. */
  readonly clockOffsetMs: number
}

export interface Observations {
  readonly nodes: readonly Node[]
  readonly probes: readonly Probe[]
  readonly reports: ReadonlyMap<Node, NodeReport>
  /** Why a node has no report. */
  readonly failures: ReadonlyMap<Node, string>
}

interface Responder {
  /** Distinguishes the host from another one with the same private address. */
  readonly token: string
  readonly ports: readonly number[]
  readonly script: WaitingScript
}

/** Reserved for documentation, so it selects the default route. No packet is sent to it. */
const ANY_REMOTE_ADDRESS = '203.0.113.1'

/** Predicts each host's address in the fleet: the chosen one, or the one on its route to a server. */
export async function locateHosts(
  hosts: readonly ExaminedHost[],
  fleet: FleetState,
  context: SetupContext,
): Promise<LocatedHost[]> {
  const locate = async (
    host: ExaminedHost,
    server = ANY_REMOTE_ADDRESS,
    chosen = host.address,
  ): Promise<LocatedHost> => {
    const machine = fleet.machines.find(({ metadata }) => metadata.name === host.host.machineName)
    const current = machine && listMachineAddresses(machine)[0]
    const fleetAddress = chosen ?? current ?? (await findSource(host, server))
    return { ...host, fleetAddress, sshAddress: await resolveAddress(await resolveHostname(context, host.target)) }
  }
  const [first, ...others] = hosts
  if (!fleet.isNew || first === undefined) {
    const [server] = listServerPorts(fleet)
    return Promise.all(hosts.map((host) => locate(host, server?.host)))
  }
  const advertised = first.target === context.specs[0]?.target ? context.advertiseHost : undefined
  const server = await locate(first, undefined, advertised ?? first.address ?? defaultAdvertiseHost(first.host))
  return [server, ...(await Promise.all(others.map((host) => locate(host, server.fleetAddress))))]
}

async function findSource({ host }: ExaminedHost, destination: string): Promise<string> {
  const { source } = parseFields(await host.run(networkCommand('source', destination)))
  return source ?? host.address
}

async function resolveAddress(name: string | undefined): Promise<string | undefined> {
  if (name === undefined) return undefined
  const found = await lookup(name).catch(() => undefined) // only a jump host may know the name
  return found && !isLoopback(found.address) ? found.address : undefined
}

/** `flotilla` is undefined for a new fleet. */
export async function observeNetwork(nodes: readonly Node[], flotilla: RunFlotilla | undefined): Promise<Observations> {
  const flows = planFlows(nodes)
  const responders = new Map<Node, Responder>()
  const results = new Map<Flow, Probe>()
  const reports = new Map<Node, NodeReport>()
  const failures = new Map<Node, string>()
  const onEachNode = (work: (node: Node) => Promise<void>): Promise<void> =>
    forEachConcurrently(nodes, CONCURRENT_HOSTS, (node) =>
      work(node).catch((error: unknown) => void failures.set(node, errorMessage(error))),
    )
  const observe = async (node: Node): Promise<void> => {
    const outgoing = flows.filter(({ from }) => from === node)
    const targets = outgoing.map((flow) => formatTarget(flow, findToken(flow, responders)))
    const script = `${loadScript('firewalls')}${networkCommand('send', ...targets)}date +time=%s`
    const output = await runOnNode(node, script, flotilla)
    const fields = parseFields(output)
    reports.set(node, { firewalls: parseFirewalls(output), clockOffsetMs: Number(fields.time) * 1_000 - Date.now() })
    for (const [index, flow] of outgoing.entries()) {
      const [word, source] = fields[`probe${index}`]?.split(' ') ?? []
      const isIndirect = flow.port.protocol === 'udp' && findToken(flow, responders) === undefined
      results.set(flow, { ...flow, outcome: OUTCOMES.find((outcome) => outcome === word), source, isIndirect })
    }
  }
  try {
    await onEachNode(async (node) => {
      if (node.listed) responders.set(node, await startResponder(node, node.listed))
    })
    await onEachNode(observe)
  } finally {
    await Promise.all([...responders.values()].map(({ script }) => script.stop()))
  }
  return { nodes, probes: flows.map((flow) => results.get(flow) ?? flow), reports, failures }
}

async function startResponder({ address, newPorts }: Node, { host, facts }: LocatedHost): Promise<Responder> {
  const token = randomUUID()
  // The wildcard is unavailable if Debian's etcd listens on loopback.
  const addresses = facts.addresses.includes(address) ? [address] : [isIPv6(address) ? '::' : '0.0.0.0', host.address]
  const ports = newPorts.map(({ protocol, number }) => [protocol, number, ...addresses].join())
  const script = await host.start(networkCommand('answer', token, ...ports))
  return { token, ports: parseList(script.output, 'listening').map(Number), script }
}

function findToken({ to, port }: Flow, responders: ReadonlyMap<Node, Responder>): string | undefined {
  const responder = responders.get(to)
  return responder?.ports.includes(port.number) ? responder.token : undefined
}

function formatTarget({ port }: Flow, token: string | undefined): string {
  return [token ? port.protocol : 'tcp', port.host, port.number, token].join()
}

async function runOnNode(
  { listed, machineName }: Node,
  script: string,
  flotilla: RunFlotilla | undefined,
): Promise<string> {
  if (listed) return listed.host.run(script)
  if (flotilla === undefined || machineName === undefined) throw new Error('no machine that is ready has this address')
  return flotilla('exec', machineName, '--', 'sh', '-ec', `export LC_ALL=C\n${script}`)
}
