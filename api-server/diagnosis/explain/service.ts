/** Explains where traffic to a Service fails: selector, backends, ports, policies or machines. */

import { backendOfPod, backendOfUnit } from '../../../controllers/endpoint-slices/backends.ts'
import { INSTANCE_OF } from '../../../crds/keys/workloads.ts'
import { findUnmetRequirement, selects } from '../../../crds/kind/label-selector.ts'
import { isComposeObject } from '../../../crds/kubernetes/compose-labels.ts'
import { forwardsAllPorts } from '../../../crds/kubernetes/docker-annotations.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { suggestSpelling } from '../../../crds/unit/ignored-settings.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { READY } from '../../../crds/unit/unit-conditions.ts'
import { isParent } from '../../../crds/unit/unit-set.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { deniesAllIngress, type Policy, selectIngressPolicies } from '../../../lib/domain/diagnosis/network-policy.ts'
import {
  type Assessment,
  type Explanation,
  formatRef,
  listReadyEndpoints,
  type ProbeResult,
  type ReadyEndpoint,
} from '../../../lib/domain/diagnosis/report.ts'
import { isOutsidePodNetwork } from '../../../lib/domain/machines/network-isolation.ts'
import { isOnLostMachine, isPodAvailable, isTerminal, servingPorts } from '../../../lib/domain/workloads/pod-state.ts'
import { isActive } from '../../../lib/domain/workloads/unit-state.ts'
import { explainManualEndpoints, type ManualEndpoints, NO_ENDPOINTS } from './manual-endpoints.ts'
import { explainPod } from './pod.ts'

export interface ServiceSnapshot extends ManualEndpoints {
  /** Pods in the Service's namespace. */
  readonly pods: readonly Readonly<Pod>[]
  readonly policies: readonly Readonly<Policy>[]
  /** Units that the Service can select. */
  readonly units: readonly Readonly<Unit>[]
  /** If nothing matches the selector: the workloads whose pod templates do. */
  readonly workloads?: readonly Assessment[]
  /** Empty if the caller may not list them. */
  readonly machines: readonly Readonly<Machine>[]
  /** Undefined if the machines could not be probed. */
  readonly attempts: readonly ProbeResult[] | undefined
}

/** A pod or unit that matches the selector. */
interface Member {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly isUnit: boolean
  readonly machine: string | undefined
  /** Why it receives no traffic, regardless of ports. */
  readonly problem: MemberProblem | undefined
  readonly ports: readonly NamedPort[]
  /** Names of the Service ports that resolve to it. */
  readonly resolvedPorts: readonly string[]
}

interface NamedPort {
  readonly name?: string | undefined
  readonly port: number
}

interface MemberProblem {
  readonly description: string
  readonly next: string
}

const MAX_SHOWN = 8

export function explainService(snapshot: ServiceSnapshot): Explanation {
  const { metadata, spec } = snapshot.service
  if (metadata.deletionTimestamp)
    return { verdict: `is being deleted since ${metadata.deletionTimestamp}`, tone: 'warn', because: [], next: [] }
  if (spec.type === 'ExternalName')
    return {
      verdict: `is an alias for ${spec.externalName}`,
      tone: 'good',
      because: ['it has no address or endpoints; DNS resolves it to the external name'],
      next: [],
    }
  if (!spec.ports?.length && spec.clusterIP !== 'None' && !forwardsAllPorts(snapshot.service))
    return { ...NO_ENDPOINTS, because: ['it has no ports'], next: ['set spec.ports'] }
  if (Object.keys(spec.selector ?? {}).length === 0) {
    const networkProblems = findNetworkProblems(snapshot.machines).map(({ description }) => description)
    return explainManualEndpoints(snapshot, networkProblems)
  }
  const members = listMembers(snapshot)
  if (members.length > 0) return explainBackends(snapshot, members)
  // The caller may be unable to read the pods or units behind the endpoints.
  const count = listReadyEndpoints(snapshot.slices).length
  if (count === 0) return explainNoMatches(snapshot)
  return { verdict: `routes to ${pluralize(count, 'endpoint')}`, tone: 'good', because: [], next: [] }
}

