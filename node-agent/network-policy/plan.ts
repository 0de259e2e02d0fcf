/**
 * Compiles NetworkPolicies into nftables rules for one machine. Pure. A selected pod has a chain for each restricted
 * direction, shared by pods with the same rules. The peers of a rule are a set, so adding or removing a pod anywhere in
 * the fleet changes only elements.
 */

import { selects } from '../../crds/kind/label-selector.ts'
import type { NetworkPolicy } from '../../crds/kubernetes/index.ts'
import { addressText, parseEnclosingRange, sizeOf } from '../../crds/subnet/ipv4-range.ts'
import { digestOf, type Elements, type Group } from '../network/listing.ts'
import { type Labeled, policiesSelecting } from './policy-index.ts'
import type { Labels, Workload } from './workloads.ts'

/** A snapshot of the objects that the rules depend on. */
export interface PolicySnapshot {
  readonly policies: readonly Readonly<NetworkPolicy>[]
  /** At least the workloads that `peerSelectorsOf` selects for this machine's pods. */
  readonly parties: readonly Workload[]
  /** This machine's pods, which have one address each. */
  readonly own: readonly Workload[]
  /** Labels, by namespace. */
  readonly namespaces: Readonly<Record<string, Labels>>
  /** Absent if no rule selects peers, and from a checkpoint that version 0.4 wrote. */
  readonly remote?: RemotePods | undefined
}

export interface RemotePods {
  /** The pod ranges of the other machines. */
  readonly ranges: readonly string[]
  /** The addresses of all pods that were considered for `parties`. */
  readonly knownAddresses: readonly string[]
}

export interface Rules {
  /** Set types by name. */
  readonly sets: ReadonlyMap<string, string>
  /** By name. */
  readonly chains: ReadonlyMap<string, readonly string[]>
  /** By the name of their set or map. */
  readonly elements: Elements
}

type Spec = NonNullable<NetworkPolicy['spec']>
type Peer = NonNullable<NonNullable<Spec['ingress']>[number]['from']>[number]
type Port = NonNullable<NonNullable<Spec['ingress']>[number]['ports']>[number]

/** `from` and `to` alike. */
interface Rule {
  readonly peers: readonly Peer[]
  readonly ports: readonly Port[]
}

type Direction = 'ingress' | 'egress'

const ADDRESSES = 'ipv4_addr'
const ADDRESSES_AND_PORTS = 'ipv4_addr . inet_proto . inet_service'
const MAX_PORT = 65_535
const KNOWN_PODS = 'known'
const PEER_FIELDS: Readonly<Record<Direction, string>> = { ingress: 'ip saddr', egress: 'ip daddr' }
/** A machine keeps this many addresses at each end of its range for itself. */
const RESERVED_ADDRESSES = 2

/** Undefined if no policy selects a pod on this machine. A rejected policy isolates its pods, but allows nothing. */
export function plan(
  snapshot: PolicySnapshot,
  isRejected: (policy: Readonly<NetworkPolicy>) => boolean = () => false,
): Rules | undefined {
  const draft = createDraft(snapshot)
  for (const pod of snapshot.own) {
    const near = policiesSelecting(snapshot.policies, pod)
    for (const direction of ['ingress', 'egress'] as const) {
      const policies = near.filter(({ spec }) => typesOf(spec).includes(direction))
      if (policies.length === 0) continue
      const accepted = policies.filter((policy) => !isRejected(policy))
      const rules = accepted.flatMap(({ spec }) => rulesOf(spec, direction))
      const lines = new Set(rules.flatMap((rule) => linesOf(rule, direction, pod, draft)))
      const selectsPods = rules.some(({ peers }) => peers.some(({ ipBlock }) => ipBlock === undefined))
      const fallback = selectsPods ? draft.dropUnknownPods(direction) : []
      draft.restrict(pod, direction, [...[...lines].toSorted(), ...fallback])
    }
  }
  return draft.rules.chains.size === 0 ? undefined : draft.rules
}

/** A peer of a rule, with the namespace of its policy. */
export type PeerSelector = Peer & { readonly namespace: string }

/** Returns the selectors of all workloads that the rules of these pods can refer to. */
export function peerSelectorsOf(policies: PolicySnapshot['policies'], pods: readonly Labeled[]): PeerSelector[] {
  return [...new Set(pods.flatMap((pod) => policiesSelecting(policies, pod)))].flatMap(({ metadata, spec }) => {
    const [ingress, egress] = [rulesOf(spec, 'ingress'), rulesOf(spec, 'egress')]
    // A named port without peers is resolved for every workload.
    const needsAll = egress.some(({ peers, ports }) => peers.length === 0 && ports.some(isNamed))
    const peers: Peer[] = needsAll ? [{ namespaceSelector: {} }] : [...ingress, ...egress].flatMap((rule) => rule.peers)
    return peers.flatMap((peer) => (peer.ipBlock ? [] : { ...peer, namespace: metadata.namespace ?? '' }))
  })
}

