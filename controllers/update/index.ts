/**
 * The update controller reboots machines into the release of their UpdatePolicy, a few at a time. It owns
 * `spec.desiredUpdate` of Machines and the status of UpdatePolicies, whose `holders` other clients share. It cordons
 * and drains a machine that holds a reboot lock and uncordons it afterward. Concurrent instances are safe: locks are
 * granted by a conditional write, and all other state is stored in the objects. It also rolls out packages of
 * Flotilla itself (upgrade/).
 */

import { KEY_PREFIX } from '../../crds/keys/declaration.ts'
import { REBOOT_STRATEGY_LABEL } from '../../crds/keys/machines.ts'
import type { Selector } from '../../crds/kind/label-selector.ts'
import { EndpointSlice, type Pod } from '../../crds/kubernetes/index.ts'
import { nodeLabels } from '../../crds/kubernetes/node-labels.ts'
import { DRAINED } from '../../crds/machine/drain.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { SERVERS_SELECTOR } from '../../crds/subnet/server-slices.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { Upgrade } from '../../crds/upgrade/upgrade.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import { ignoreApiError, writeUnlessChanged } from '../../lib/client/api-error.ts'
import { createInformer, distinctChanges, filterSubscription, type Informer } from '../../lib/client/informer.ts'
import { addressesOf } from '../../lib/client/known-servers.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { rebootLocksOf } from '../../lib/domain/update/reboot-locks.ts'
import { machineOfPod } from '../../lib/domain/workloads/pod-state.ts'
import { type Clock, systemClock, watchClock } from '../../lib/time/clock.ts'
import { createChannelPoller } from './channels.ts'
import { shiftTimes } from './clock-step.ts'
import { type Change, hasUpdateState } from './machine-change.ts'
import type { UpdateOptions } from './options.ts'
import { type MachinePrecondition, type PolicyStatusReport, plan } from './plan.ts'
import { createRebalancer } from './rebalancer.ts'
import { createUpgrader } from './upgrade/index.ts'

const ROUND = 'all policies'
const WRITES_AT_ONCE = 8
const RETRY = { firstMs: 50, maxMs: 1_000 }
/**
 * Pause as a multiple of the last reconcile's duration. Caps the controller at 20% of the CPU time during a rollout.
 */
const PAUSE_FACTOR = 4

/** Must be started by the leader. Its informers run only while it does. */
export function createUpdates(options: UpdateOptions): Runnable {
  const { client, machines, pods, dnsNames, log, clock = systemClock } = options
  const policies = createInformer({ client, kind: UpdatePolicy, log })
  const ofServers = { namespace: 'default', labelSelector: SERVERS_SELECTOR }
  const slices = createInformer({ client, kind: EndpointSlice, ...ofServers, log })
  const upgrades = createInformer({ client, kind: Upgrade, log })
  const listServers = (): Set<string> => new Set(addressesOf(slices.list()).map(({ host }) => host))
  const followClock = createClockStepHandler(options, policies, clock)
  const listPods = (machine: string) => [machine, ''].flatMap((name) => pods?.inGroup(machineOfPod, name) ?? [])
  let restUntilMs = 0
  /** The last plan had writes. Any change to a machine can make one conflict, and must then cause a new plan. */
  let isWriting = false
  const reconcile: Reconcile = async (_, { signal, log }) => {
    const begunMs = clock.monotonicMs()
    if (begunMs < restUntilMs) return { requeueAfterMs: restUntilMs - begunMs }
    if (!(await followClock(signal))) return { requeueAfterMs: RETRY.firstMs }
    const now = clock.now()
    const isUpgrading = upgrades.list().some(({ status }) => status?.lockID !== undefined)
    const observed = { policies: policies.list(), machines: machines.list(), servers: listServers(), isUpgrading, now }
    const { reports, changes, requeueAt } = plan({ ...observed, listPods, dnsNames: dnsNames?.list() ?? [] })
    isWriting = reports.length + changes.length > 0
    restUntilMs = clock.monotonicMs() + PAUSE_FACTOR * (clock.monotonicMs() - begunMs)
    await forEachConcurrently(reports, WRITES_AT_ONCE, async (report) => {
      const { metadata, status } = report.policy
      if (!(await areMachinesUnchanged(client, report.preconditions, signal))) return
      if (await writeUnlessChanged(() => writeStatus(options, report, signal)))
        log.debug({ policy: metadata.name, before: status?.phase, phase: report.status.phase }, 'status written')
    })
    await forEachConcurrently(changes, WRITES_AT_ONCE, async (change) => {
      if (await writeUnlessChanged(() => apply(options, change, signal)))
        log.info({ machine: change.machine.metadata.name, reason: change.reason }, 'machine updated')
    })
    return requeueAt === undefined ? DONE : { requeueAfterMs: Math.max(1, requeueAt.getTime() - now.getTime()) }
  }
  const controller = createController({ name: 'update', reconcile, log, clock, backoff: RETRY })
  const isRelevant = (name: string): boolean => policies.list().length > 0 || hasUpdateState(machines.get(name))
  const mayBeAwaited = ({ spec: { nodeName } }: Readonly<Pod>): boolean =>
    policies
      .list()
      .some(({ status }) => status?.grants?.some(({ machine }) => machine && (nodeName || machine) === machine))
  const ofPods = pods ? [filterSubscription(pods, mayBeAwaited)] : []
  const inputs = distinctChanges(machines, (machine) => planInputsOf(machine, policies.list()))
  const ofMachines = [
    { subscribe: inputs.subscribe, isRelevant },
    { subscribe: machines.subscribe, isRelevant: () => isWriting },
  ]
  const sources = [policies, slices, upgrades, ...ofMachines, ...ofPods, ...(dnsNames ? [dnsNames] : [])]
  const trigger = createTrigger('update trigger', sources, () => controller.enqueue(ROUND))
  const rebalancer = createRebalancer(options, policies.list)
  const rebalancing = [rebalancer, createTrigger('rebalance trigger', [policies], () => rebalancer.enqueue(ROUND))]
  // The group starts its members in order, so no API server is missed because the informer has not synced.
  return group('update', [
    // Not awaited, because it cannot sync with a server that predates the kind.
    { name: upgrades.name, start: upgrades.start },
    policies,
    slices,
    controller,
    trigger,
    createChannelPoller(options, policies),
    createUpgrader({ ...options, upgrades, policies, listServers }),
    ...rebalancing,
  ])
}

