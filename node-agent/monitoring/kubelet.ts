/** The series of `/metrics` and `/metrics/resource`, with the kubelet's names. */
import type { Stats, StatsSummary } from '../../lib/domain/agent-api/stats-summary.ts'
import packageFile from '../../package.json' with { type: 'json' }
import type { ObservedPod } from '../pods/observed-pod.ts'
import { divide, type Family, family, type Labels, type Sample } from './exposition.ts'

type Measured = readonly (readonly [Labels, Stats])[]

function usageFamilies(prefix: string, measured: Measured): Family[] {
  return [
    family(
      `${prefix}_cpu_usage_seconds_total`,
      'Cumulative CPU time in seconds.',
      measured.map(([labels, { cpu }]) => [labels, divide(cpu?.usageCoreNanoSeconds, 1e9)]),
    ),
    family(
      `${prefix}_memory_working_set_bytes`,
      'Memory in use, without inactive file pages.',
      measured.map(([labels, { memory }]) => [labels, memory?.workingSetBytes]),
    ),
  ]
}

export function resourceFamilies({ node, pods }: StatsSummary): Family[] {
  const ofPods = pods.map((pod) => [{ namespace: pod.podRef.namespace, pod: pod.podRef.name }, pod] as const)
  const ofContainers = ofPods.flatMap(([labels, { containers }]) =>
    containers.map((container) => [{ container: container.name, ...labels }, container] as const),
  )
  const starts = ofContainers.map(([labels, { startTime }]): Sample => [labels, Date.parse(startTime) / 1_000])
  const timeMs = Date.parse(node.cpu?.time ?? '') || Date.now()
  return [
    ...usageFamilies('node', [[{}, node]]),
    ...usageFamilies('pod', ofPods),
    ...usageFamilies('container', ofContainers),
    family('container_start_time_seconds', 'Start time of the container, in Unix seconds.', starts),
  ].map((one) => ({ ...one, timeMs }))
}

export function agentFamilies(summary: StatsSummary, pods: readonly ObservedPod[]): Family[] {
  const states = pods.flatMap(({ containers }) => [...containers.values()].flat()).map(({ state }) => state)
  const countOf = (state: string): Sample => [{ container_state: state }, states.filter((one) => one === state).length]
  const { user, system } = process.cpuUsage()
  return [
    family('flotilla_agent_build_info', 'Version of the agent.', [[{ version: packageFile.version }, 1]]),
    family('kubelet_node_name', 'Name of the machine.', [[{ node: summary.node.nodeName }, 1]]),
    family('kubelet_running_pods', 'Pods with a running sandbox.', summary.pods.length),
    family(
      'kubelet_running_containers',
      'Containers of pods, by state.',
      ['created', 'exited', 'running'].map(countOf),
    ),
    ...usageFamilies(
      'flotilla_unit',
      summary.units.map((unit) => [{ unit: unit.name }, unit]),
    ),
    family('process_cpu_seconds_total', 'CPU time of the agent in seconds.', (user + system) / 1e6),
    family('process_resident_memory_bytes', 'Resident memory of the agent.', process.memoryUsage.rss()),
    family('process_start_time_seconds', 'Start time of the agent, in Unix seconds.', performance.timeOrigin / 1_000),
  ]
}