function explainNoMatches({ service, pods, units, workloads = [] }: ServiceSnapshot): Explanation {
  const { metadata, spec } = service
  const { name, namespace = 'default' } = metadata
  const selector = spec.selector ?? {}
  const wanted = Object.entries(selector).map((label) => label.join('='))
  const because = [`nothing in the namespace ${namespace} has the labels ${wanted.join(',')}`]
  const shown = workloads.slice(0, MAX_SHOWN)
  if (shown.length > 0)
    return {
      ...NO_ENDPOINTS,
      because: [
        ...because,
        ...shown.map(({ object, verdict }) => `it selects the pods of ${formatRef(object)}, which ${verdict}`),
      ],
      next: shown.map(({ object }) => `flotilla why ${formatRef(object)}`),
    }
  const candidates = [...pods.filter((pod) => !isTerminal(pod)).map(podMember), ...units.map(unitMember)]
  const nearest = findClosestMatch(selector, candidates)
  if (nearest === undefined)
    return { ...NO_ENDPOINTS, because, next: [`kubectl get pods -n ${namespace} --show-labels`, 'flotilla get units'] }
  const missing = findUnmetRequirement({ matchLabels: selector }, nearest.labels) ?? ''
  const [key = ''] = missing.split('=')
  const own = Object.hasOwn(nearest.labels, key) ? nearest.labels[key] : undefined
  const patch = JSON.stringify({ spec: { selector: { [key]: own } } })
  const select = own === undefined ? [] : [`kubectl patch service ${name} -n ${namespace} -p '${patch}'`]
  return {
    ...NO_ENDPOINTS,
    because: [
      ...because,
      `the closest match is ${nearest.name}: it has ${own === undefined ? 'no' : `${key}=${own}, not`} ${missing}`,
    ],
    next: [
      ...select,
      `${own === undefined ? '' : 'or '}give ${nearest.name} the label ${missing}, in its template where it has one`,
    ],
  }
}

type Labelled = Pick<Member, 'name' | 'labels'>

const podMember = ({ metadata }: Readonly<Pod>): Labelled => ({
  name: `pod/${metadata.name}`,
  labels: metadata.labels ?? {},
})
const unitMember = ({ metadata }: Readonly<Unit>): Labelled => ({
  name: `unit/${metadata.name}`,
  labels: metadata.labels ?? {},
})

/** The candidate that matches the most labels, or else has the most similar value. */
function findClosestMatch(
  selector: Readonly<Record<string, string>>,
  candidates: readonly Labelled[],
): Labelled | undefined {
  const wanted = Object.entries(selector)
  const points = ({ labels }: Labelled): number =>
    wanted.reduce((sum, [key, value]) => {
      const own = Object.hasOwn(labels, key) ? labels[key] : undefined
      if (own === undefined) return sum
      return (
        sum + (own === value ? 4 : suggestSpelling(value, [own]) || own.includes(value) || value.includes(own) ? 2 : 1)
      )
    }, 0)
  const [best] = candidates.map((each) => ({ each, points: points(each) })).toSorted((a, b) => b.points - a.points)
  return best && best.points > 0 ? best.each : undefined
}

/** A Compose service publishes an unready pod only at times, so its endpoints decide. */
function ignoresReadiness({ service, slices }: ServiceSnapshot, pod: Readonly<Pod>): boolean {
  if (!isComposeObject(service)) {
    const { publishNotReadyAddresses = false, clusterIP } = service.spec
    // Members use a headless Service to find each other before they run.
    return publishNotReadyAddresses && (clusterIP === 'None' || mayAcceptConnections(pod))
  }
  const endpoints = slices.flatMap((slice) => slice.endpoints ?? [])
  return endpoints.some(({ targetRef, conditions }) => targetRef?.name === pod.metadata.name && conditions?.ready)
}

function mayAcceptConnections(pod: Readonly<Pod>): boolean {
  const containers = pod.status?.containerStatuses ?? []
  const isStopped = containers.length > 0 && !containers.some(({ state }) => state?.running)
  return !isStopped && !isOnLostMachine(pod)
}

function listMembers(snapshot: ServiceSnapshot): Member[] {
  const { service, pods, units, machines } = snapshot
  const isBehind = ({ metadata }: Readonly<Pod | Unit>) =>
    selects({ matchLabels: service.spec.selector }, metadata.labels ?? {})
  const named = (ports: readonly { readonly name?: string | undefined }[]) => ports.map(({ name = '' }) => name)
  return [
    ...pods
      .filter((pod) => isBehind(pod) && !isTerminal(pod))
      .map((pod) => ({
        ...podMember(pod),
        isUnit: false,
        machine: pod.spec.nodeName,
        problem: ignoresReadiness(snapshot, pod) ? undefined : findPodProblem(pod, machines),
        ports: servingPorts(pod).map(({ name, containerPort }) => ({ name, port: containerPort })),
        resolvedPorts: named(backendOfPod(service, pod)?.ports ?? []),
      })),
    ...withoutSets(units.filter(isBehind)).map((unit) => ({
      ...unitMember(unit),
      isUnit: true,
      machine: unit.status?.machineName,
      problem: findUnitProblem(unit),
      ports: unit.spec.ports ?? [],
      // Which address it has does not matter here.
      resolvedPorts: named(backendOfUnit(service, unit, '0.0.0.0')?.ports ?? []),
    })),
  ]
}