export function isPeer(
  party: Workload,
  { namespace, podSelector = {}, namespaceSelector }: PeerSelector,
  namespaces: PolicySnapshot['namespaces'],
): boolean {
  return (
    (namespaceSelector ? selects(namespaceSelector, namespaces[party.namespace]) : party.namespace === namespace) &&
    selects(podSelector, party.labels)
  )
}

const isNamed = ({ port }: Port) => typeof port === 'string'

function typesOf({ policyTypes, egress = [] }: Partial<Spec> = {}): string[] {
  return (policyTypes ?? ['Ingress', ...(egress.length > 0 ? ['Egress'] : [])]).map((type) => type.toLowerCase())
}

function rulesOf({ ingress = [], egress = [] }: Partial<Spec> = {}, direction: Direction): Rule[] {
  return direction === 'ingress'
    ? ingress.map(({ from = [], ports = [] }) => ({ peers: from, ports }))
    : egress.map(({ to = [], ports = [] }) => ({ peers: to, ports }))
}

type Draft = ReturnType<typeof createDraft>

function createDraft(snapshot: PolicySnapshot) {
  const sets = new Map<string, string>()
  const chains = new Map<string, readonly string[]>()
  const elements = new Map<string, Group>()
  const addElement = (set: string, key: string, value: string): void => {
    const group = (elements.get(set) as Map<string, string> | undefined) ?? new Map<string, string>()
    elements.set(set, group.set(`${set} ${key}`, value))
  }
  /** A set is named after its definition, so the name is stable while its elements change. */
  const set = (
    type: string,
    what: unknown,
    keysOf: (party: Workload) => readonly string[],
    of: () => readonly Workload[],
  ) => {
    const name = `s${digestOf(JSON.stringify([type, what]))}`
    if (sets.has(name)) return name
    sets.set(name, type)
    for (const key of new Set(of().flatMap(keysOf))) addElement(name, key, '')
    return name
  }
  return {
    rules: { sets, chains, elements },
    /** The set of addresses that a rule's selectors match. */
    addresses: (namespace: string, peers: readonly Peer[]): string =>
      set(
        ADDRESSES,
        [namespace, peers],
        ({ addresses }) => addresses,
        () => selectWorkloads(snapshot, namespace, peers),
      ),
    /** The set of matching addresses and ports with this port name. Without selectors, every workload matches. */
    namedPorts: (namespace: string, peers: readonly Peer[], name: string, protocol: string): string => {
      const keysOf = ({ addresses, ports }: Workload) =>
        ports
          .filter((port) => port.name === name && port.protocol === protocol)
          .flatMap(({ port }) => addresses.map((address) => `${address} . ${protocol} . ${port}`))
      const found = () => (peers.length === 0 ? snapshot.parties : selectWorkloads(snapshot, namespace, peers))
      return set(ADDRESSES_AND_PORTS, [namespace, peers, name, protocol], keysOf, found)
    },
    /**
     * A new pod's first packet can arrive before the watch reports its address. A rejection would fail a connection that
     * the policy may allow, whereas TCP retransmits a dropped packet.
     */
    dropUnknownPods: (direction: Direction): string[] => {
      const { ranges = [], knownAddresses = [] } = snapshot.remote ?? {}
      const name = `await_${direction}`
      if (!chains.has(name)) {
        const podAddresses = podAddressesText(ranges)
        if (podAddresses === '') return []
        const field = PEER_FIELDS[direction]
        chains.set(name, [`${field} { ${podAddresses} } ${field} != @${KNOWN_PODS} drop`])
        sets.set(KNOWN_PODS, ADDRESSES)
        for (const address of knownAddresses) addElement(KNOWN_PODS, address, '')
      }
      return [`goto ${name}`]
    },
    restrict: ({ addresses: [address = ''] }: Workload, direction: Direction, lines: readonly string[]): void => {
      const name = `c${digestOf(lines.join('\n'))}`
      chains.set(name, lines)
      addElement(direction, address, `goto ${name}`)
      addElement('self', `${address} . ${address}`, '')
    },
  }
}

