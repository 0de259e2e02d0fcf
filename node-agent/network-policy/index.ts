/**
 * Enforces NetworkPolicies on this machine with an nftables table. Without policies there is no table, and no other
 * objects are watched.
 */
import type { Logger } from 'pino'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { childController } from '../../lib/async/abort.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import { AGAIN, createLoop, type Loop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { createCacheWriter } from '../cache-writer.ts'
import { ensureBridgeFilter, hasBridgeFilter } from '../network/bridge-filter.ts'
import type { MachineNetwork } from '../network/index.ts'
import { ContainerError } from '../pods/start-failure.ts'
import { createWarnOnce } from '../warn-once.ts'
import { createPolicyApplier } from './apply.ts'
import { fetchPolicies, type PolicyCache, watchPolicies } from './known-policies.ts'
import type { PolicySnapshot } from './plan.ts'
import { policiesSelecting } from './policy-index.ts'
import { createPolicyTable, type PolicyTable } from './table.ts'
import { podWorkload, type Workload } from './workloads.ts'

export interface PoliciesOptions {
  readonly client: ApiReader
  readonly machineName: string
  readonly dataDir: string
  readonly network: Pick<
    MachineNetwork,
    'localRange' | 'subscribe' | 'subnets' | 'subscribeToRules' | 'reportPolicyError'
  >
  /** Removes the table on stop. */
  readonly isTemporary?: boolean | undefined
  readonly events?: Pick<EventRecorder, 'record'>
  readonly serverWaitMs?: number | undefined
  readonly log: Logger
}

export interface Policies extends Runnable {
  /**
   * Call before starting a container. Resolves when the pod's policies are in force at its address. Rejects if a policy
   * selects the pod and this machine cannot enforce it.
   */
  enforce(pod: Readonly<Pod>, address: string): Promise<void>
  /** False if the fleet is known to have no NetworkPolicy. */
  mayExist(): boolean
}

/** Resync interval, which picks up changed machine addresses and the pods that are not peers. */
const RESYNC_MS = 10_000
const RETRY = { firstMs: 250, maxMs: RESYNC_MS }
/** Changes are batched for this long, or for a multiple of the last round's duration. */
const COALESCE_MS = 20
const COALESCE_FACTOR = 4
/** Timeout for the first list of the fleet's pods, after which the container's start is retried. */
const CATCH_UP_MS = 30_000

/** The rules stay when the agent stops, so traffic is still filtered. */
export function createPolicies(options: PoliciesOptions): Policies {
  const { network } = options
  const loop = createLoop()
  const syncer = createPolicySyncer(options)
  return {
    name: 'policies',
    start: async (signal) => {
      const unsubscribes = [
        network.subscribe(loop.wake),
        network.subscribeToRules(createMonitorHandler(syncer.table, loop)),
      ]
      const sync = async (): Promise<Result> => {
        if (!network.localRange()) return DONE
        await serve(options, syncer, loop, signal)
        return AGAIN
      }
      await loop.run({ sync, resyncMs: RESYNC_MS, isLongRunning: true }, signal)
      syncer.follow(undefined)
      for (const unsubscribe of unsubscribes) unsubscribe()
    },
    enforce: async (pod, address) => {
      if (!pod.spec.hostNetwork) await guard(options, syncer, pod, address)
    },
    mayExist: () => syncer.known()?.policies()?.length !== 0,
  }
}

async function guard(
  options: PoliciesOptions,
  syncer: PolicySyncer,
  pod: Readonly<Pod>,
  address: string,
): Promise<void> {
  const { network } = options
  const hasNetwork = network.localRange() !== undefined
  if (hasNetwork) {
    syncer.starting.add(pod, address)
    await syncer.begun
    await syncer.known()?.ready
  }
  const policies = syncer.known()?.policies() ?? (await fetchPolicies(options, pod.metadata.namespace ?? ''))
  if (policies === undefined) {
    const message =
      "this machine's copy of the NetworkPolicies is damaged; the pod starts when an API server is reachable"
    throw new ContainerError('NetworkPolicyNotEnforced', message, () => syncer.known()?.policies() !== undefined)
  }
  const [policy] = policiesSelecting(policies, pod.metadata)
  // The table must also forget a previous pod with this address. A failure is reported by the next round.
  if (policy === undefined) return hasNetwork ? syncer.settle().catch(() => undefined) : undefined
  const observe = () => [network.localRange(), hasBridgeFilter(), syncer.known()?.policies()?.length].join()
  const before = observe()
  try {
    if (!hasNetwork) throw new Error('it is not in the pod network; see the condition NetworkReady of the Machine')
    await ensureBridgeFilter()
    await withDeadline(undefined, CATCH_UP_MS, async () => syncer.known()?.waitForSync())
    await syncer.settle()
    if (policiesSelecting(syncer.known()?.snapshot()?.policies ?? [], pod.metadata).length === 0)
      throw new Error('the agent has not received it yet')
  } catch (error) {
    const message = `this machine cannot enforce NetworkPolicy ${policy.metadata.name}: ${(error as Error).message}`
    throw new ContainerError('NetworkPolicyNotEnforced', message, () => observe() !== before)
  }
}

