/** Judges the probes and the firewalls: which ports are closed, whether that matters, and how to open them. Pure. */
import { isIP } from 'node:net'
import { abbreviateList } from '../../../../lib/util/text.ts'
import { commandBlock, error, type Finding, type Problem, warning } from './finding.ts'
import { blocks, type Firewall, formatOpening, listMissingPodRules, type Opening } from './firewalls.ts'
import type { FleetState } from './fleet-state.ts'
import { describeNat, findPeersOutsideNat } from './nat.ts'
import { describeIngressExclusion, formatPort, type Port, type PortPurpose } from './ports.ts'
import type { Observations, Probe } from './probes.ts'
import type { Node } from './topology.ts'

interface ClosedPort {
  readonly port: Port
  /** Empty if only the firewall's rules show that the port is closed. */
  readonly failed: readonly Probe[]
  readonly isRequired: boolean
}

const MAX_NAMED = 3
/** Their clients are not only the fleet's hosts, or may be behind NAT. */
const OPEN_TO_ALL: readonly PortPurpose[] = ['API', 'WireGuard', 'Ingress']
const CONSEQUENCES: Partial<Record<PortPurpose, string>> = {
  agent: "The agent's port is optional: without it, logs and exec use a tunnel.",
  WireGuard: "WireGuard's port must be open on one machine of each pair, or on a relay.",
}
const RULE_FILES: Partial<Record<Firewall['kind'], string>> = {
  iptables: '/etc/iptables/rules.v4',
  nftables: '/etc/nftables.conf',
}

export function checkNetwork(observations: Observations, fleet: FleetState): Finding[] {
  const findings = observations.nodes.flatMap((node) =>
    checkNode(node, observations, fleet).map((problem) => ({ host: node.label, ...problem })),
  )
  const checked = new Set(observations.nodes.map(({ machineName }) => machineName))
  const down = fleet.machines.map(({ metadata }) => metadata.name).filter((name) => !checked.has(name))
  const unchecked = warning(
    'it is not ready, so its connections to the new hosts were not checked',
    'Include its address in firewall rules that list the machines.',
  )
  return [...findings, ...down.map((name) => ({ host: `machine ${name}`, ...unchecked }))]
}

function checkNode(node: Node, observations: Observations, fleet: FleetState): Problem[] {
  const { listed } = node
  const problems: Problem[] = []
  const failure = observations.failures.get(node)
  if (failure !== undefined) {
    const details = failure.replace(/^error: /, '').split('\n')
    if (listed) return [error('its network could not be checked', ...details)]
    problems.push(warning('its firewall and the connections from it were not checked', ...details))
  }

  const firewalls = observations.reports.get(node)?.firewalls ?? []
  const hasFirewall = firewalls.some(({ deniesByDefault }) => deniesByDefault)
  const probes = observations.probes.filter(({ to }) => to === node)
  const outside = findPeersOutsideNat(node, observations)
  if (listed && outside.length > 0) {
    const ports = node.newPorts.filter(({ purpose }) => purpose !== 'Ingress').map(formatPort)
    problems.push(describeNat(listed, formatNodes(outside), ports.join(', '), fleet))
  }

  // A rule for the private address of a host behind NAT would have no effect.
  const isTranslated = ({ from, port }: Probe): boolean =>
    !OPEN_TO_ALL.includes(port.purpose) && findPeersOutsideNat(from, observations).includes(node)
  const direct = probes.filter((probe) => !outside.includes(probe.from) && !isTranslated(probe))
  const needsWireguardPort = fleet.isNew && !hasWireguardHub(observations)
  const closed = [...node.ports, ...node.newPorts].flatMap((port): ClosedPort[] => {
    const toPort = direct.filter((probe) => probe.port === port)
    const found = findClosedPort(port, toPort, firewalls, node.newPorts.includes(port))
    if (found === undefined) return []
    return [port.purpose === 'WireGuard' && needsWireguardPort ? { ...found, isRequired: true } : found]
  })
  if (closed.length > 0) problems.push(describeClosedPorts(node, closed, firewalls))
  if (failure === undefined) problems.push(...checkUnprobedTunnel(direct, hasFirewall))
  if (listed?.becomesMachine) problems.push(...firewalls.flatMap(checkPodRules))
  return problems
}

function findClosedPort(
  port: Port,
  probes: readonly Probe[],
  firewalls: readonly Firewall[],
  isNew: boolean,
): ClosedPort | undefined {
  const failed = probes.filter((probe) => hasFailed(probe, firewalls))
  const hasPassed = probes.some(({ outcome }) => outcome === 'open')
  const denying = firewalls.filter((firewall) => isNew && firewall.deniesByDefault && blocks(firewall, { port }))
  switch (port.purpose) {
    case 'Ingress':
      // Web clients come from elsewhere, so a probe proves little: the port may be open only to a load balancer.
      if (denying.length > 0) return { port, failed, isRequired: !hasPassed }
      return hasPassed || failed.length === 0 ? undefined : { port, failed, isRequired: false }
    case 'WireGuard':
      if (hasPassed || failed.length + denying.length === 0) return undefined
      return { port, failed, isRequired: failed.length > 0 && denying.some(({ kind }) => kind === 'nftables') }
    case 'agent':
      return failed.length > 0 ? { port, failed, isRequired: false } : undefined
    default: {
      if (failed.length > 0) return { port, failed, isRequired: failed.some(isRequiredFlow) }
      const hasClients = port.purpose === 'API' || probes.length > 0
      return hasClients && !hasPassed && denying.length > 0 ? { port, failed: probes, isRequired: false } : undefined
    }
  }
}

