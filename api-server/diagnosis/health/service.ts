/** The health of a Service, traced to the pods, units or workloads that it selects. */

import { UNITS_NAMESPACE } from '../../../crds/group.ts'
import {
  CronJob,
  DaemonSet,
  Deployment,
  EndpointSlice,
  Job,
  Machine,
  NetworkPolicy,
  Pod,
  ReplicaSet,
  ReplicationController,
  type Service,
  StatefulSet,
  Subnet,
  Unit,
} from '../../../crds/index.ts'
import { contains, parseRange } from '../../../crds/subnet/ipv4-range.ts'
import {
  deniesAllIngress,
  type Policy,
  selectIngressPolicies,
  toTargetPort,
} from '../../../lib/domain/diagnosis/network-policy.ts'
import { describeSources } from '../../../lib/domain/diagnosis/policy-sources.ts'
import {
  type Assessment,
  type Explanation,
  listReadyEndpoints,
  type ReadyEndpoint,
} from '../../../lib/domain/diagnosis/report.ts'
import { isIsolated, isOutsidePodNetwork } from '../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { readSubnets } from '../../../lib/domain/network/subnet-network.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { selectsPrimary } from '../../../lib/domain/workloads/primary-service.ts'
import { ENDPOINTS_PENDING, explainService, type ServiceSnapshot, selectEndpointsToProbe } from '../explain/service.ts'
import { byLabel, byService, byTemplateLabel } from '../indexers.ts'
import { listOwners } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import { matchesNoMachine, noMatchingMachine } from './daemon-set.ts'
import { withPortConflicts } from './load-balancer.ts'
import { checkMachine } from './machine.ts'
import { type CheckedEndpoint, findBrokenEndpoints, hasSelector, traceManualOutage } from './manual-endpoints.ts'
import { checkPod } from './pod.ts'
import { judgeProxyReports } from './proxy-failures.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  checkDeletion,
  failed,
  firstFailure,
  HEALTHY,
  type HealthResult,
  isAnyProgressing,
  PROGRESSING,
  toAssessment,
  toBriefAssessment,
} from './result.ts'
import { checkUnit } from './unit.ts'
import { assessWorkload } from './workload.ts'

/** Bounds the search for a near match of a selector that matches nothing. */
const MAX_CANDIDATES = 2_000
const MAX_PROBED = 16

const keyOf = ({ metadata }: Readonly<Service>) => `${metadata.namespace}/${metadata.name}`

/** A quick test that reads at most one pod: every port has a ready endpoint that no NetworkPolicy cuts off. */
export async function isServing(service: Readonly<Service>, view: View): Promise<boolean> {
  const { metadata, spec } = service
  const index = await view.index(EndpointSlice, byService)
  const { ports = [] } = spec
  if (metadata.deletionTimestamp || ports.length === 0) return false
  if (ports.some(({ name = '' }) => index.keys(`${keyOf(service)}:${name}`).size === 0)) return false
  const policies = view.list<Policy>(NetworkPolicy, metadata.namespace)
  if (policies.length === 0) return true
  const [endpoint] = listReadyEndpoints(await view.listGroup<EndpointSlice>(EndpointSlice, byService, keyOf(service)))
  const [kind, name = ''] = endpoint?.target.split('/') ?? []
  const pod = kind === 'pod' ? view.get<Pod>(Pod, metadata.namespace, name) : undefined
  if (endpoint === undefined || pod === undefined) return true
  return !deniesAllIngress(selectIngressPolicies(policies, pod.metadata.labels ?? {}), toTargetPort(endpoint, pod))
}

export async function assessService(service: Readonly<Service>, view: View): Promise<Assessment> {
  const assessment = withPortConflicts(await assessBackends(service, view), service, view)
  return view.query ? await withClientDetails(assessment, service, view) : assessment
}