/** The returned function resolves to false after a conflict: that policy's times still need to be shifted. */
function createClockStepHandler(
  options: UpdateOptions,
  policies: Pick<Informer<UpdatePolicy>, 'get' | 'list'>,
  clock: Clock,
): (signal: AbortSignal) => Promise<boolean> {
  const setByMs = watchClock(clock)
  const owedMs = new Map<string, number>()
  return async (signal) => {
    const newMs = setByMs()
    if (newMs !== 0)
      for (const { metadata } of policies.list()) owedMs.set(metadata.name, (owedMs.get(metadata.name) ?? 0) + newMs)
    for (const [name, byMs] of owedMs) {
      const policy = policies.get(name)
      const status = policy && shiftTimes(policy, byMs)
      const message = `the clock was stepped by ${Math.round(byMs / 1_000)} s: reboot lock deadlines were shifted accordingly`
      const clockEvents = [{ involvedObject: 'policy', type: 'Warning', reason: 'ClockSet', message }] as const
      if (
        policy &&
        status &&
        !(await writeUnlessChanged(() => writeStatus(options, { policy, status, events: clockEvents }, signal)))
      )
        return false
      owedMs.delete(name)
    }
    return true
  }
}

/** The Machine watch may lag behind the policy watch, which would make a newly granted lock look finished. */
async function areMachinesUnchanged(
  client: UpdateOptions['client'],
  judged: readonly MachinePrecondition[],
  signal: AbortSignal,
): Promise<boolean> {
  let isSo = true
  await forEachConcurrently(judged, WRITES_AT_ONCE, async ({ name, resourceVersion }) => {
    const now = await client.get(Machine, name, { signal }).catch(ignoreApiError(404))
    if (now?.metadata.resourceVersion !== resourceVersion) isSo = false
  })
  return isSo
}

async function writeStatus(
  { client, events }: UpdateOptions,
  { policy, status, events: clockEvents }: Omit<PolicyStatusReport, 'preconditions'>,
  signal: AbortSignal,
): Promise<void> {
  await client.update(UpdatePolicy, { ...policy, status }, { subresource: 'status', signal })
  for (const { involvedObject, ...saying } of clockEvents)
    events.record(involvedObject === 'policy' ? policy : involvedObject, saying)
}

async function apply(
  { client, events }: UpdateOptions,
  { machine, body, lock, event }: Change,
  signal: AbortSignal,
): Promise<void> {
  // Another controller may have revoked the lock without our watch reporting it yet.
  if (lock !== undefined) {
    const policy = await client.get(UpdatePolicy, lock.policy, { signal })
    if (!rebootLocksOf(policy).grants.some(({ holder, bootID }) => holder === lock.holder && bootID === lock.bootID))
      return
  }
  const { name, resourceVersion } = machine.metadata
  const metadata = { ...(body.metadata as object | undefined), resourceVersion }
  await client.patch(Machine, name, { type: 'merge', body: { ...body, metadata }, signal })
  if (event) events.record(machine, event)
}

/** The fields of a Machine that `plan` reads. A change to any other field cannot change the plan. Pure. */
function planInputsOf(machine: Readonly<Machine>, policies: readonly Readonly<UpdatePolicy>[]): unknown {
  const { uid, generation, annotations = {} } = machine.metadata
  const { update, updateSlots, bootID, machineID, addresses, conditions } = machine.status ?? {}
  const labels = nodeLabels(machine)
  return [
    { uid, generation, spec: machine.spec },
    Object.entries(annotations).filter(([key]) => key.startsWith(KEY_PREFIX)),
    [REBOOT_STRATEGY_LABEL, ...policies.flatMap(labelKeysOf)].map((key) => labels[key]),
    { update, updateSlots, bootID, machineID, addresses },
    [isMachineReady(machine), findCondition(conditions, DRAINED)],
  ]
}

function labelKeysOf({ spec }: Readonly<UpdatePolicy>): string[] {
  const { machineSelector, stages = [], groups = [], spreadKey } = spec
  return [
    ...[machineSelector, ...stages.map((stage) => stage.machineSelector)].flatMap(keysOfSelector),
    ...groups.map(({ label }) => label),
    ...(spreadKey === undefined ? [] : [spreadKey]),
  ]
}

function keysOfSelector({ matchLabels = {}, matchExpressions = [] }: Selector = {}): string[] {
  return [...Object.keys(matchLabels), ...matchExpressions.map(({ key }) => key)]
}
