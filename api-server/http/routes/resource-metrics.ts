/**
 * `metrics.k8s.io`: the current resource usage of machines, pods and units. Agents are queried in parallel on each
 * read, and those that time out are omitted.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type ApiObject, type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { formatUsage, NodeMetrics, PodMetrics, UnitMetrics } from '../../../crds/machine/resource-metrics.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { type LoadSeries, STATS_HISTORY } from '../../../lib/domain/agent-api/stats-history.ts'
import {
  type NodeStats,
  type PodStats,
  STATS_SUMMARY,
  type Stats,
  type StatsSummary,
  type UnitStats,
} from '../../../lib/domain/agent-api/stats-summary.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { ReverseTunnels } from '../../backends/reverse-tunnels.ts'
import { type Entry, objectOf, type RenderedObject } from '../../registry/entry.ts'
import { StatusError, unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { selectablePaths } from '../../registry/selectors.ts'
import type { UsageHistory } from '../../usage/history.ts'
import type { AgentProxy } from '../subresources/agent-proxy.ts'
import { type Amounts, sumRequestsByMachine } from './machine-requests.ts'

export interface ResourceMetrics {
  /** Returns the usage of `sources` as objects of `kind`, omitting those without data. */
  measure(kind: Kind, sources: readonly Entry[]): Promise<readonly RenderedObject[]>
  /** Returns the usage history of `source`. Rejects if it is unscheduled, or neither agent nor server has it. */
  history(kind: Kind, source: Entry, since: string | undefined): Promise<LoadSeries>
}

export function createResourceMetrics(
  registry: Pick<Registry, 'feed' | 'find'>,
  proxy: Pick<AgentProxy, 'getJson'>,
  reverseTunnels: Pick<ReverseTunnels, 'has' | 'direct'>,
  usageHistory: Pick<UsageHistory, 'lastLoad'>,
): ResourceMetrics {
  const getSummary = cacheSummaries((machine) => proxy.getJson(machine, STATS_SUMMARY, scaledTimeout(TIMEOUT_MS)))
  /** Uses the Machine's conditions to avoid waiting for an agent that is known to be down. */
  const answers = (machine: string): boolean => {
    const entry = registry.find({ kind: Machine, namespace: undefined, name: machine })
    const found = entry && (objectOf(entry) as unknown as Machine)
    const { agent, conditions } = found?.status ?? {}
    const isReady = isMachineReady(found)
    // The condition may describe another server.
    const isConnected = reverseTunnels.has(machine) || reverseTunnels.direct.has(machine)
    return agent !== undefined && isReady && (isConnected || findCondition(conditions, 'Reachable')?.status !== 'False')
  }
  return {
    history: async (kind, source, since) => {
      const { subjectOf, machineOf, collectedKind } = measurementOf(kind)
      const machine = machineOf(source)
      if (machine === '') throw notMeasured(`${qualifiedResource(kind)} "${source.name}" is not assigned to a machine`)
      const readCollected = async (failure: string): Promise<LoadSeries> => {
        const subject = collectedKind && { kind: collectedKind, name: source.name }
        const collected = subject && (await usageHistory.lastLoad(machine, subject, since))
        if (collected === undefined) throw unavailable(failure)
        return collected
      }
      if (!answers(machine))
        return readCollected(`machine "${machine}" is not ready or not reachable; check its conditions`)
      const query = new URLSearchParams({ ...subjectOf(objectOf(source)), ...(since && { since }) })
      const response = proxy
        .getJson(machine, `${STATS_HISTORY}?${query}`, scaledTimeout(TIMEOUT_MS))
        .catch((error: Error) => readCollected(`failed to get metrics from machine "${machine}": ${error.message}`))
      return (await response) as LoadSeries
    },
    measure: async (kind, sources) => {
      const { usageOf, machineOf } = measurementOf(kind)
      const machines = [...new Set(sources.map(machineOf))].filter(answers)
      const responses = new Map(
        await Promise.all(machines.map(async (name) => [name, await getSummary(name)] as const)),
      )
      const isNodeMetrics: boolean = kind.kind === NodeMetrics.kind
      const requestsByMachine = isNodeMetrics ? await sumRequestsByMachine(registry) : undefined
      const measured: RenderedObject[] = []
      for (const [index, entry] of sources.entries()) {
        if (index % BATCH_SIZE === BATCH_SIZE - 1) await nextTurn()
        const machine = responses.get(machineOf(entry))
        const source = machine && objectOf(entry)
        const usage = source && usageOf(source, machine)
        if (!usage) continue
        const capacityFields = requestsByMachine && capacityAndRequests(source, requestsByMachine.get(entry.name))
        const object = { ...headOf(kind, source, machine), ...usage, ...capacityFields }
        measured.push({ version: entry.version, bytes: Buffer.from(toJson(object)) })
      }
      return measured
    },
  }
}

/** A machine's capacity and total requests, which put its usage in context. */
function capacityAndRequests({ status }: ApiObject, { cpu, memory }: Amounts = { cpu: 0, memory: 0 }) {
  const { capacity = {} } = status as NonNullable<Machine['status']>
  return {
    capacity: { cpu: String(capacity.cpu ?? 0), memory: String(capacity.memory ?? 0) },
    requests: { cpu: formatUsage('cpu', cpu), memory: formatUsage('memory', memory) },
  }
}