/** Adds which clients the policies admit, and what the proxies report. A proxy's failure is a problem of the Ingress. */
async function withClientDetails(assessment: Assessment, service: Readonly<Service>, view: View): Promise<Assessment> {
  if (assessment.tone === 'bad') return assessment
  const { namespace } = service.metadata
  const policies = view.list<Policy>(NetworkPolicy, namespace)
  const slices = await view.listGroup<EndpointSlice>(EndpointSlice, byService, keyOf(service))
  const sources = listReadyEndpoints(slices)
    .slice(0, MAX_PROBED)
    .flatMap((endpoint) => {
      const [kind, name = ''] = endpoint.target.split('/')
      const pod = kind === 'pod' ? view.get<Pod>(Pod, namespace, name) : undefined
      if (pod === undefined || pod.spec.hostNetwork) return []
      return (
        describeSources(selectIngressPolicies(policies, pod.metadata.labels ?? {}), toTargetPort(endpoint, pod)) ?? []
      )
    })
  const verdicts = await judgeProxyReports(service, view)
  const reported = verdicts.map(({ description }) => description)
  const unmentioned = [...new Set(sources)].filter((line) => !reported.some((other) => other.endsWith(line)))
  return {
    ...assessment,
    tone: verdicts.length > 0 ? 'warn' : assessment.tone,
    because: [...reported, ...assessment.because, ...unmentioned],
    next: [...verdicts.map(({ next }) => next), ...assessment.next],
  }
}

/** Ignores the Service's external ports, which an Ingress does not use. */
export function assessBackends(service: Readonly<Service>, view: View): Promise<Assessment> {
  return view.memoize(`service ${keyOf(service)}`, () => assessOnce(service, view))
}

async function assessOnce(service: Readonly<Service>, view: View): Promise<Assessment> {
  const { namespace } = service.metadata
  if (!view.canList(EndpointSlice, namespace) || !view.canList(Pod, namespace))
    return toBriefAssessment(service, 'was not checked, because you may not list its pods and EndpointSlices', HEALTHY)
  const broken = await findBrokenEndpoints(service, view)
  if (
    view.query === undefined &&
    broken.length === 0 &&
    !isAnyMachineIsolated(view) &&
    (await isServing(service, view))
  )
    return toBriefAssessment(service, 'has endpoints', HEALTHY)
  const selector = service.spec.selector ?? {}
  // Units are cluster-scoped, and only the Services of one namespace select them.
  const selectsUnits = namespace === UNITS_NAMESPACE
  const snapshot: ServiceSnapshot = {
    service,
    pods: (await view.select<Pod>(Pod, byLabel, selector, namespace)).filter((pod) => !isTerminal(pod)),
    units: selectsUnits ? await view.select<Unit>(Unit, byLabel, selector) : [],
    machines: view.list<Machine>(Machine),
    slices: await view.listGroup<EndpointSlice>(EndpointSlice, byService, keyOf(service)),
    policies: view.list<Policy>(NetworkPolicy, namespace),
    broken,
    attempts: view.query?.attempts,
  }
  const isEmpty = snapshot.pods.length + snapshot.units.length === 0
  const workloads = isEmpty ? await assessIntendedBackends(service, view) : []
  const candidates = view.query &&
    isEmpty && {
      pods: view.list<Pod>(Pod, namespace, MAX_CANDIDATES),
      units: selectsUnits ? view.list<Unit>(Unit, undefined, MAX_CANDIDATES) : [],
    }
  const explanation = explainService({ ...snapshot, ...candidates, workloads })
  const checkEndpoints = async (): Promise<HealthResult> => {
    if (!hasSelector(service)) return await checkManualEndpoints(service, broken, explanation, view)
    return explanation.tone === 'bad' ? await checkOutage({ ...snapshot, workloads }, explanation, view) : HEALTHY
  }
  const result = checkDeletion(service, view) ?? (await checkEndpoints())
  return { ...toAssessment(service, explanation, result), probes: planProbes(snapshot, view) }
}

/** A ready endpoint may then be unreachable, because a Service's last endpoints are never withdrawn. */
function isAnyMachineIsolated(view: View): boolean {
  return view.memoize('any machine isolated', () => view.list<Machine>(Machine).some(isIsolated))
}

/** Backends that are stopped or scaled to zero on purpose leave the Service healthy. */
async function checkOutage(snapshot: ServiceSnapshot, { because }: Explanation, view: View): Promise<HealthResult> {
  const { service, pods, units, workloads = [] } = snapshot
  const backends: HealthResult[] = [...workloads]
  for (const pod of pods) backends.push(await checkPod(pod, view))
  for (const unit of units) backends.push(await checkUnit(unit, view))
  const failure = firstFailure([...backends, ...listNetworkFailures(snapshot, view)])
  if (failure) return { ...failure, affected: undefined, isDown: true }
  if (isAnyProgressing(backends) || because.includes(ENDPOINTS_PENDING.description)) return PROGRESSING
  const isStopped =
    pods.length === 0 && units.every(({ spec }) => spec.desiredState !== 'launched' || spec.replicas === 0)
  if (backends.length > 0 && isStopped) return HEALTHY
  return noEndpoints(service, because, view)
}