/** A set is listed only if none of its instances match. */
function withoutSets(units: readonly Readonly<Unit>[]): readonly Readonly<Unit>[] {
  const sets = new Set(units.map(({ metadata }) => metadata.annotations?.[INSTANCE_OF]))
  return units.filter((unit) => !isParent(unit) || !sets.has(unit.metadata.name))
}

function findPodProblem(pod: Readonly<Pod>, machines: readonly Readonly<Machine>[]): MemberProblem | undefined {
  const { name, namespace = 'default' } = pod.metadata
  if (pod.status?.podIP?.includes(':'))
    return {
      description: 'has only an IPv6 address, and Services support only IPv4',
      next: `remove hostNetwork from pod/${namespace}/${name}, or run it on a machine with IPv4`,
    }
  if (isPodAvailable(pod)) return undefined
  const machine = machines.find(({ metadata }) => metadata.name === pod.spec.nodeName)
  const { verdict, because } = explainPod({
    pod,
    machine,
    isMachineHidden: machines.length === 0,
    diagnosis: undefined,
  })
  const [reason = pod.status?.conditions?.find(({ type }) => type === 'Ready')?.message] = because
  return { description: [verdict, reason].filter(Boolean).join(': '), next: `flotilla why pod/${namespace}/${name}` }
}

function findUnitProblem(unit: Readonly<Unit>): MemberProblem | undefined {
  const { metadata, spec, status } = unit
  const next = `flotilla why unit/${metadata.name}`
  if (isParent(unit))
    return {
      description: 'is a set, and its instances do not have its labels',
      next: `give them the labels in spec.template.labels of unit/${metadata.name}`,
    }
  if (!spec.ports?.length)
    return {
      description: 'declares no ports',
      next: `give unit/${metadata.name} spec.ports, such as [{name: web, port: 80}]`,
    }
  if (!isActive(unit) || status?.currentState !== 'launched') return { description: 'does not run', next }
  const ready = findCondition(status.conditions, READY)
  if (spec.readinessProbe && ready?.status !== 'True')
    return { description: `runs, and is not ready: ${ready?.message ?? 'its probe has not succeeded yet'}`, next }
  return undefined
}

function explainBackends(snapshot: ServiceSnapshot, members: readonly Member[]): Explanation {
  const problems = members.flatMap((member) => {
    const problem =
      member.problem ??
      findMissingPort(snapshot, member) ??
      findIsolation(snapshot, member) ??
      findPolicyProblem(snapshot, member) ??
      findRefusedPort(snapshot, member)
    return problem ? [{ ...problem, description: `${member.name} ${problem.description}` }] : []
  })
  const through = members.length - problems.length
  const pathProblems = through > 0 ? [...findNetworkProblems(snapshot.machines), ...missingRoutes(snapshot)] : []
  const unwritten = through > 0 && !hasReadyEndpoint(snapshot) ? [ENDPOINTS_PENDING] : []
  const found = [...problems, ...unwritten, ...pathProblems]
  const isLost = through === 0 || unwritten.length > 0
  const verdict = problems.length === 0 ? pluralize(through, 'endpoint') : `${through} of ${members.length} endpoints`
  const rest = found.length - MAX_SHOWN
  return {
    verdict: isLost ? NO_ENDPOINTS.verdict : `routes to ${verdict}`,
    tone: isLost ? 'bad' : found.length > 0 ? 'warn' : 'good',
    because: [
      ...found.slice(0, MAX_SHOWN).map(({ description }) => description),
      ...(rest > 0 ? [`and ${rest} more`] : []),
      ...(found.length === 0 && snapshot.attempts === undefined ? [NOT_PROBED] : []),
    ],
    next: [...new Set(found.slice(0, MAX_SHOWN).map(({ next }) => next))],
  }
}

/** The slices of a Service without ports have only addresses. */
function hasReadyEndpoint({ service, slices }: ServiceSnapshot): boolean {
  if (service.spec.ports?.length) return listReadyEndpoints(slices).length > 0
  return slices.some(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false))
}

const NOT_PROBED = 'connectivity was not tested, because that requires permission to exec on machines'
export const ENDPOINTS_PENDING: MemberProblem = {
  description: 'its endpoints have not been created yet',
  next: 'check that the controllers are running ("systemctl status flotilla-controllers" on a server) and that a network exists: flotilla get subnets',
}

