/** Judges what the proxies report about the endpoints of a Service. */

import { EndpointSlice, Machine, NetworkPolicy, Pod, Service, Subnet, Unit } from '../../../crds/index.ts'
import * as network from '../../../crds/kubernetes/network.ts'
import { BACKEND_CHECKS, hasAgentFeature } from '../../../crds/machine/agent-features.ts'
import type { FailedBackend } from '../../../crds/machine/failed-backends.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Policy } from '../../../lib/domain/diagnosis/network-policy.ts'
import { listReadyEndpoints } from '../../../lib/domain/diagnosis/report.ts'
import { listServiceBackends } from '../../../lib/domain/ingress/backends.ts'
import { INGRESS_READY, type Ingress } from '../../../lib/domain/ingress/class.ts'
import { isExcluded } from '../../../lib/domain/ingress/machines.ts'
import { isIsolated, NETWORK_READY } from '../../../lib/domain/machines/network-isolation.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { machineAddresses } from '../../../lib/domain/network/host-addresses.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import {
  classifyFailure,
  explainFailures,
  type FailureContext,
  type ProxyFailure,
  type ProxyFinding,
} from '../explain/proxy-failures.ts'
import { byService } from '../indexers.ts'
import type { View } from '../view.ts'
import { findClockOffsetMs, findSilentMachines } from './heartbeats.ts'
import { checkPod } from './pod.ts'
import { createObjectRef, failed, type HealthResult, latestMs, PROGRESSING, toObjectRef } from './result.ts'

export interface ProxyVerdict extends ProxyFinding {
  readonly result: HealthResult
}

interface Fleet {
  readonly machines: ReadonlyMap<string, Readonly<Machine>>
  /** The machines that are lost or silent. Their workloads report that to every user. */
  readonly absent: ReadonlySet<string>
  /** The machines whose reports are current. */
  readonly proxies: readonly Readonly<Machine>[]
  /** By the Service's key. */
  readonly reports: ReadonlyMap<string, readonly (FailedBackend & { readonly proxy: string })[]>
  readonly unrestricted: View
}

/** A policy does not go away by itself, so this only covers objects that are applied together. */
const POLICY_GRACE_MS = 10_000
/** Longer than the fleet takes to notice a broken machine, which is then reported instead. */
const GRACE_MS = 30_000
/** Without a readiness probe, a pod is ready before its program listens. */
const START_GRACE_MS = 90_000
const MAX_INPUTS = 5

/** Reads all Machines, of which only names and the reports about the caller's own Services are shown. */
function readFleet(view: View): Fleet {
  return view.memoize('proxy reports', () => {
    const unrestricted = view.unrestricted()
    const all = unrestricted.list<Machine>(Machine)
    const absent = new Set(findSilentMachines(unrestricted).map(({ object }) => object.name))
    for (const machine of all) if (!isMachineReady(machine)) absent.add(machine.metadata.name)
    const proxies = all.filter((machine) => !absent.has(machine.metadata.name) && runsProxy(machine))
    const reports = proxies
      .filter((machine) => hasAgentFeature(machine, BACKEND_CHECKS))
      .flatMap(({ metadata, status }) =>
        (status?.failedBackends ?? []).map((each) => ({ ...each, proxy: metadata.name })),
      )
    const machines = new Map(all.map((machine) => [machine.metadata.name, machine]))
    return { machines, absent, proxies, reports: groupBy(reports, ({ service }) => service), unrestricted }
  })
}

function runsProxy(machine: Readonly<Machine>): boolean {
  return (
    !isExcluded(machine) &&
    !isIsolated(machine) &&
    findCondition(machine.status?.conditions, INGRESS_READY)?.status === 'True'
  )
}

/** One verdict for each reason. `route` limits them to one port, and names the Ingress that uses it. */
export async function judgeProxyReports(
  service: Readonly<Service>,
  view: View,
  route?: { readonly ingress: Ingress; readonly portName: string },
): Promise<ProxyVerdict[]> {
  const all = await listFailures(service, view)
  const failures = all.filter(({ portName }) => route === undefined || portName === route.portName)
  if (failures.length === 0) return []
  const { namespace, name } = service.metadata
  const context: FailureContext = {
    service,
    ingress: route?.ingress ?? findIngress(service, view),
    policies: view.list<Policy>(NetworkPolicy, namespace),
  }
  const cutOff = new Set(failures.filter(({ isLast }) => isLast).map(({ proxy }) => proxy))
  const isTotal = cutOff.size === readFleet(view).proxies.length
  return [...groupBy(failures, (failure) => classifyFailure(failure, context))].map(([reason, group]) => {
    const lasting = group.filter((failure) => view.now.getTime() > findGraceEndMs(failure, reason, view))
    const finding = explainFailures(lasting.length > 0 ? lasting : group, context)
    const [since] = lasting.map((failure) => failure.since).sort()
    if (since === undefined) return { ...finding, isTotal, result: PROGRESSING }
    const policies = reason === 'BlockedByPolicy' ? context.policies : []
    const inputs = [createObjectRef(Service, namespace, name), ...policies.slice(0, MAX_INPUTS).map(toObjectRef)]
    return { ...finding, isTotal, result: failed(service, reason, finding.description, { since, inputs }) }
  })
}

