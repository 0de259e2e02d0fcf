/**
 * Current resource usage of machines, pods and units, in the format of Kubernetes' metrics-server. Metrics are not
 * stored; every read queries the agents. UnitMetrics is a Flotilla extension.
 */
import * as z from 'zod'
import type { ApiObject, Column, Kind, ObjectOf, Subresource } from '../kind/kind.ts'
import { Quantity } from '../kind/metadata.ts'
import { canonicalQuantity, quantityNumber } from '../kind/quantity.ts'
import { recordAt, recordsAt } from '../kind/record.ts'
import { Node } from '../kubernetes/node.ts'
import { Pod } from '../kubernetes/pod/index.ts'
import { defineBuiltIn } from '../kubernetes/shared/built-in.ts'
import { Unit } from '../unit/unit.ts'

const Usage = z
  .record(z.string(), Quantity)
  .describe('CPU usage averaged over the window, and memory usage excluding inactive file cache.')

const FIELDS = {
  timestamp: z.string().describe('Time of the measurement.'),
  window: z.string().describe('Length of the measurement interval that ends at timestamp.'),
}

const GROUP = { group: 'metrics.k8s.io', version: 'v1beta1' } as const

/** Usage over the last 15 minutes. A subresource, because it is a time series rather than an object. */
export const HISTORY_SUBRESOURCE = {
  ...GROUP,
  name: 'history',
  kind: 'LoadHistory',
  verbs: ['get'],
} as const satisfies Subresource

const COMMON = { ...GROUP, verbs: ['get', 'list'], subresources: [HISTORY_SUBRESOURCE] } as const

const cpu = usageColumn('cpu', 'CPU usage in nanocores or millicores.')
const memory = usageColumn('memory', 'Memory usage.')
const WINDOW: Column = {
  name: 'Window',
  type: 'string',
  jsonPath: '.window',
  description: 'Length of the measurement interval.',
}

export const NodeMetrics = defineBuiltIn({
  ...COMMON,
  kind: 'NodeMetrics',
  plural: 'nodes',
  scope: 'Cluster',
  description: 'Current resource usage of a machine.',
  metricsFor: Node as unknown as Kind,
  fields: () => ({
    ...FIELDS,
    usage: Usage,
    capacity: z.record(z.string(), Quantity).describe('Total resources of the machine.'),
    requests: z.record(z.string(), Quantity).describe('Resources requested by the units and pods on the machine.'),
  }),
  columns: [cpu, memory, WINDOW],
})
export type NodeMetrics = ObjectOf<typeof NodeMetrics>

export const PodMetrics = defineBuiltIn({
  ...COMMON,
  kind: 'PodMetrics',
  plural: 'pods',
  scope: 'Namespaced',
  description: 'Current resource usage of the containers of a pod.',
  metricsFor: Pod as unknown as Kind,
  fields: () => ({ ...FIELDS, containers: z.array(z.strictObject({ name: z.string(), usage: Usage })) }),
  columns: [cpu, memory, WINDOW],
})
export type PodMetrics = ObjectOf<typeof PodMetrics>

export const UnitMetrics = defineBuiltIn({
  ...COMMON,
  kind: 'UnitMetrics',
  plural: 'units',
  scope: 'Cluster',
  description: 'Current resource usage of the processes of a unit.',
  metricsFor: Unit as unknown as Kind,
  fields: () => ({
    ...FIELDS,
    machineName: z.string().describe('Machine that runs the unit.'),
    usage: Usage,
    tasks: z.int().optional().describe('Number of processes and threads.'),
  }),
  columns: [
    { name: 'Machine', type: 'string', jsonPath: '.machineName', description: 'Machine that runs the unit.' },
    ...[cpu, memory],
    { name: 'Tasks', type: 'integer', jsonPath: '.tasks', description: 'Number of processes and threads.' },
    WINDOW,
  ],
})
export type UnitMetrics = ObjectOf<typeof UnitMetrics>

export const METRICS_KINDS: readonly Kind[] = [NodeMetrics, PodMetrics, UnitMetrics]

/** For a pod, the cell is the sum over its containers. */
function usageColumn(name: 'cpu' | 'memory', description: string): Column {
  const cell = (object: ApiObject): string => {
    const parts = object.containers === undefined ? [object] : recordsAt(object, 'containers')
    const amounts = parts.map((part) => recordAt(part, 'usage')?.[name]).filter((amount) => amount !== undefined)
    if (amounts.length === 1) return String(amounts[0])
    return formatUsage(
      name,
      amounts.reduce<number>((sum, amount) => sum + quantityNumber(amount), 0),
    )
  }
  return { name, type: 'string', jsonPath: `.usage.${name}`, description, cell }
}

/** Formats cores or bytes as a quantity, as metrics-server does. */
export function formatUsage(of: 'cpu' | 'memory', amount: number): string {
  return String(canonicalQuantity(of === 'cpu' ? `${Math.round(amount * 1e9)}n` : `${Math.round(amount / 1024)}Ki`))
}
