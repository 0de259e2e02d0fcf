/** The control loop: elects one server, polls the diagnosis there, and passes the result to each receiver's sender. */
import { Lease, UpdatePolicy } from '../../crds/index.ts'
import { durationOr } from '../../crds/kind/duration.ts'
import { NotificationReceiver } from '../../crds/notification/receiver.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import type { ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { runReconciler } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'
import { type Observation, observe } from './findings.ts'
import { type NotifierDeps, Sender } from './sender.ts'
import { list, put, read, withStoreTimeout } from './storage.ts'

interface Role {
  readonly isLeader: boolean
  /** False if the store did not answer, so that `isLeader` is the result of an earlier election. */
  readonly isConfirmed: boolean
}

const CONFIRMED_LEADER: Role = { isLeader: true, isConfirmed: true }
const POLL = { minMs: 1_000, maxMs: 10_000, timesPerDelay: 6 }
const LEASE = { kind: Lease, namespace: 'kube-system', name: 'flotilla-notifier' }
const LEASE_DURATION_MS = 30_000

export async function run(deps: NotifierDeps, signal: AbortSignal): Promise<void> {
  const { registry, diagnosis, log } = deps
  const creationTimeOf = ({ kind: kindName, group, namespace, name }: ObjectRef) => {
    const kind = registry.feed.kinds.all.find((each) => each.kind === kindName && each.group === group)
    return (kind && read(registry, { kind, namespace, name })?.metadata.creationTimestamp) ?? ''
  }
  const elect = registry.store.shared ? createElection(registry, deps.name) : async () => CONFIRMED_LEADER
  const senders = new Map<string | undefined, Sender>()
  /** Undefined unless this server is the one that sends. */
  const observeAsLeader = async (): Promise<Observation | undefined> => {
    const { isLeader, isConfirmed } = await elect()
    if (!isLeader) return undefined
    const observation = observe(await diagnosis.fleet({ canRead: () => true, canSeeServers: true }), creationTimeOf)
    if (isConfirmed || observation.isStoreDown) return observation
    // The store has just returned. Another server may have taken over, whose state must not be overwritten.
    return (await elect()).isLeader ? observation : undefined
  }
  const reconcile = async (): Promise<Result> => {
    const receivers = list<NotificationReceiver>(registry, NotificationReceiver)
    for (const [uid, sender] of senders)
      if (!receivers.some(({ metadata }) => metadata.uid === uid) && senders.delete(uid)) void sender.stop(0)
    if (receivers.length === 0) return DONE
    const observation = await observeAsLeader()
    if (observation === undefined) {
      for (const sender of senders.values()) void sender.handOver(signal)
      senders.clear()
      return { requeueAfterMs: POLL.maxMs }
    }
    for (const receiver of receivers) {
      const sender = senders.get(receiver.metadata.uid) ?? new Sender(deps, receiver)
      senders.set(receiver.metadata.uid, sender)
      sender.update(receiver, observation)
    }
    if (observation.isControlPlaneWorking) sendHeartbeats([...senders.values()])
    const pollMs = Math.min(...receivers.map(({ spec }) => durationOr(spec.after, 0))) / POLL.timesPerDelay
    return { requeueAfterMs: Math.max(POLL.minMs, Math.min(POLL.maxMs, pollMs)) }
  }
  const watch = registry.feed.cache(NotificationReceiver)
  // A short update can begin and end between two polls.
  const subscribe = (deliver: () => void) => registry.feed.cache(UpdatePolicy).watchers.add({ deliver }, undefined)
  await runReconciler({ name: 'notifications', log, watch, subscribe, debounceMs: 500, reconcile }, signal)
  await Promise.all([...senders.values()].map((sender) => sender.stop()))
}

/** One working receiver reports the failures of the others. Without one, only a missing heartbeat reaches the owner. */
function sendHeartbeats(senders: readonly Sender[]): void {
  if (!senders.some((sender) => sender.canDeliver)) return
  for (const sender of senders) void sender.sendHeartbeat()
}

/** Unlike the controllers' election, this keeps the leader while the store is down, so that the outage is sent. */
function createElection(registry: Registry, holderIdentity: string): () => Promise<Role> {
  let isLeader = false
  let seen: { readonly resourceVersion: string | undefined; readonly atMs: number } | undefined
  const acquireOrRenew = async (): Promise<boolean> => {
    await registry.cacheSync.ensure()
    const lease = read<Lease>(registry, LEASE)
    const resourceVersion = lease?.metadata.resourceVersion
    if (!seen || seen.resourceVersion !== resourceVersion) seen = { resourceVersion, atMs: performance.now() }
    const isExpired = performance.now() - seen.atMs > scaledTimeout(LEASE_DURATION_MS)
    if (lease && lease.spec?.holderIdentity !== holderIdentity && !isExpired) return false
    const spec = { holderIdentity, renewTime: new Date().toISOString().replace('Z', '000Z') }
    await put(registry, LEASE, lease ? { resourceVersion } : {}, { spec })
    return true
  }
  return async () => {
    try {
      // A renewal that timed out can be applied later, so a conflict does not mean that another server holds the Lease.
      isLeader = await withStoreTimeout(() => acquireOrRenew().catch(acquireOrRenew))
      return { isLeader, isConfirmed: true }
    } catch {
      // The holder cannot renew during an outage, so that time does not count toward the expiry.
      seen = undefined
      return { isLeader, isConfirmed: false }
    }
  }
}
