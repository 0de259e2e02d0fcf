/** Reads the state of the fleet that is checked before and after a host's upgrade. */
import { type Machine, Pod, Unit, UpdatePolicy } from '../../../crds/index.ts'
import type { Requests } from '../../client/transport.ts'
import { typedClient } from '../../client/typed-client.ts'
import { readMembers } from '../server-api/member-requests.ts'
import { type CheckSettings, readTrialSettings, type Workload } from '../update/health-gates.ts'
import { assignMachines } from '../update/reboot-membership.ts'
import { isPodAvailable } from '../workloads/pod-state.ts'
import { type ProbeTiming, probeFailureSeconds } from '../workloads/probe-timing.ts'
import { isUnitAvailable } from '../workloads/unit-state.ts'

export interface CheckedHost extends Pick<CheckSettings, 'isServer' | 'soakMs' | 'timeoutMs'> {
  /** Undefined for a server without an agent. */
  readonly machine: Readonly<Machine> | undefined
}

interface ProbedWorkload extends Workload {
  readonly probes: readonly ProbeTiming[]
}

/** Each of these that is True before the upgrade must be True after it. */
const PRESERVED_CONDITIONS = ['Ready', 'NetworkReady', 'IngressReady']

/** The host's health gates, and the current state as their baseline. */
export async function readCheckSettings(api: Requests, host: CheckedHost, signal: AbortSignal): Promise<CheckSettings> {
  const { machine, isServer, soakMs, timeoutMs } = host
  const trialSettings = readTrialSettings(machine && (await findPolicy(api, machine, signal)))
  const conditionGates = (machine?.status?.conditions ?? [])
    .filter(({ type, status }) => status === 'True' && PRESERVED_CONDITIONS.includes(type))
    .map(({ type }) => ({ condition: type }))
  const workloads = await listWorkloads(api, machine?.metadata.name, signal)
  const available = workloads.filter(({ isRunning }) => isRunning)
  const checked = trialSettings.gates.some(({ workloadsBack }) => workloadsBack) ? available : []
  const slowestProbeSeconds = Math.max(0, ...checked.flatMap(({ probes }) => probes.map(probeFailureSeconds)))
  return {
    ...trialSettings,
    gates: [...conditionGates, ...trialSettings.gates],
    before: { running: available.map(({ name }) => name), failedUnits: [] },
    minimumMs: Math.min(slowestProbeSeconds * 1_000, timeoutMs),
    timeoutMs,
    soakMs,
    machine: machine?.metadata.name,
    isServer,
  }
}

async function findPolicy(
  api: Requests,
  machine: Readonly<Machine>,
  signal: AbortSignal,
): Promise<UpdatePolicy | undefined> {
  const { items: policies } = await typedClient(api).list(UpdatePolicy, { signal })
  const members = assignMachines(policies, [machine])
  return policies.find(({ metadata }) => members.get(metadata.name)?.machines.length)
}

/** The units and pods that are meant to keep running on a machine, and whether they are available. */
export async function listWorkloads(
  api: Requests,
  machine: string | undefined,
  signal: AbortSignal,
): Promise<ProbedWorkload[]> {
  if (machine === undefined) return []
  const client = typedClient(api)
  const units = await client.list(Unit, { fieldSelector: `spec.machineName=${machine}`, signal })
  const pods = await client.list(Pod, { fieldSelector: `spec.nodeName=${machine}`, signal })
  return [
    ...units.items
      .filter(({ metadata, spec }) => !metadata.deletionTimestamp && spec.desiredState !== 'inactive')
      .map((unit) => ({
        name: `unit ${unit.metadata.name}`,
        isRunning: isUnitAvailable(unit),
        probes: unit.spec.readinessProbe ? [unit.spec.readinessProbe] : [],
      })),
    ...pods.items
      .filter(({ metadata, spec }) => !metadata.deletionTimestamp && (spec.restartPolicy ?? 'Always') === 'Always')
      .map((pod) => ({
        name: `pod ${pod.metadata.namespace}/${pod.metadata.name}`,
        isRunning: isPodAvailable(pod),
        probes: pod.spec.containers.flatMap(({ readinessProbe }) => readinessProbe ?? []),
      })),
  ]
}

/** Names an etcd member that does not respond. Undefined if all do, or if the servers do not manage etcd. */
export async function findDownMember(api: Requests, signal: AbortSignal): Promise<string | undefined> {
  const members = await readMembers(api, signal)
  return members?.find(({ answers }) => !answers)?.name
}
