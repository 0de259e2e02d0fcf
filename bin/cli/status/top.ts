/** `flotilla top`: current CPU and memory usage. */

import type { ApiObject } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import type { NodeMetrics, PodMetrics, UnitMetrics } from '../../../crds/machine/resource-metrics.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { isOfType, knownType, MACHINES, PODS, type ResourceType, UNITS } from '../../../lib/client/resources.ts'
import { listObjects, readObject, type Selection } from '../../../lib/domain/operations/client/objects.ts'
import { parseReference, type Reference } from '../../../lib/domain/operations/client/reference.ts'
import { holderOf } from '../../../lib/domain/operations/units/units.ts'
import { hasPods, listIntermediateOwners, readMembers } from '../../../lib/domain/operations/workloads/members.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import type { Session } from '../client/session.ts'
import { runLiveView } from '../terminal/live-view.ts'
import { type Row, tablePrinter } from '../terminal/table.ts'
import { expandAlias, needsHistory, type TopOptions, topHistory, unknownSubject } from './top-history.ts'

/** Fields that the machine does not report are absent. */
interface UsageRow {
  /** `Pod` or `Unit`, where both can appear. */
  readonly kind?: string
  readonly name: string
  readonly namespace?: string
  readonly machine?: string
  /** In cores. */
  readonly cpu?: number
  readonly memoryBytes?: number
  /** Percent of the machine's capacity. */
  readonly cpuPercent?: number
  readonly memoryPercent?: number
  readonly tasks?: number
  /** For a workload: the number of pods that report their usage. */
  readonly pods?: number
}

interface UsageTable {
  /** Set if it lists only machines or units. */
  readonly isClusterScoped?: boolean
  readonly columns: readonly string[]
  read(session: Session, selection: Selection): Promise<readonly UsageRow[]>
  cells(used: UsageRow): readonly unknown[]
}

export async function top(session: Session, words: readonly string[], options: TopOptions): Promise<number> {
  try {
    return await showUsage(session, words, options)
  } catch (error) {
    if (words.length > 0 || !isApiError(error, 403)) throw error
    const advice =
      'top shows machines by default; for your workloads, use "flotilla top deployments" or "flotilla top pods"'
    throw new Error(`Forbidden: ${error.message}\n${advice}`)
  }
}

async function showUsage(session: Session, words: readonly string[], options: TopOptions): Promise<number> {
  const compare = ORDERS.get(options.sortBy)
  if (compare === undefined) throw new Error(`unknown --sort-by value "${options.sortBy}"; use cpu, memory or name`)
  if (options.output !== undefined && options.output !== 'json')
    throw new Error(`unknown output format "${options.output}"; use json`)
  if (needsHistory(words, options)) return topHistory(session, words, options)
  const subject = parseSubject(words, options, options.namespace ?? session.api.namespace)
  const { out, api } = session
  const namespace = options.allNamespaces ? undefined : (options.namespace ?? api.namespace)
  const renderFrame = async (signal: AbortSignal) =>
    (await subject.read(session, { labelSelector: options.selector, namespace, signal })).toSorted(compare)
  const warning = describeIgnoredNamespace(subject, options)
  if (warning) out.note(warning)
  // The live view hides standard error.
  const heading = warning ? `${warning}\n` : ''
  if (options.output === 'json') await out.json(await renderFrame(session.signal))
  else if (out.isTerminal && !options.once)
    await runLiveView(session, async (signal) => heading + table(session, subject, await renderFrame(signal)))
  else {
    const used = await renderFrame(session.signal)
    if (used.length > 0) await out.write(table(session, subject, used))
    else out.note('No resources found')
  }
  return 0
}

/** A warning and not an error, because release 0.3.0 accepted these options for machines and units. */
function describeIgnoredNamespace({ isClusterScoped }: UsageTable, options: TopOptions): string | undefined {
  const flag = options.allNamespaces ? '-A' : options.namespace && `-n ${options.namespace}`
  if (!isClusterScoped || !flag) return undefined
  return `warning: machines and units have no namespace; for pods, run "flotilla top pods ${flag}"`
}

function table({ out }: Session, { columns, cells }: UsageTable, used: readonly UsageRow[]): string {
  const rows = used.map((each): Row => ({ cells: cells(each) }))
  return tablePrinter(
    columns.map((name) => ({ name })),
    { paint: out.paint },
  ).print(rows)
}

type Compare = (one: UsageRow, other: UsageRow) => number

const byName: Compare = (one, other) =>
  `${one.namespace}/${one.name}`.localeCompare(`${other.namespace}/${other.name}`, 'en', { numeric: true })

/** The busiest first. */
const ORDERS: ReadonlyMap<string, Compare> = new Map([
  ['cpu', (one, other) => (other.cpu ?? -1) - (one.cpu ?? -1) || byName(one, other)],
  ['memory', (one, other) => (other.memoryBytes ?? -1) - (one.memoryBytes ?? -1) || byName(one, other)],
  ['name', byName],
])

