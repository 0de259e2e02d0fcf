/** Finds the objects outside the manifests that have become unhealthy since the apply began, in any namespace. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { ignoreApiError } from '../../../client/api-error.ts'
import {
  discover,
  PODS,
  type ResourceType,
  ROLLOUTS,
  SERVICES,
  UNITS,
  WORKLOAD_TYPES,
} from '../../../client/resources.ts'
import { fieldEquals } from '../../../http/query.ts'
import {
  type Cause,
  CONTROL_PLANE,
  concernsOnlyData,
  type FleetReport,
  formatRef,
  type ObjectRef,
  type Problem,
} from '../../diagnosis/report.ts'
import { hasSameContent, specOf } from '../../history/content.ts'
import { readFleetReport } from '../client/diagnosis.ts'
import { listObjects } from '../client/objects.ts'
import type { Reference } from '../client/reference.ts'
import type { Client } from '../workloads/members.ts'
import { type Change, isCustomGroup, isInfrastructure, keyOf } from './change.ts'

export interface Regressions {
  /** The objects that are unhealthy now, were healthy before, and have no other explanation than the apply. */
  find(): Promise<Reference[]>
  /** Whether the caller may not list some kind in every namespace. */
  readonly isPartial: boolean
  readonly baseline: RegressionBaseline
}

/** The state of the fleet before the apply. */
export interface RegressionBaseline {
  /** The store's revision. */
  readonly version?: string | undefined
  readonly unhealthy: readonly string[]
  readonly namespace?: string | undefined
  readonly isPartial: boolean
}

interface Finding {
  readonly object: ObjectRef
  readonly cause?: Cause
}

interface Context {
  readonly client: Client
  readonly changes: readonly Change[]
  readonly types: readonly ResourceType[]
  /** The store's revision before the apply. */
  readonly version: string | undefined
  /** Objects that were unhealthy before, or that another client has changed since. */
  readonly ignored: Set<string>
}

/** One is enough to fail the apply, and each takes requests in every check. */
const MAX_REGRESSIONS = 10
const CAPACITY_REASONS = new Set(['Unschedulable', 'FailedCreate'])
/** The problems of backups and data that a server of release 0.4.0 reports without a category. */
const UNCATEGORIZED_REASONS = new Set([
  'BackupEmpty',
  'BackupFailed',
  'BackupOverdue',
  'BackupPolicyMissing',
  'RestoreTestFailed',
  'RestoreTestOverdue',
  'StateLost',
])

function isFailure(problem: Problem): boolean {
  if (concernsOnlyData(problem) || problem.isAdvanceWarning) return false
  return problem.object.kind !== 'BackupRepository' && !UNCATEGORIZED_REASONS.has(problem.cause.reason)
}

const findingsOf = ({ problems, progressing }: FleetReport): Finding[] =>
  [
    ...problems.filter(isFailure),
    ...progressing.filter(({ operation }) => operation?.type !== 'VolumeTransfer'),
  ].filter(({ object }) => object.kind !== ROLLOUTS.kind || object.group !== ROLLOUTS.group)

/** Call it before the first write. `changes` may grow later. With `namespace`, other namespaces are ignored. */
export async function trackRegressions(
  client: Client,
  changes: readonly Change[],
  namespace?: string,
): Promise<Regressions> {
  const version = await readVersion(client)
  const [report, types] = await Promise.all([readFleetReport(client), discover(client.api, { signal: client.signal })])
  const unhealthy = findingsOf(report).map(({ object }) => formatRef(object))
  const isPartial = namespace === undefined && report.notChecked.some((kind) => kind !== CONTROL_PLANE)
  return createRegressions({ client, changes, types }, { version, unhealthy, namespace, isPartial })
}

/** Continues the tracking of another process. */
export async function resumeRegressions(
  client: Client,
  changes: readonly Change[],
  baseline: RegressionBaseline,
): Promise<Regressions> {
  return createRegressions({ client, changes, types: await discover(client.api, { signal: client.signal }) }, baseline)
}