/** The Service targets a port name that the member lacks, or a port number that a unit does not declare. */
function findMissingPort(
  { service }: ServiceSnapshot,
  { name, ports, resolvedPorts, isUnit }: Member,
): MemberProblem | undefined {
  const lost = (service.spec.ports ?? []).find((port) => !resolvedPorts.includes(port.name ?? ''))
  if (lost === undefined) return undefined
  const own = ports.map((port) => (port.name ? `${port.name} (${port.port})` : String(port.port)))
  if (typeof lost.targetPort !== 'string') {
    const target = lost.targetPort ?? lost.port
    const description = `does not declare ${lost.protocol} port ${target}; it declares ${own.join(', ') || 'none'}`
    const next = `set targetPort of port ${lost.port} to a declared port, or add ${target} to spec.ports of ${name}`
    return isUnit ? { description, next } : undefined
  }
  return {
    description: `has no ${lost.protocol} port named ${lost.targetPort}; it has ${own.join(', ') || 'none'}`,
    next: `set targetPort of port ${lost.port} to one that ${name} has, or name its port ${lost.targetPort}`,
  }
}

function findIsolation({ machines }: ServiceSnapshot, { machine = '' }: Member): MemberProblem | undefined {
  if (!isOutsidePodNetwork(machines.find(({ metadata }) => metadata.name === machine))) return undefined
  return { description: `is on ${machine}, which is outside the pod network`, next: whyMachine(machine) }
}

function findPolicyProblem(snapshot: ServiceSnapshot, member: Member): MemberProblem | undefined {
  if (member.isUnit) return undefined
  const ports = listReadyEndpoints(snapshot.slices).filter(({ target }) => target === member.name)
  const about = selectIngressPolicies(snapshot.policies, member.labels)
  const shut = ports.find((port) => deniesAllIngress(about, { ...port, names: member.ports }))
  if (shut === undefined) return undefined
  const names = about.map(({ metadata }) => metadata.name)
  const namespace = snapshot.service.metadata.namespace ?? 'default'
  return {
    description: `denies all traffic to port ${shut.port} because of NetworkPolicy ${names.join(', ')}`,
    next: `allow it in spec.ingress: kubectl edit networkpolicy ${names[0]} -n ${namespace}`,
  }
}

/** Finds a port that refused the connection from every probing machine. */
function findRefusedPort(
  { slices, attempts = [] }: ServiceSnapshot,
  { name, isUnit, ports }: Member,
): MemberProblem | undefined {
  for (const { target, address, port } of listReadyEndpoints(slices)) {
    const tried = attempts.filter((attempt) => attempt.address === address && attempt.port === port)
    if (target !== name || tried.length === 0 || tried.some(({ answer }) => answer !== 'refused')) continue
    const named = isUnit || ports.length === 0 ? '' : `; it declares ${ports.map((each) => each.port).join(', ')}`
    return {
      description: `does not listen on port ${port}${named}`,
      next: `set targetPort to the port on which ${name} listens, or have it listen on ${port} at all addresses`,
    }
  }
  return undefined
}

function findNetworkProblems(machines: readonly Readonly<Machine>[]): MemberProblem[] {
  return machines.flatMap(({ metadata, status }) => {
    const network = findCondition(status?.conditions, 'NetworkReady')
    if (network?.status !== 'False') return []
    return [
      { description: `${metadata.name} is not in the network: ${network.message}`, next: whyMachine(metadata.name) },
    ]
  })
}

const whyMachine = (name: string) => `flotilla why machine/${name}`

/** One finding for each machine whose connection attempts timed out. */
function missingRoutes({ slices, attempts = [] }: ServiceSnapshot): MemberProblem[] {
  const silent = attempts.filter(({ answer }) => answer === 'silent')
  return [...new Set(silent.map(({ machine }) => machine))].map((machine) => {
    const lost = listReadyEndpoints(slices).filter(({ address, port }) =>
      silent.some((each) => each.machine === machine && each.address === address && each.port === port),
    )
    const shown = lost.slice(0, 3).map(({ target, address, port }) => `${target} at ${address}:${port}`)
    const more = lost.length > shown.length ? ` and ${lost.length - shown.length} more` : ''
    return { description: `${machine} does not reach ${shown.join(', ')}${more}`, next: whyMachine(machine) }
  })
}

/** TCP endpoints without a NetworkPolicy; a policy would make the probe's result meaningless. */
export function selectEndpointsToProbe({ slices, pods, policies }: Omit<ServiceSnapshot, 'attempts'>): ReadyEndpoint[] {
  const guarded = new Set(
    pods
      .filter(({ metadata }) => selectIngressPolicies(policies, metadata.labels ?? {}).length > 0)
      .map(({ metadata }) => `pod/${metadata.name}`),
  )
  return listReadyEndpoints(slices).filter(({ protocol, target }) => protocol === 'TCP' && !guarded.has(target))
}

export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}