function metricsType<T extends ApiObject>(kind: string, plural: string, namespaced = false): ResourceType<T> {
  const names = { kind, plural, singular: plural, shortNames: [], categories: [] }
  return { group: 'metrics.k8s.io', version: 'v1beta1', versions: ['v1beta1'], ...names, namespaced }
}

const NODE_METRICS = metricsType<NodeMetrics>('NodeMetrics', 'nodes')
const POD_METRICS = metricsType<PodMetrics>('PodMetrics', 'pods', true)
const UNIT_METRICS = metricsType<UnitMetrics>('UnitMetrics', 'units')

const SUBJECTS: Readonly<Record<string, UsageTable>> = {
  machines: {
    isClusterScoped: true,
    columns: ['Name', 'CPU', 'CPU%', 'Memory', 'Memory%'],
    read: readMachines,
    cells: (used) => [
      used.name,
      cpuText(used),
      percent(used.cpuPercent),
      memoryText(used),
      percent(used.memoryPercent),
    ],
  },
  units: {
    isClusterScoped: true,
    columns: ['Name', 'Machine', 'CPU', 'Memory', 'Tasks'],
    read: readUnits,
    cells: (used) => [used.name, used.machine, cpuText(used), memoryText(used), used.tasks ?? UNKNOWN],
  },
  pods: {
    columns: ['Namespace', 'Name', 'CPU', 'Memory'],
    read: readPods,
    cells: (used) => [used.namespace, used.name, cpuText(used), memoryText(used)],
  },
}

/** Accepts `KIND`, `KIND NAME…` and references. */
function parseSubject(
  [first = 'machines', ...rest]: readonly string[],
  options: TopOptions,
  namespace: string,
): UsageTable {
  const type = knownType(expandAlias(first))
  if (type && rest.length === 0) {
    const subject = hasPods(type) ? workloadTotals(type) : SUBJECTS[type.plural]
    if (subject === undefined) throw unknownSubject(first)
    return subject
  }
  if (options.selector !== undefined || options.allNamespaces)
    throw new Error('-l and -A apply to a kind, such as "pods", and cannot be combined with names')
  const words = type ? rest.map((name) => `${first}/${name}`) : [first, ...rest]
  const references = words.map((word) => {
    const reference = parseReference(expandAlias(word), namespace)
    if (reference === undefined) throw unknownSubject(word)
    return reference
  })
  const machines = references.filter((reference) => reference.type === MACHINES)
  const isClusterScoped = references.every((reference) => reference.namespace === undefined)
  if (machines.length === 0) return { ...memberUsage(references, words), isClusterScoped }
  if (machines.length < references.length) throw new Error('machines cannot be combined with other kinds')
  return namedMachines(machines.map(({ name }) => name))
}

function namedMachines(names: readonly string[]): UsageTable {
  const read: UsageTable['read'] = async (session, selection) => {
    await Promise.all(names.map((name) => readObject(session.api, MACHINES, name, selection)))
    return (await readMachines(session, selection)).filter(({ name }) => names.includes(name))
  }
  return { ...(SUBJECTS.machines as UsageTable), read }
}

/** One row for each workload of a kind, with the sum of its pods. */
function workloadTotals(type: ResourceType): UsageTable {
  const read: UsageTable['read'] = async (session, selection) => {
    const { api } = session
    const { namespace, signal = session.signal } = selection
    const [workloads, pods, owners, usage] = await Promise.all([
      listObjects(api, type, selection),
      listObjects(api, PODS, { namespace, signal }),
      listIntermediateOwners({ api, signal }, type.kind, namespace),
      readPods(session, { namespace, signal }).then(indexByName),
    ])
    const totals = new Map(workloads.items.map(({ metadata }) => [metadata.uid, { cpu: 0, memoryBytes: 0, pods: 0 }]))
    for (const { metadata } of pods.items) {
      const owner = controllerOf(metadata)?.uid
      const [total, used] = [totals.get(owners.get(owner) ?? owner), usage.get(nameKey(metadata))]
      if (total === undefined || used === undefined) continue
      total.cpu += used.cpu ?? 0
      total.memoryBytes += used.memoryBytes ?? 0
      total.pods++
    }
    return workloads.items.map(({ metadata: { name, namespace = '', uid } }) => ({
      name,
      namespace,
      ...totals.get(uid),
    }))
  }
  return {
    columns: ['Namespace', 'Name', 'Pods', 'CPU', 'Memory'],
    read,
    cells: (used) => [used.namespace, used.name, used.pods, cpuText(used), memoryText(used)],
  }
}