function findIngress({ metadata }: Readonly<Service>, view: View): Ingress | undefined {
  const ingresses = view.list<Ingress>(network.Ingress, metadata.namespace)
  return ingresses.find((ingress) => listServiceBackends(ingress).some(({ name }) => name === metadata.name))
}

/** Omits outdated reports, and those that a problem of a machine or pod explains. */
async function listFailures({ metadata }: Readonly<Service>, view: View): Promise<ProxyFailure[]> {
  const { namespace, name } = metadata
  const { reports, unrestricted } = readFleet(view)
  const reported = reports.get(`${namespace}/${name}`) ?? []
  if (reported.length === 0) return []
  const slices = await view.listGroup<EndpointSlice>(EndpointSlice, byService, `${namespace}/${name}`)
  const endpoints = listReadyEndpoints(slices)
  const addresses = view.memoize('proxy addresses', () => machineAddresses(unrestricted.list<Subnet>(Subnet)))
  const failures: ProxyFailure[] = []
  for (const report of reported) {
    const endpoint = endpoints.find(({ address, port }) => address === report.address && port === report.port)
    if (endpoint === undefined) continue
    if (isReportedForMachine(report.proxy, view) || isReportedForMachine(endpoint.machine, view)) continue
    const [kind, podName = ''] = endpoint.target.split('/')
    const pod = kind === 'pod' ? view.get<Pod>(Pod, namespace, podName) : undefined
    if (pod && (pod.metadata.deletionTimestamp || (await checkPod(pod, view)).health !== 'healthy')) continue
    failures.push({ ...report, endpoint, pod, proxyAddresses: addresses.get(report.proxy) })
  }
  return failures
}

/** A tenant does not see a machine's broken network, and so gets the proxies' report instead. */
function isReportedForMachine(name: string | undefined, view: View): boolean {
  const { machines, absent } = readFleet(view)
  if (name === undefined) return false
  const machine = machines.get(name)
  const isCutOff = isIsolated(machine) || findCondition(machine?.status?.conditions, NETWORK_READY)?.status === 'False'
  return absent.has(name) || (isCutOff && view.canList(Machine))
}

/** The grace period begins again when the machine at either end returns. */
function findGraceEndMs(
  { proxy, endpoint, pod, since }: ProxyFailure,
  reason: ProxyFinding['reason'],
  view: View,
): number {
  const { machines, unrestricted } = readFleet(view)
  const reporter = machines.get(proxy)
  const sinceMs = Date.parse(since) - (reporter ? findClockOffsetMs(reporter, unrestricted) : 0)
  if (reason === 'BlockedByPolicy') return sinceMs + POLICY_GRACE_MS
  const conditions = [reporter, machines.get(endpoint.machine ?? '')].flatMap((each) => each?.status?.conditions ?? [])
  const returns = conditions.filter(({ type, status }) => status === 'True' && ['Ready', NETWORK_READY].includes(type))
  const returnedMs = latestMs(returns.map(({ lastTransitionTime }) => lastTransitionTime))
  return Math.max(Math.max(sinceMs, returnedMs) + GRACE_MS, findStartMs(endpoint, pod, view) + START_GRACE_MS)
}

/** When a pod or unit without a readiness probe began to count as ready. 0 for any other endpoint. */
function findStartMs({ target }: ProxyFailure['endpoint'], pod: Readonly<Pod> | undefined, view: View): number {
  const [kind, name = ''] = target.split('/')
  const unit = kind === 'unit' ? readFleet(view).unrestricted.get<Unit>(Unit, undefined, name) : undefined
  if (unit?.spec.readinessProbe || pod?.spec.containers.every(({ readinessProbe }) => readinessProbe)) return 0
  const ready = (pod ?? unit)?.status?.conditions?.find(({ type }) => type === 'Ready')
  return latestMs([ready?.lastTransitionTime, (pod ?? unit)?.metadata.creationTimestamp])
}