function notMeasured(why: string): StatusError {
  return new StatusError(404, 'NotFound', `${why}, so it has no metrics`)
}

/** `machineOf` returns '' for an unscheduled source. */
function measurementOf(kind: Kind): Measurement & { readonly machineOf: (source: Entry) => string } {
  const measurement = MEASUREMENTS[kind.kind] as Measurement
  const place = selectablePaths(kind.metricsFor ?? kind).indexOf(measurement.machineField)
  return { ...measurement, machineOf: ({ fields }) => fields[place] ?? '' }
}

/** A machine's stats summary, indexed for lookup. */
interface MachineStats {
  readonly node: NodeStats
  readonly time: string
  readonly windowMs: number
  /** Keyed by UID. */
  readonly pods: ReadonlyMap<string, PodStats>
  readonly units: ReadonlyMap<string, UnitStats>
}

const TIMEOUT_MS = 2_000
/** Objects rendered before yielding to the event loop. */
const BATCH_SIZE = 500
/** Cache lifetime of a response. */
const SUMMARY_TTL_MS = 1_500
/** Cache lifetime of a failure. */
const FAILURE_TTL_MS = 10_000

/** Caches the agents' responses. The result resolves to undefined on failure and never rejects. */
function cacheSummaries(
  getSummary: (machine: string) => Promise<unknown>,
): (machine: string) => Promise<MachineStats | undefined> {
  const answers = new Map<string, Promise<MachineStats | undefined>>()
  const forgetAfter = (machine: string, ms: number) => void setTimeout(() => answers.delete(machine), ms).unref()
  const fetchStats = async (machine: string): Promise<MachineStats | undefined> => {
    try {
      const load = indexSummary((await getSummary(machine)) as StatsSummary)
      forgetAfter(machine, SUMMARY_TTL_MS)
      return load
    } catch {
      // The machine is omitted from the list; its conditions report the cause.
      forgetAfter(machine, FAILURE_TTL_MS)
      return undefined
    }
  }
  return (machine) => {
    const answer = answers.get(machine) ?? fetchStats(machine)
    answers.set(machine, answer)
    return answer
  }
}

function indexSummary({ node, pods, units, windowMs }: StatsSummary): MachineStats {
  return {
    node,
    windowMs,
    time: node.cpu?.time ?? new Date().toISOString(),
    pods: new Map(pods.map((pod) => [pod.podRef.uid, pod])),
    units: new Map(units.map((unit) => [unit.name, unit])),
  }
}

interface Measurement {
  /** The selectable field of the source that names its machine. */
  readonly machineField: string
  /** The source's kind in the servers' usage history, which has workloads instead of pods. */
  readonly collectedKind?: 'Machine' | 'Unit'
  /** Returns undefined if the machine has no stats for the source. */
  usageOf(source: ApiObject, machine: MachineStats): Readonly<Record<string, unknown>> | undefined
  /** The query parameters that select the source's history on the agent. */
  subjectOf(source: ApiObject): Readonly<Record<string, string>>
}

function unitNameOf({ metadata, spec }: ApiObject): string {
  return (spec as Unit['spec']).unitName ?? metadata.name
}

const MEASUREMENTS: Readonly<Record<string, Measurement>> = {
  [NodeMetrics.kind]: {
    machineField: 'metadata.name',
    collectedKind: 'Machine',
    usageOf: (_, { node }) => ({ usage: amounts(node) }),
    subjectOf: () => ({}),
  },
  [PodMetrics.kind]: {
    machineField: 'spec.nodeName',
    usageOf: ({ metadata }, { pods }) => {
      const containers = pods.get(metadata.uid ?? '')?.containers
      return containers && { containers: containers.map((each) => ({ name: each.name, usage: amounts(each) })) }
    },
    subjectOf: ({ metadata }) => ({ pod: metadata.uid ?? '' }),
  },
  [UnitMetrics.kind]: {
    machineField: 'status.machineName',
    collectedKind: 'Unit',
    usageOf: (unit, { node, units }) => {
      const found = units.get(unitNameOf(unit))
      return found && { machineName: node.nodeName, usage: amounts(found), tasks: found.tasks }
    },
    subjectOf: (unit) => ({ unit: unitNameOf(unit) }),
  },
}

function amounts({ cpu, memory }: Stats): Record<string, string> {
  return {
    ...(cpu && { cpu: formatUsage('cpu', cpu.usageNanoCores / 1e9) }),
    ...(memory && { memory: formatUsage('memory', memory.workingSetBytes) }),
  }
}

function headOf(kind: Kind, { metadata }: ApiObject, { time, windowMs }: MachineStats): ApiObject {
  const { name, namespace, labels } = metadata
  const timestamp = `${time.slice(0, 19)}Z`
  return {
    apiVersion: kind.apiVersion,
    kind: kind.kind,
    metadata: { name, ...(namespace && { namespace }), creationTimestamp: timestamp, ...(labels && { labels }) },
    timestamp,
    window: `${windowMs / 1_000}s`,
  }
}