function selectWorkloads(
  { parties, namespaces }: PolicySnapshot,
  namespace: string,
  peers: readonly Peer[],
): readonly Workload[] {
  const selectors = peers.map((peer) => ({ ...peer, namespace }))
  return parties.filter((party) => selectors.some((selector) => isPeer(party, selector, namespaces)))
}

/** The nft rules for one policy rule; none if it refers only to ports or peers that do not exist. */
function linesOf({ peers, ports }: Rule, direction: Direction, pod: Workload, draft: Draft): string[] {
  const field = PEER_FIELDS[direction]
  const selectors = peers.filter(({ ipBlock }) => ipBlock === undefined)
  const blocks = blockText(peers)
  const who = [
    ...(peers.length === 0 ? [''] : []),
    ...(selectors.length > 0 ? [`${field} @${draft.addresses(pod.namespace, selectors)} `] : []),
    ...(blocks === '' ? [] : [`${field} { ${blocks} } `]),
  ]
  const named = ports.filter(isNamed)
  const own = direction === 'ingress' ? named.flatMap((port) => numbered(port, pod)) : []
  const numbers = ports.filter(({ port }) => typeof port !== 'string')
  const where = ports.length === 0 ? [''] : portTexts([...numbers, ...own])
  const lines = who.flatMap((one) => where.map((other) => `${one}${other}accept`))
  if (direction === 'ingress' || (peers.length > 0 && selectors.length === 0)) return lines
  const elsewhere = named.map(({ port, protocol }) =>
    draft.namedPorts(pod.namespace, selectors, String(port), protocolOf(protocol)),
  )
  return [...lines, ...elsewhere.map((set) => `ip daddr . meta l4proto . th dport @${set} accept`)]
}

const protocolOf = (protocol = 'TCP') => protocol.toLowerCase()

function numbered({ port: name, protocol }: Port, { ports }: Workload): Port[] {
  const found = ports.filter((port) => port.name === name && port.protocol === protocolOf(protocol))
  return found.map(({ port }) => ({ port, protocol }))
}

/** One for each protocol. */
function portTexts(ports: readonly Port[]): string[] {
  const spans = new Map<string, Span[]>()
  for (const { protocol, port, endPort } of ports) {
    const span: Span = port === undefined ? [0, MAX_PORT] : [Number(port), endPort ?? Number(port)]
    spans.set(protocolOf(protocol), [...(spans.get(protocolOf(protocol)) ?? []), span])
  }
  return [...spans].map(([protocol, all]) => `${protocol} dport { ${spansText(mergeSpans(all), String)} } `)
}

/** The union of all ipBlocks, each minus its exceptions. IPv6 is not supported. */
function blockText(peers: readonly Peer[]): string {
  const spans = peers.flatMap(({ ipBlock }) => {
    const whole = spanOf(ipBlock?.cidr)
    return subtractSpans(
      whole,
      (ipBlock?.except ?? []).flatMap((cidr) => spanOf(cidr)),
    )
  })
  return spansText(mergeSpans(spans), addressText)
}

function podAddressesText(ranges: readonly string[]): string {
  const spans = ranges
    .flatMap((cidr) => spanOf(cidr))
    .map(([first, last]): Span => [first + RESERVED_ADDRESSES, last - RESERVED_ADDRESSES])
    .filter(([first, last]) => first <= last)
  return spansText(mergeSpans(spans), addressText)
}

function spanOf(cidr = ''): Span[] {
  const range = parseEnclosingRange(cidr)
  return range ? [[range.first, range.first + sizeOf(range) - 1]] : []
}

function spansText(spans: readonly Span[], text: (number: number) => string): string {
  return spans.map(([first, last]) => (first === last ? text(first) : `${text(first)}-${text(last)}`)).join(', ')
}

/** Both ends are inclusive. */
type Span = readonly [first: number, last: number]

/** Merges overlapping and adjacent intervals, in ascending order. nft rejects intervals that overlap. */
export function mergeSpans(spans: readonly Span[]): Span[] {
  const found: Span[] = []
  for (const [first, last] of spans.toSorted((one, other) => one[0] - other[0])) {
    const before = found.at(-1)
    if (before && first <= before[1] + 1) found[found.length - 1] = [before[0], Math.max(before[1], last)]
    else found.push([first, last])
  }
  return found
}

export function subtractSpans(spans: readonly Span[], holes: readonly Span[]): Span[] {
  return holes.reduce<Span[]>(
    (left, [from, to]) =>
      left.flatMap(([first, last]): Span[] => {
        if (to < first || from > last) return [[first, last]]
        return [...(first < from ? [[first, from - 1] as const] : []), ...(last > to ? [[to + 1, last] as const] : [])]
      }),
    [...spans],
  )
}
