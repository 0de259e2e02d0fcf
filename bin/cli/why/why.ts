/** `flotilla why`: gathers the objects related to an object and prints the explanation. */

import { asUnits } from '../../../controllers/scheduler/pods.ts'
import { diagnose } from '../../../controllers/scheduler/simulate.ts'
import type { Storage } from '../../../controllers/scheduler/volume-claims.ts'
import { USER_ACTION_SOURCE } from '../../../crds/group.ts'
import { age } from '../../../crds/kind/age.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import type { EndpointSlice, Event, Pod, Service } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { contains, parseRange } from '../../../crds/subnet/ipv4-range.ts'
import type { Subnet } from '../../../crds/subnet/subnet.ts'
import { readSubnets } from '../../../crds/subnet/subnet-network.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import type { Ingress } from '../../../lib/ingress/class.ts'
import type { Api } from '../client/api.ts'
import { listObjects, readObject, type Selection } from '../client/objects.ts'
import {
  ENDPOINT_SLICES,
  EVENTS,
  MACHINES,
  NETWORK_POLICIES,
  PODS,
  type ResourceType,
  SERVICES,
  SUBNETS,
  UNITS,
} from '../client/resources.ts'
import type { Session } from '../client/session.ts'
import { INGRESSES } from '../ingress/objects.ts'
import { type Output, printable } from '../terminal/output.ts'
import { unitNameOf } from '../units/units.ts'
import { visiblePolicies } from '../update/update-policies.ts'
import { gatherIngress } from './gather-ingress.ts'
import { probeEndpoints } from './probe-endpoints.ts'
import { readStorage } from './volumes.ts'
import { explainIngress } from './why-ingress.ts'
import { explainMachine } from './why-machine.ts'
import { explainPod } from './why-pod.ts'
import type { Policy } from './why-policy.ts'
import { endpointsToTry, explainService, type ReadyEndpoint } from './why-service.ts'
import { type Explanation, explainUnit } from './why-unit.ts'
import { policyOf } from './why-update.ts'

const SHOWN_EVENTS = 8
/** User actions have their own quota, or newer Events would always displace them. */
const SHOWN_USER_EVENTS = 4

export async function why(session: Session, word: string): Promise<number> {
  const { api, out, signal } = session
  const machineName = /^(?:machines?|ma)(?:\.flotilla\.dev)?\/(.+)$/i.exec(word)?.[1]
  const { object, explanation } = await answer(session, word, machineName)
  const events = await eventsOf(api, object, signal)
  await out.write(formatLines(object, explanation, events, out))
  return 0
}

/** A pod is `pod/NAME` or, as in MachineOf, `pod/NAMESPACE/NAME`; a Service or Ingress likewise. */
function answer(session: Session, word: string, machineName: string | undefined): Promise<Answer> {
  if (machineName !== undefined) return aboutMachine(session, machineName)
  const ingress = /^(?:ingress(?:es)?|ing)(?:\.networking\.k8s\.io)?\/(?:([^/]+)\/)?([^/]+)$/i.exec(word)
  if (ingress?.[2] !== undefined) return aboutIngress(session, ingress[1] ?? session.api.namespace, ingress[2])
  const [, kind, namespace = NAMESPACE, name] =
    /^(?:(pods?|po)|services?|svc)\/(?:([^/]+)\/)?([^/]+)$/i.exec(word) ?? []
  if (name === undefined) return aboutUnit(session, unitNameOf(word))
  return kind === undefined ? aboutService(session, namespace, name) : aboutPod(session, namespace, name)
}

interface Answer {
  readonly object: ApiObject
  readonly explanation: Explanation
}

async function aboutUnit({ api, signal }: Session, name: string): Promise<Answer> {
  const object = await readObject(api, UNITS, name, { signal })
  const unit = object as Readonly<Unit>
  const { machineName } = unit.spec
  const machine = machineName ? await findMachine({ api, signal }, machineName) : undefined
  const now = new Date()
  const diagnosis = machineName ? undefined : await diagnoseScheduling({ api, signal }, unit, now)
  return { object, explanation: explainUnit({ unit, machine, diagnosis, now }) }
}

