/**
 * NetworkPolicies and the objects that they can select, from informers or, until those sync, from a checkpoint. Pods,
 * Units and Namespaces are watched only while a policy exists.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import { Namespace, NetworkPolicy, Pod } from '../../crds/kubernetes/index.ts'
import type { Subnet } from '../../crds/subnet/subnet.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { createInformer } from '../../lib/client/informer.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { lastKnown } from '../last-known.ts'
import type { PolicySnapshot } from './plan.ts'
import {
  labelsOf,
  type MachineAddresses,
  machineAddresses,
  podWorkload,
  unitWorkload,
  type Workload,
} from './workloads.ts'

export interface KnownPolicies {
  /** Resolves when the informers have synced, the wait has timed out, or `signal` fires. */
  readonly ready: Promise<void>
  /** Undefined if nothing is known yet; the existing rules then stay. */
  scene(): PolicySnapshot | undefined
  /** The latest policies. The scene lacks the first ones until the fleet's pods have been listed. */
  policies(): PolicySnapshot['policies'] | undefined
  /** Resolves when the scene includes the latest policies. */
  caughtUp(): Promise<unknown>
  /** Writes the checkpoint for a boot without a server: immediately for policy changes, throttled for pod changes. */
  keep(isLast?: boolean): Promise<void>
  /** Deletes the checkpoint when the pod network is removed. */
  forget(): Promise<void>
  /** Resolves when all informers have stopped. */
  readonly ended: Promise<unknown>
}

export interface KnownPoliciesOptions {
  readonly client: ApiReader
  readonly machineName: string
  readonly dataDir: string
  readonly subnets: () => readonly Readonly<Subnet>[]
  /** How long to wait for the API server before using the checkpoint. Default 5,000. */
  readonly serverWaitMs?: number | undefined
  readonly onChange: () => void
  readonly log: Logger
}

const FETCH_TIMEOUT_MS = 10_000
const NOTHING: PolicySnapshot = { policies: [], parties: [], own: [], namespaces: {} }

const openCheckpoint = (dataDir: string) => lastKnown<PolicySnapshot>(dataDir, 'policies', systemClock.monotonicMs)

/** For a machine that does not watch policies: lists those of one namespace, falling back to the checkpoint. */
export async function fetchPolicies(
  { client, dataDir }: Pick<KnownPoliciesOptions, 'client' | 'dataDir'>,
  namespace: string,
): Promise<PolicySnapshot['policies']> {
  try {
    return (await client.list(NetworkPolicy, { namespace, timeoutMs: FETCH_TIMEOUT_MS })).items
  } catch {
    return (await openCheckpoint(dataDir).read())?.policies ?? [] // pods must also start while no server is reachable
  }
}

export function followPolicies(options: KnownPoliciesOptions, signal: AbortSignal): KnownPolicies {
  const { client, dataDir, serverWaitMs = 5_000, onChange, log } = options
  const copy = openCheckpoint(dataDir)
  let last: PolicySnapshot | undefined
  let kept: PolicySnapshot | undefined
  let [isSynced, isUrgent] = [false, false]
  const policies = createInformer({
    client,
    kind: NetworkPolicy,
    log,
    onChange: () => {
      isUrgent = true
      fleet.forgetLook()
      onChange()
    },
  })
  const fleet = createWorkloadCache(options)
  const ended = policies.start(signal).then(fleet.stop)
  const caughtUp = async () => (isSynced && policies.list().length > 0 && !signal.aborted ? fleet.isReady() : undefined)
  const synced = policies.ready.then(() => {
    isSynced = true
    return caughtUp()
  })
  const start = async (): Promise<void> => {
    last = await copy.read()
    await Promise.race([synced, sleep(systemClock, serverWaitMs, signal)])
  }
  return {
    ready: start(),
    ended,
    caughtUp,
    policies: () => (isSynced ? policies.list() : undefined),
    scene: () => {
      if (!isSynced || signal.aborted) return last
      const all = policies.list()
      if (all.length > 0) last = fleet.look(all) ?? last
      else {
        void fleet.stop()
        last = NOTHING
      }
      return last
    },
    keep: async (isLast = false) => {
      if (!isSynced || last === undefined || last === kept) return
      if (last === NOTHING) await copy.remove()
      else if (!(await copy.keep(last, isLast || isUrgent))) return
      kept = last
      isUrgent = false
    },
    forget: copy.remove,
  }
}

/** Watches the objects that policies can select, starting on first use. */
function createWorkloadCache({ client, machineName, subnets, log, ...options }: KnownPoliciesOptions) {
  /** Keeps its identity while nothing changes, so that callers can skip planning. */
  let last: { readonly scene: PolicySnapshot; readonly machines: MachineAddresses } | undefined
  const invalidateSnapshot = (): void => {
    last = undefined
  }
  const onChange = (): void => {
    invalidateSnapshot()
    options.onChange()
  }
  const begin = () => watchWorkloads({ client, log }, onChange)
  let following: ReturnType<typeof begin> | undefined
  return {
    isReady: (): Promise<unknown> => {
      following ??= begin()
      return following.ready
    },
    /** Undefined until all informers have synced. */
    look: (policies: PolicySnapshot['policies']): PolicySnapshot | undefined => {
      following ??= begin()
      if (!following.isReady) return undefined
      const machines = machineAddresses(subnets())
      if (!last || !isDeepStrictEqual(last.machines, machines))
        last = { scene: buildSnapshot(policies, following, machines, machineName), machines }
      return last.scene
    },
    forgetLook: invalidateSnapshot,
    stop: async (): Promise<void> => {
      const before = following
      following = undefined
      before?.stopping.abort()
      await before?.ended
    },
  }
}

function watchWorkloads({ client, log }: Pick<KnownPoliciesOptions, 'client' | 'log'>, onChange: () => void) {
  const stopping = new AbortController()
  const pods = createInformer({ client, kind: Pod, onChange, log })
  const units = createInformer({ client, kind: Unit, onChange, log })
  const namespaces = createInformer({ client, kind: Namespace, onChange, log })
  const all = [pods, units, namespaces]
  const ended = Promise.all(all.map((one) => one.start(stopping.signal)))
  const ready = Promise.all(all.map((one) => one.ready)).then(() => {
    begun.isReady = true
    onChange()
  })
  const begun = { pods, units, namespaces, ended, stopping, ready, isReady: false }
  return begun
}

function buildSnapshot(
  policies: PolicySnapshot['policies'],
  fleet: Pick<ReturnType<typeof watchWorkloads>, 'pods' | 'units' | 'namespaces'>,
  machines: MachineAddresses,
  machineName: string,
): PolicySnapshot {
  const pods = fleet.pods.list()
  const own = pods.filter(({ spec }) => spec.nodeName === machineName && !spec.hostNetwork)
  const units = fleet.units.list().flatMap((unit) => unitWorkload(unit, machines) ?? [])
  return {
    policies,
    parties: [...podWorkloads(pods, machines), ...units],
    own: podWorkloads(own, machines),
    namespaces: labelsOf(fleet.namespaces.list()),
  }
}

function podWorkloads(pods: readonly Readonly<Pod>[], machines: MachineAddresses): Workload[] {
  return pods.flatMap((pod) => podWorkload(pod, machines) ?? [])
}