function createRegressions(scope: Omit<Context, 'version' | 'ignored'>, baseline: RegressionBaseline): Regressions {
  const { client } = scope
  const { version, unhealthy, namespace, isPartial } = baseline
  const context = { ...scope, version, ignored: new Set(unhealthy) }
  const find = async (): Promise<Reference[]> => {
    const found: Reference[] = []
    for (const finding of findingsOf(await readFleetReport(client))) {
      if (namespace !== undefined && finding.object.namespace !== namespace) continue
      const reference = resolve(context, finding.object)
      if (reference && found.length < MAX_REGRESSIONS && (await isRegression(context, finding))) found.push(reference)
    }
    return found
  }
  return { find, isPartial, baseline }
}

/** Any list has the store's revision, so this tries the kinds until one is allowed. */
async function readVersion({ api, signal }: Client): Promise<string | undefined> {
  const selection = { namespace: api.namespace, fieldSelector: fieldEquals('metadata.name', '-'), signal }
  for (const type of [SERVICES, ...WORKLOAD_TYPES, PODS, UNITS]) {
    const list = await listObjects(api, type, selection).catch(ignoreApiError(403, 404))
    if (list) return list.resourceVersion
  }
  return undefined
}

function resolve({ types }: Context, { kind, group = '', namespace, name }: ObjectRef): Reference | undefined {
  const type = types.find((each) => each.kind === kind && each.group === group)
  return type && { type, namespace, name }
}

/** The dependencies between programs are unknown, so a failure counts unless it has a cause of its own. */
async function isRegression(context: Context, { object, cause }: Finding): Promise<boolean> {
  const { changes, ignored } = context
  if (ignored.has(formatRef(object))) return false
  const isApplied = (ref: ObjectRef): boolean => changes.some((change) => keyOf(change) === formatRef(ref))
  if (isApplied(object)) return true
  if (await isChangedByOthers(context, object, cause)) return false
  const inputs = cause?.inputs ?? []
  if (inputs.some(isApplied)) return true
  const isMachineFailure = isInfrastructure(cause?.object ?? object) || cause?.reason === 'MachineNotReady'
  if (isMachineFailure) return changes.some(({ type }) => isInfrastructure(type))
  if (!isInReach(object, changes)) return false
  for (const input of inputs) if (await isChangedByOthers(context, input, cause)) return false
  return true
}

/** Other namespaces affect a Service only through its workload, and an Ingress also by claiming its hosts. */
function isInReach({ kind, namespace }: ObjectRef, changes: readonly Change[]): boolean {
  if (kind !== 'Service' && kind !== 'Ingress') return !['CronJob', 'DNSName', 'NotificationReceiver'].includes(kind)
  return changes.some((change) => {
    const scope = change.type.kind === 'Namespace' ? change.name : change.namespace
    return (scope ?? namespace) === namespace || (kind === 'Ingress' && change.type.kind === kind)
  })
}

/** Whether the object was created, edited or deleted since the apply began, other than by an operator that it drives. */
async function isChangedByOthers(context: Context, ref: ObjectRef, cause: Cause | undefined): Promise<boolean> {
  const { client, changes, version, ignored } = context
  const reference = resolve(context, ref)
  if (ignored.has(formatRef(ref))) return true
  if (reference === undefined || version === undefined) return false
  const [then, now] = await Promise.all([readAt(client, reference, version), readAt(client, reference)])
  if (then === undefined || now === undefined) return false
  const [[earlier], [current]] = [then, now]
  const isCustom = ({ type }: Change): boolean => isCustomGroup(type.group)
  if (current?.metadata.ownerReferences?.length && changes.some(isCustom)) return false
  if (earlier === current) return false
  if (earlier && current && !current.metadata.deletionTimestamp) {
    if (hasSameContent(earlier, current)) return false
    // Autoscalers react to failures, so more replicas explain only a wait or a lack of room.
    const { replicas } = specOf(earlier)
    if (replicas && hasSameContent(earlier, { ...current, spec: { ...specOf(current), replicas } }))
      return cause === undefined || CAPACITY_REASONS.has(cause.reason)
  }
  ignored.add(formatRef(ref))
  return true
}

/** A list of at most one object. Undefined if it is forbidden, or if the version is compacted. */
async function readAt(
  { api, signal }: Client,
  { type, namespace, name }: Reference,
  version?: string,
): Promise<readonly ApiObject[] | undefined> {
  const query = version ? { resourceVersion: version, resourceVersionMatch: 'Exact' } : {}
  const selection = { namespace, fieldSelector: fieldEquals('metadata.name', name), query, signal }
  const list = await listObjects(api, type, selection).catch(ignoreApiError(403, 404, 410))
  return list?.items
}
