/** `flotilla top`: current CPU and memory usage. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { NodeMetrics, PodMetrics, UnitMetrics } from '../../../crds/machine/resource-metrics.ts'
import { listObjects, type Selection } from '../client/objects.ts'
import { MACHINES, type ResourceType } from '../client/resources.ts'
import type { Session } from '../client/session.ts'
import { runLiveView } from '../terminal/live-view.ts'
import { type Row, tablePrinter } from '../terminal/table.ts'

interface TopOptions {
  readonly sortBy: string
  readonly selector?: string
  readonly namespace?: string
  readonly allNamespaces?: boolean
  readonly once?: boolean
  readonly output?: string
}

/** Fields that the machine does not report are absent. */
interface UsageRow {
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
}

interface Subject {
  readonly columns: readonly string[]
  read(session: Session, selection: Selection): Promise<readonly UsageRow[]>
  cells(used: UsageRow): readonly unknown[]
}

export async function top(session: Session, word: string, options: TopOptions): Promise<number> {
  const subject = subjectOf(word)
  const compare = ORDERS.get(options.sortBy)
  if (compare === undefined) throw new Error(`unknown --sort-by value "${options.sortBy}"; use cpu, memory or name`)
  if (options.output !== undefined && options.output !== 'json')
    throw new Error(`unknown output format "${options.output}"; use json`)
  const { out, api } = session
  const namespace = options.allNamespaces ? undefined : (options.namespace ?? api.namespace)
  const renderFrame = async (signal: AbortSignal) =>
    (await subject.read(session, { labelSelector: options.selector, namespace, signal })).toSorted(compare)
  if (options.output === 'json') await out.write(`${JSON.stringify(await renderFrame(session.signal), null, 2)}\n`)
  else if (out.isTerminal && !options.once)
    await runLiveView(session, async (signal) => table(session, subject, await renderFrame(signal)))
  else {
    const used = await renderFrame(session.signal)
    if (used.length > 0) await out.write(table(session, subject, used))
    else out.note('No resources found')
  }
  return 0
}

function table({ out }: Session, { columns, cells }: Subject, used: readonly UsageRow[]): string {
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

function metricsType(kind: string, plural: string, namespaced = false): ResourceType {
  const names = { kind, plural, singular: plural, shortNames: [], categories: [] }
  return { group: 'metrics.k8s.io', version: 'v1beta1', versions: ['v1beta1'], ...names, namespaced }
}

const NODE_METRICS = metricsType('NodeMetrics', 'nodes')
const POD_METRICS = metricsType('PodMetrics', 'pods', true)
const UNIT_METRICS = metricsType('UnitMetrics', 'units')

const SUBJECTS: Readonly<Record<string, Subject>> = {
  machines: {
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

/** `machine` and `nodes` mean machines, too. */
function subjectOf(word: string): Subject {
  const plural = word.replace(/s?$/, 's').replace(/^nodes$/, 'machines')
  const subject = Object.hasOwn(SUBJECTS, plural) ? SUBJECTS[plural] : undefined
  if (subject === undefined) throw new Error(`cannot show usage of "${word}"; use machines, units or pods`)
  return subject
}

async function readMachines({ api }: Session, { labelSelector, signal }: Selection): Promise<readonly UsageRow[]> {
  const selection = { labelSelector, ...(signal && { signal }) }
  const [machines, metrics] = await Promise.all([
    listObjects(api, MACHINES, selection),
    listObjects(api, NODE_METRICS, selection),
  ])
  const loads = new Map(metrics.items.map((each) => [each.metadata.name, usageOf(each as unknown as NodeMetrics)]))
  return machines.items.map((machine) => {
    const { metadata, status } = machine as unknown as Machine
    const { cpu, memoryBytes } = loads.get(metadata.name) ?? {}
    const share = (used: number | undefined, of: unknown) =>
      used === undefined ? undefined : Math.round((100 * used) / quantityNumber(of))
    return {
      name: metadata.name,
      ...given({ cpu, memoryBytes }),
      ...given({
        cpuPercent: share(cpu, status?.capacity?.cpu),
        memoryPercent: share(memoryBytes, status?.capacity?.memory),
      }),
    }
  })
}

async function readUnits({ api }: Session, { namespace: _, ...selection }: Selection): Promise<readonly UsageRow[]> {
  const { items } = await listObjects(api, UNIT_METRICS, selection)
  return (items as unknown as UnitMetrics[]).map(({ metadata, machineName, tasks, ...load }) => ({
    name: metadata.name,
    machine: machineName,
    ...usageOf(load),
    ...given({ tasks }),
  }))
}

async function readPods({ api }: Session, selection: Selection): Promise<readonly UsageRow[]> {
  const { items } = await listObjects(api, POD_METRICS, selection)
  return (items as unknown as (PodMetrics & ApiObject)[]).map(({ metadata, containers }) => {
    const loads = containers.map(usageOf)
    return {
      name: metadata.name,
      namespace: metadata.namespace ?? '',
      cpu: loads.reduce((sum, { cpu = 0 }) => sum + cpu, 0),
      memoryBytes: loads.reduce((sum, { memoryBytes = 0 }) => sum + memoryBytes, 0),
    }
  })
}

function usageOf({ usage: { cpu, memory } }: Pick<NodeMetrics, 'usage'>): Pick<UsageRow, 'cpu' | 'memoryBytes'> {
  return given({
    cpu: cpu === undefined ? undefined : quantityNumber(cpu),
    memoryBytes: memory === undefined ? undefined : quantityNumber(memory),
  })
}

function given<T extends object>(fields: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as never
}

const UNKNOWN = '<unknown>'

/** Formatted as in kubectl top. */
const cpuText = ({ cpu }: UsageRow): string => (cpu === undefined ? UNKNOWN : `${Math.ceil(cpu * 1_000)}m`)
const memoryText = ({ memoryBytes }: UsageRow): string =>
  memoryBytes === undefined ? UNKNOWN : `${Math.round(memoryBytes / 2 ** 20)}Mi`
const percent = (share: number | undefined): string => (share === undefined ? UNKNOWN : `${share}%`)