/** The failures of the backends' machines that are outside the pod network. The backends themselves are healthy. */
function listNetworkFailures({ pods, units, machines }: ServiceSnapshot, view: View): HealthResult[] {
  const hosts = new Set([...pods.map(({ spec }) => spec.nodeName), ...units.map(({ spec }) => spec.machineName)])
  return machines
    .filter((machine) => hosts.has(machine.metadata.name) && isOutsidePodNetwork(machine))
    .map((machine) => checkMachine(machine, view))
    .filter(({ cause }) => cause?.reason === 'NetworkNotReady')
}

async function checkManualEndpoints(
  service: Readonly<Service>,
  broken: readonly CheckedEndpoint[],
  { tone, because }: Explanation,
  view: View,
): Promise<HealthResult> {
  // Operators use headless Services without endpoints only for their name.
  if (tone !== 'bad' || (service.spec.clusterIP === 'None' && broken.length === 0)) return HEALTHY
  const traced = await traceManualOutage(service, broken, view)
  if (traced === undefined) return noEndpoints(service, because, view)
  return traced.health === 'healthy' ? traced : { ...traced, isDown: true }
}

function noEndpoints(service: Readonly<Service>, [message = '']: readonly string[], view: View): HealthResult {
  const since = service.metadata.creationTimestamp ?? undefined
  return afterGrace({ ...failed(service, 'NoEndpoints', message, { since }), isDown: true }, APPLY_GRACE_MS, view)
}

/** Assesses the top-level workloads whose pods the Service would select. */
async function assessIntendedBackends(service: Readonly<Service>, view: View): Promise<Assessment[]> {
  const { metadata, spec } = service
  const found: Assessment[] = []
  for (const kind of [Deployment, StatefulSet, DaemonSet, ReplicaSet, ReplicationController, Job, CronJob])
    for (const workload of await view.select<PartialObject>(
      kind,
      byTemplateLabel,
      spec.selector ?? {},
      metadata.namespace,
    )) {
      if (listOwners(workload, view).length > 0) continue
      if (kind.group === Job.group) found.push(toBriefAssessment(workload, 'has no running pod', HEALTHY))
      // Add-ons pair headless Services with DaemonSets for platforms that the fleet may not have.
      else if (matchesNoMachine(workload) && spec.clusterIP !== 'None')
        found.push(toBriefAssessment(workload, 'matches no machine', noMatchingMachine(workload)))
      else found.push(await assessWorkload(workload as Deployment, view))
    }
  for (const set of view.list<StatefulSet>(StatefulSet, metadata.namespace))
    if (selectsPrimary(service, set)) found.push(await assessWithoutPrimary(set, service, view))
  return found
}

async function assessWithoutPrimary(
  set: Readonly<StatefulSet>,
  service: Readonly<Service>,
  view: View,
): Promise<Assessment> {
  const assessment = await assessWorkload(set, view)
  if (assessment.health !== 'healthy' || set.spec.replicas === 0) return assessment
  const message = `no member of statefulset/${set.metadata.name} is labeled as the primary`
  return toBriefAssessment(set, 'has no primary', noEndpoints(service, [message], view))
}

/** EndpointSlices can contain arbitrary addresses, so only those inside the fleet's network are offered. */
function planProbes(snapshot: ServiceSnapshot, view: View): Assessment['probes'] {
  if (!view.query?.detailed) return undefined
  const { network } = view.memoize('network', () => readSubnets(view.list<Subnet>(Subnet)))
  const isInside = ({ address }: ReadyEndpoint) => {
    const range = parseRange(`${address}/32`)
    return range !== undefined && network?.ranges.some((own) => contains(own, range)) === true
  }
  const machines = snapshot.machines.filter(isMachineReady).map(({ metadata }) => metadata.name)
  return {
    machines: machines.slice(0, MAX_PROBED),
    endpoints: selectEndpointsToProbe(snapshot).filter(isInside).slice(0, MAX_PROBED),
  }
}
