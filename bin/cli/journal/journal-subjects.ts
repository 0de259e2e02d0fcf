/** Resolves the arguments of `flotilla journal` to logs, and watches the units and pods behind them. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { apiVersionOf, INGRESSES, isOfType, MACHINES, objectPath, PODS, UNITS } from '../../../lib/client/resources.ts'
import type { LogQuery } from '../../../lib/domain/logs/api.ts'
import { callRoute, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { formatReference, type Reference, resolveReference } from '../../../lib/domain/operations/client/reference.ts'
import { retryTransient } from '../../../lib/domain/operations/client/retry.ts'
import { followChanges } from '../../../lib/domain/operations/client/watch.ts'
import { holderOf } from '../../../lib/domain/operations/units/units.ts'
import {
  type Client,
  hasPods,
  isSameType,
  listMembers,
  type Members,
  selectMembers,
  selectUnitsByLabel,
} from '../../../lib/domain/operations/workloads/members.ts'
import type { Source } from './log-types.ts'
import { containersOf } from './pod-log.ts'

export interface Subjects {
  readonly machines: readonly string[]
  /** One access log for each Ingress and machine. */
  readonly ingresses: readonly Source[]
  readonly selections: readonly Members[]
  /** Limits pods to the container of this name. */
  readonly container: string | undefined
}

export interface ResolvedSubjects extends Subjects {
  /** The searches for the current and deleted pods of the arguments. */
  readonly queries: readonly LogQuery[]
  /** The errors for pods and workloads that do not exist. They may have left logs. */
  readonly notFound: ReadonlyMap<LogQuery, unknown>
}

interface SubjectOptions {
  /** Selects units only. */
  readonly selector?: string
  readonly container?: string
}

/** Rejects if an argument is invalid or names a missing object that cannot have left logs. */
export async function resolveLogSubjects(
  client: Client,
  words: readonly string[],
  { selector, container }: SubjectOptions,
): Promise<ResolvedSubjects> {
  if (words.length === 0 && selector === undefined)
    throw new Error('specify a unit, KIND/NAME or -l, for example: flotilla journal web deployment/shop -f')
  const references = await Promise.all(words.map((word) => resolveReference(client, word)))
  const machines = references.filter(({ type }) => isSameType(type, MACHINES) || type.kind === 'Node')
  const ingresses = references.filter(({ type }) => isSameType(type, INGRESSES))
  const others = references.filter((reference) => !machines.includes(reference) && !ingresses.includes(reference))
  const { selections, queries, notFound } = await resolveOwners(client, others, container)
  if (selector !== undefined) selections.push(selectUnitsByLabel(selector))
  if (container !== undefined && queries.length === 0)
    throw new Error('--container requires a pod or a workload, such as deployment/shop')
  const accessLogs = (await Promise.all(ingresses.map((ingress) => listAccessLogs(client, ingress)))).flat()
  const machineNames = [...new Set(machines.map(({ name }) => name))]
  return { machines: machineNames, ingresses: accessLogs, selections, container, queries, notFound }
}

async function resolveOwners(client: Client, references: readonly Reference[], container: string | undefined) {
  const queries: LogQuery[] = []
  const notFound = new Map<LogQuery, unknown>()
  const resolve = async (reference: Reference): Promise<Members[]> => {
    const { type, namespace = '', name } = reference
    if (hasPods(type) || isSameType(type, PODS)) {
      const query: LogQuery = { namespace, kind: type.kind, name, container }
      queries.push(query)
      return selectMembers(client, reference).catch((error: unknown) => {
        if (!isApiError(error, 404)) throw error
        notFound.set(query, error)
        return []
      })
    }
    const members = await selectMembers(client, reference)
    const pods = members.find((selection) => selection.type === PODS)?.query
    if (pods) queries.push({ namespace: pods.namespace ?? '', labelSelector: pods.labelSelector, container })
    return members
  }
  const selections = (await Promise.all(references.map(resolve))).flat()
  return { selections, queries, notFound }
}

function accessLogsRoute(name: string, namespace: string): Route<{ readonly machines: readonly string[] }> {
  return { method: 'GET', path: `${objectPath(INGRESSES, name, namespace)}/log` }
}

async function listAccessLogs({ api, signal }: Client, reference: Reference): Promise<Source[]> {
  const { name, namespace = '' } = reference
  const { machines } = await callRoute(api, accessLogsRoute(name, namespace), { signal })
  if (machines.length === 0) throw new Error(`no machine serves Ingresses: flotilla why ${formatReference(reference)}`)
  return machines.map((machine) => ({ ingress: { namespace, name }, machine, cursor: undefined, notBeforeUs: 0 }))
}

/** A unit's name, or `pod/NAMESPACE/NAME`. */
export function memberName({ kind, metadata: { namespace, name } }: ApiObject): string {
  return kind === PODS.kind ? formatReference({ type: PODS, namespace, name }) : name
}

/** The logs of a unit or pod, from their beginning. Empty if it has not run anywhere. */
export function sourcesOf(member: ApiObject, { container }: Subjects): Source[] {
  const start = { cursor: undefined, notBeforeUs: 0 }
  if (isOfType(member, UNITS)) {
    const machine = holderOf(member)
    return machine ? [{ unit: member.metadata.name, machine, ...start }] : []
  }
  if (!isOfType(member, PODS)) return []
  return containersOf(member)
    .filter(({ name }) => container === undefined || name === container)
    .map((each) => ({ container: each, machine: member.spec.nodeName ?? '', ...start }))
}

/** A selection's members at the resource version at which its watch starts. */
export type Listing = Awaited<ReturnType<typeof listMembers>>

/** Sorted by name, without duplicates. */
export function uniqueMembers(listings: readonly Listing[]): ApiObject[] {
  const found = new Map(listings.flatMap(({ items }) => items.map((item) => [memberName(item), item] as const)))
  return [...found].toSorted(([a], [b]) => a.localeCompare(b, 'en', { numeric: true })).map(([, item]) => item)
}

interface MemberListener {
  readonly onUpdate: (member: ApiObject) => void
  readonly onDelete: (name: string) => void
}

/** Reports changes to a selection until aborted. Rejects on a permanent error. */
export async function watchMembers(
  client: Client,
  selection: Members,
  { items, resourceVersion }: Listing,
  { onUpdate, onDelete }: MemberListener,
): Promise<void> {
  const { api, signal } = client
  const { type, query, matches } = selection
  const known = new Set(items.map(memberName))
  const note = (member: ApiObject): void => {
    known.add(memberName(member))
    onUpdate(member)
  }
  const forget = (name: string): void => {
    if (known.delete(name)) onDelete(name)
  }
  const relist = async (): Promise<string> => {
    const list = await retryTransient(signal, () => listMembers(client, selection))
    const names = new Set(list.items.map(memberName))
    for (const name of known) if (!names.has(name)) forget(name)
    for (const member of list.items) note(member)
    return list.resourceVersion
  }
  const options = { ...query, accept: 'application/json', resourceVersion, relist, onConnection: () => {}, signal }
  for await (const change of followChanges(api, type, options)) {
    const member = { ...change.object, apiVersion: apiVersionOf(type), kind: type.kind } as ApiObject
    if (change.type === 'DELETED') forget(memberName(member))
    else if (await retryTransient(signal, async () => matches(member))) note(member)
  }
}