async function aboutPod({ api, signal }: Session, namespace: string, name: string): Promise<Answer> {
  const object = await readObject(api, PODS, name, { namespace, signal })
  const pod = object as unknown as Readonly<Pod>
  const { nodeName } = pod.spec
  const machine = nodeName ? await findMachine({ api, signal }, nodeName) : undefined
  const storage = nodeName ? undefined : await readStorage({ api, signal }, pod)
  const [unit] = nodeName ? [] : asUnits([pod], storage)
  const diagnosis = unit && (await diagnoseScheduling({ api, signal }, unit, new Date(), storage))
  return { object, explanation: explainPod({ pod, machine, diagnosis }) }
}

/** Runs the scheduler's rules locally, because the Scheduled condition holds only a summary. */
async function diagnoseScheduling(
  { api, signal }: Pick<Session, 'api' | 'signal'>,
  unit: Readonly<Unit>,
  now: Date,
  storage?: Storage,
) {
  const [machines, units, pods] = await Promise.all([
    listObjects(api, MACHINES, { signal }),
    listObjects(api, UNITS, { signal }),
    listPods(api, signal),
  ])
  return diagnose(unit, {
    machines: machines.items as unknown as readonly Readonly<Machine>[],
    units: [...(units.items as unknown as readonly Readonly<Unit>[]), ...asUnits(pods, storage)],
    now,
  })
}

/** Empty if the user may not list pods. */
async function listPods(
  api: Api,
  signal: AbortSignal,
  which: { fieldSelector?: string } = {},
): Promise<readonly Readonly<Pod>[]> {
  try {
    return (await listObjects(api, PODS, { ...which, signal })).items as unknown as readonly Readonly<Pod>[]
  } catch (error) {
    if (isApiError(error, 403, 404)) return []
    throw error
  }
}

async function findMachine(
  { api, signal }: Pick<Session, 'api' | 'signal'>,
  name: string,
): Promise<Readonly<Machine> | undefined> {
  try {
    return (await readObject(api, MACHINES, name, { signal })) as unknown as Readonly<Machine>
  } catch (error) {
    if (isApiError(error, 404)) return undefined
    throw error
  }
}

async function aboutMachine({ api, signal }: Session, name: string): Promise<Answer> {
  const object = await readObject(api, MACHINES, name, { signal })
  const { items } = await listObjects(api, UNITS, { fieldSelector: fieldEquals('spec.machineName', name), signal })
  const pods = await listPods(api, signal, { fieldSelector: fieldEquals('spec.nodeName', name) })
  const snapshot = {
    pods,
    policy: policyOf(object as unknown as Readonly<Machine>, await visiblePolicies({ api, signal })),
    machine: object as unknown as Readonly<Machine>,
    units: items as unknown as readonly Readonly<Unit>[],
  }
  return { object, explanation: explainMachine(snapshot) }
}