/** A member that cannot reach a new server's API keeps using the other servers. */
function isRequiredFlow({ from, port }: Probe): boolean {
  return port.purpose !== 'API' || from.listed !== undefined || from.ports.some(({ purpose }) => purpose === 'API')
}

function hasFailed(probe: Probe, firewalls: readonly Firewall[]): boolean {
  const { outcome, isIndirect, port } = probe
  if (!isIndirect) return outcome !== undefined && outcome !== 'open'
  // A refusal suggests that an exception covers the sender, so the firewall's default alone does not close the port.
  const applicable = firewalls.map((firewall) =>
    outcome === 'silent' ? firewall : { ...firewall, deniesByDefault: false },
  )
  return applicable.some((firewall) => listSources(probe).every((source) => blocks(firewall, { port, source })))
}

/** Whether some host can accept WireGuard sessions. The agent opens the port in all firewalls but nftables. */
function hasWireguardHub({ probes, reports }: Observations): boolean {
  const sent = probes.filter(({ port, outcome }) => port.purpose === 'WireGuard' && outcome !== undefined)
  const willBeOpened = ({ to, port }: Probe): boolean =>
    (reports.get(to)?.firewalls ?? []).some(
      (firewall) => firewall.kind !== 'nftables' && firewall.deniesByDefault && blocks(firewall, { port }),
    )
  return sent.length === 0 || sent.some((probe) => probe.outcome === 'open' || willBeOpened(probe))
}

function checkUnprobedTunnel(probes: readonly Probe[], hasFirewall: boolean): Problem[] {
  const filtered = probes.filter(({ isIndirect, outcome }) => isIndirect && outcome === 'silent')
  const [first] = filtered
  if (first === undefined || hasFirewall) return []
  const cause = `it is behind a firewall, and its port ${formatPort(first.port)} cannot be probed while it is in use`
  return [warning(cause, `Ensure that the firewall allows it from ${filtered.flatMap(listSources).join(', ')}.`)]
}

function checkPodRules(firewall: Firewall): Problem[] {
  const commands = listMissingPodRules(firewall)
  return commands.length === 0
    ? []
    : [error('nftables drops the traffic of Pods', ...describeCommands(firewall, commands))]
}

function describeClosedPorts(node: Node, closed: readonly ClosedPort[], firewalls: readonly Firewall[]): Problem {
  const openings = closed.flatMap(listOpenings)
  const blocking = firewalls.filter((firewall) => openings.some((opening) => blocks(firewall, opening)))
  const describeRules = (firewall: Firewall, introduction?: string): string[] => {
    const commands = openings.map((opening) => formatOpening(firewall, opening))
    return describeCommands(firewall, commands, introduction)
  }
  const remedy = blocking.flatMap((firewall) => describeRules(firewall))
  if (blocking.length === 0) {
    const suspects = firewalls.filter(({ deniesByDefault }) => deniesByDefault)
    remedy.push(
      "Allow this traffic in the provider's firewall, and in the senders' rules for outgoing traffic:",
      ...closed.map(describeTraffic),
      ...suspects.flatMap((firewall) => describeRules(firewall, `If ${firewall.kind} is the cause, run on it as root`)),
    )
  }
  const purposes = new Set(closed.map(({ port }) => port.purpose))
  remedy.push(...[...purposes].flatMap((purpose) => CONSEQUENCES[purpose] ?? []))
  if (node.listed && purposes.has('Ingress')) remedy.push(describeIngressExclusion(node.listed))

  const ports = closed.map(({ port }) => formatPort(port)).join(', ')
  const senders = formatNodes(closed.flatMap(({ failed }) => failed.map(({ from }) => from)))
  const cause = blocking[0]
    ? `${blocking[0].kind} blocks ${ports}`
    : `${senders} cannot reach ${node.address} on ${ports}`
  const report = closed.some(({ isRequired }) => isRequired) ? error : warning
  return report(cause, ...remedy)
}

function listOpenings({ port, failed }: ClosedPort): Opening[] {
  if (OPEN_TO_ALL.includes(port.purpose)) return [{ port }]
  return [...new Set(failed.flatMap(listSources))].map((source) => ({ port, source }))
}

/** They differ behind 1:1 NAT, and on a host with several addresses. */
function listSources({ from, source = '' }: Probe): string[] {
  return [...new Set([from.address, source])].filter((address) => isIP(address) !== 0)
}

function describeTraffic(closed: ClosedPort): string {
  const sources = listOpenings(closed).map(({ source }) => source ?? 'any address')
  return `- ${formatPort(closed.port)} from ${sources.join(', ')}`
}

function describeCommands(
  { kind }: Firewall,
  commands: readonly string[],
  introduction = 'Run on it as root',
): string[] {
  const block = commandBlock(introduction, kind === 'firewalld' ? [...commands, 'firewall-cmd --reload'] : commands)
  const file = RULE_FILES[kind]
  return file ? [...block, `Add these rules to the file that it loads at boot too, such as ${file}.`] : block
}

function formatNodes(nodes: readonly Node[]): string {
  return abbreviateList(
    [...new Set(nodes)].map(({ label }) => label),
    MAX_NAMED,
  )
}