type PolicySyncer = ReturnType<typeof createPolicySyncer>

/** Syncs the table with the known policies, for both the reconcile loop and container starts. */
function createPolicySyncer({ log, network, machineName, events }: PoliciesOptions) {
  const table = createPolicyTable()
  const starting = trackStartingPods()
  const warnOnce = createWarnOnce(log)
  let known: PolicyCache | undefined
  const apply = createPolicyApplier(table, ({ metadata }, cause) => {
    const message = `it allows no traffic on ${machineName} until it is changed, because nft rejected its rules: ${cause}`
    log.warn({ policy: `${metadata.namespace}/${metadata.name}`, cause }, 'nft rejected a NetworkPolicy')
    const subject = { apiVersion: 'networking.k8s.io/v1', kind: 'NetworkPolicy', metadata }
    events?.record(subject, { type: 'Warning', reason: 'RulesRejected', message })
  })
  let markBegun = (): void => {}
  const begun = new Promise<void>((resolve) => {
    markBegun = resolve
  })
  return {
    table,
    starting,
    known: () => known,
    /** Reports the outcome of a round; undefined means success. */
    report: (error: unknown): void => {
      if (error !== undefined) warnOnce('cannot apply NetworkPolicies', error)
      network.reportPolicyError(error)
    },
    /** Resolves once the first watch has been set up. */
    begun,
    /** Undefined means that the watch has stopped. */
    follow: (next: PolicyCache | undefined): void => {
      known = next
      markBegun()
    },
    settle: async (): Promise<void> => {
      await known?.ready
      const snapshot = known?.snapshot()
      if (snapshot === undefined) return
      const rules = await apply(starting.join(snapshot))
      if (rules) await ensureBridgeFilter().catch(() => undefined) // the network probe reports this
    },
  }
}

/** Runs until the machine leaves the pod network. */
async function serve(options: PoliciesOptions, syncer: PolicySyncer, loop: Loop, signal: AbortSignal): Promise<void> {
  const { network, isTemporary } = options
  const leaving = childController(signal)
  const sources = { subnets: network.subnets, starting: syncer.starting.list }
  const known = watchPolicies({ ...options, ...sources, onChange: loop.wake }, leaving.signal)
  syncer.follow(known)
  const writeCache = createCacheWriter('NetworkPolicies', options.log, leaving.signal)
  await known.ready
  const sync = async (): Promise<Result> => {
    await syncer.settle()
    syncer.report(undefined)
    await writeCache(known.saveCheckpoint)
    return DONE
  }
  await loop.run(
    {
      sync,
      resyncMs: RESYNC_MS,
      retry: { delayMs: RETRY, onError: syncer.report },
      coalesceMs: (syncMs) => Math.max(COALESCE_MS, COALESCE_FACTOR * syncMs),
      until: () => !network.localRange(),
    },
    signal,
  )
  leaving.abort()
  await known.stopped
  if (!signal.aborted) syncer.report(undefined)
  syncer.follow(undefined)
  if (!signal.aborted || isTemporary) await syncer.table.sync(undefined).catch(() => undefined) // removed with the network
  await (signal.aborted ? known.saveCheckpoint(true) : known.removeCheckpoint()).catch(() => undefined) // the API server is the source of truth
}

function createMonitorHandler(table: PolicyTable, loop: Loop): PolicyTable['onMonitorLine'] {
  return (line) => {
    if (table.onMonitorLine(line)) loop.wake()
    return false // the network's own table is unaffected
  }
}

/** Local pods whose addresses are not in the API yet, as while they start or the server is unreachable. */
function trackStartingPods() {
  const byAddress = new Map<string, Workload>()
  return {
    add: (pod: Readonly<Pod>, address: string): void => {
      const party = podWorkload(pod, new Map(), address)
      if (party) byAddress.set(address, party)
    },
    list: (): Workload[] => [...byAddress.values()],
    join: (snapshot: PolicySnapshot): PolicySnapshot => {
      for (const {
        uid,
        addresses: [address = ''],
      } of snapshot.own)
        if (byAddress.get(address)?.uid === uid) byAddress.delete(address)
      if (byAddress.size === 0) return snapshot
      const starting = [...byAddress.values()]
      const uids = new Set(starting.map(({ uid }) => uid))
      const isLeft = ({ uid, addresses }: Workload) => !uids.has(uid) && !addresses.some((each) => byAddress.has(each))
      return {
        ...snapshot,
        parties: [...snapshot.parties.filter(isLeft), ...starting],
        own: [...snapshot.own.filter(isLeft), ...starting],
      }
    },
  }
}