async function aboutService(session: Session, namespace: string, name: string): Promise<Answer> {
  const { api, signal } = session
  const object = await readObject(api, SERVICES, name, { namespace, signal })
  const list = async <T>(type: ResourceType, selection: Selection = {}) =>
    (await listObjects(api, type, { ...selection, signal })).items as unknown as readonly Readonly<T>[]
  const [pods, units, machines, slices, policies, subnets] = await Promise.all([
    list<Pod>(PODS, { namespace }),
    // Units are cluster-scoped and are selected only by Services in this namespace.
    namespace === NAMESPACE ? list<Unit>(UNITS) : [],
    list<Machine>(MACHINES),
    list<EndpointSlice>(ENDPOINT_SLICES, { namespace, labelSelector: `kubernetes.io/service-name=${name}` }),
    list<Policy>(NETWORK_POLICIES, { namespace }),
    list<Subnet>(SUBNETS),
  ])
  const snapshot = { service: object as unknown as Readonly<Service>, pods, units, machines, slices, policies }
  // EndpointSlices can contain arbitrary addresses, so probe only those inside the fleet's network.
  const { network } = readSubnets(subnets)
  const isInside = ({ address }: ReadyEndpoint) => {
    const range = parseRange(`${address}/32`)
    return range !== undefined && network?.ranges.some((own) => contains(own, range)) === true
  }
  const ready = machines.filter(({ status }) => findCondition(status?.conditions, 'Ready')?.status === 'True')
  const names = ready.map(({ metadata }) => metadata.name)
  const attempts = await probeEndpoints(session, names, endpointsToTry(snapshot).filter(isInside))
  return { object, explanation: explainService({ ...snapshot, attempts }) }
}

async function aboutIngress(session: Session, namespace: string, name: string): Promise<Answer> {
  const object = await readObject(session.api, INGRESSES, name, { namespace, signal: session.signal })
  const explain = async (service: string) => (await aboutService(session, namespace, service)).explanation
  return { object, explanation: explainIngress(await gatherIngress(session, object as unknown as Ingress, explain)) }
}

function formatLines(
  { kind, metadata }: ApiObject,
  { verdict, tone, because, next }: Explanation,
  events: readonly Readonly<Event>[],
  { paint }: Output,
): string {
  const now = new Date()
  const shown = newest(events)
  const lines = [
    paint(tone, `${kind.toLowerCase()}/${metadata.name} ${verdict}`),
    ...because.map((fact) => `  ${printable(fact)}`),
    ...(shown.length > 0 ? ['', paint('bold', 'Events (newest last)')] : []),
    ...shown.map((event) => `  ${eventLine(event, now)}`),
    ...(next.length > 0 ? ['', paint('bold', 'Next')] : []),
    ...next.map((step) => `  ${step}`),
  ]
  return `${lines.join('\n')}\n`
}

function newest(events: readonly Readonly<Event>[]): readonly Readonly<Event>[] {
  const isUserAction = ({ source }: Readonly<Event>) => source?.component === USER_ACTION_SOURCE
  const others = events.filter((event) => !isUserAction(event)).slice(-SHOWN_EVENTS)
  const shown = new Set([...others, ...events.filter(isUserAction).slice(-SHOWN_USER_EVENTS)])
  return events.filter((event) => shown.has(event))
}

function eventLine(event: Readonly<Event>, now: Date): string {
  const { lastTimestamp, eventTime, count = 1, reason = '', message = '', metadata } = event
  const when = age(lastTimestamp ?? eventTime ?? metadata.creationTimestamp, now)
  const times = count > 1 ? ` (${count} times)` : ''
  return printable(`${when.padStart(6)} ago${times}  ${reason}: ${message}`)
}

/** Events of cluster-scoped objects are in namespace `default`. */
const NAMESPACE = 'default'

async function eventsOf(api: Api, object: ApiObject, signal: AbortSignal): Promise<Readonly<Event>[]> {
  const { kind, metadata } = object
  const fieldSelector = [
    fieldEquals('involvedObject.kind', kind),
    fieldEquals('involvedObject.name', metadata.name),
  ].join(',')
  const namespace = metadata.namespace ?? NAMESPACE
  const { items } = await listObjects(api, EVENTS, { fieldSelector, namespace, signal })
  const events = items as unknown as readonly Readonly<Event>[]
  // Skip Events of an earlier object with the same name.
  const own = events.filter(({ involvedObject: { uid } }) => uid === undefined || uid === metadata.uid)
  return own.toSorted((a, b) => lastSeenMs(a) - lastSeenMs(b))
}

function lastSeenMs(event: Readonly<Event>): number {
  return Date.parse(event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp ?? '') || 0
}