/** One row for each pod and unit of the given objects, except for pods that have finished. */
function memberUsage(references: readonly Reference[], words: readonly string[]): UsageTable {
  const read: UsageTable['read'] = async (session, { signal = session.signal }) => {
    const lists = references.map((reference, at) =>
      readMembers({ api: session.api, signal }, reference).catch((error: unknown) => {
        const word = words[at] ?? ''
        // A bare word that names no unit was probably meant as a kind.
        throw isApiError(error, 404) && !/[./]/.test(word) ? unknownSubject(word) : error
      }),
    )
    const all = (await Promise.all(lists)).flat().filter((member) => !(isOfType(member, PODS) && isTerminal(member)))
    const members = new Map(all.map((member) => [nameKey(member.metadata), member]))
    const namespaces = [...new Set(all.map(({ metadata }) => metadata.namespace))]
    const rows = namespaces.map((namespace) => (namespace ? readPods : readUnits)(session, { namespace, signal }))
    const usage = indexByName((await Promise.all(rows)).flat())
    return [...members].map(([key, member]) => {
      const { name, namespace } = member.metadata
      const machine = findMachineName(member)
      return { kind: member.kind, name, ...definedFields({ namespace, machine }), ...usage.get(key) }
    })
  }
  return {
    columns: ['Name', 'Machine', 'CPU', 'Memory'],
    read,
    cells: (used) => [
      used.namespace ? `pod/${nameKey(used)}` : `unit/${used.name}`,
      used.machine ?? '<none>',
      cpuText(used),
      memoryText(used),
    ],
  }
}

function findMachineName(member: ApiObject): string | undefined {
  if (isOfType(member, PODS)) return member.spec.nodeName
  return isOfType(member, UNITS) ? holderOf(member) : undefined
}

function nameKey({ namespace = '', name }: { readonly namespace?: string | undefined; readonly name: string }): string {
  return `${namespace}/${name}`
}

function indexByName(rows: readonly UsageRow[]): ReadonlyMap<string, UsageRow> {
  return new Map(rows.map((row) => [nameKey(row), row]))
}

async function readMachines({ api }: Session, { labelSelector, signal }: Selection): Promise<readonly UsageRow[]> {
  const selection = { labelSelector, ...(signal && { signal }) }
  const [machines, metrics] = await Promise.all([
    listObjects(api, MACHINES, selection),
    listObjects(api, NODE_METRICS, selection),
  ])
  const loads = new Map(metrics.items.map((each) => [each.metadata.name, parseUsage(each)]))
  return machines.items.map(({ metadata, status }) => {
    const { cpu, memoryBytes } = loads.get(metadata.name) ?? {}
    const share = (used: number | undefined, of: unknown) =>
      used === undefined ? undefined : Math.round((100 * used) / quantityNumber(of))
    return {
      name: metadata.name,
      ...definedFields({ cpu, memoryBytes }),
      ...definedFields({
        cpuPercent: share(cpu, status?.capacity?.cpu),
        memoryPercent: share(memoryBytes, status?.capacity?.memory),
      }),
    }
  })
}

async function readUnits({ api }: Session, { namespace: _, ...selection }: Selection): Promise<readonly UsageRow[]> {
  const { items } = await listObjects(api, UNIT_METRICS, selection)
  return items.map(({ metadata, machineName, tasks, ...load }) => ({
    name: metadata.name,
    machine: machineName,
    ...parseUsage(load),
    ...definedFields({ tasks }),
  }))
}

async function readPods({ api }: Session, selection: Selection): Promise<readonly UsageRow[]> {
  const { items } = await listObjects(api, POD_METRICS, selection)
  return items.map(({ metadata, containers }) => {
    const loads = containers.map(parseUsage)
    return {
      name: metadata.name,
      namespace: metadata.namespace ?? '',
      cpu: loads.reduce((sum, { cpu = 0 }) => sum + cpu, 0),
      memoryBytes: loads.reduce((sum, { memoryBytes = 0 }) => sum + memoryBytes, 0),
    }
  })
}

function parseUsage({ usage: { cpu, memory } }: Pick<NodeMetrics, 'usage'>): Pick<UsageRow, 'cpu' | 'memoryBytes'> {
  return definedFields({
    cpu: cpu === undefined ? undefined : quantityNumber(cpu),
    memoryBytes: memory === undefined ? undefined : quantityNumber(memory),
  })
}

function definedFields<T extends object>(fields: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as never
}

const UNKNOWN = '<unknown>'

/** Formatted as in kubectl top. */
const cpuText = ({ cpu }: UsageRow): string => (cpu === undefined ? UNKNOWN : `${Math.ceil(cpu * 1_000)}m`)
const memoryText = ({ memoryBytes }: UsageRow): string =>
  memoryBytes === undefined ? UNKNOWN : `${Math.round(memoryBytes / 2 ** 20)}Mi`
const percent = (share: number | undefined): string => (share === undefined ? UNKNOWN : `${share}%`)
