/** Drives VolumeTransfers: stops an application, and switches it to the data that an agent has prepared. */

import { UNIT_BACKUP_NAMESPACE, VolumeBackup } from '../../crds/backup/volume-backup.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { PersistentVolume, type PersistentVolumeClaim, Pod, PodDisruptionBudget } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { claimNamespaceOf, heldBy } from '../../crds/machine/volume-directories.ts'
import { isFinished, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { ApiReader, ApiWriter, HistoryReader } from '../../lib/client/client.ts'
import { createInformer, type Informer, keyOf, namespaceOf } from '../../lib/client/informer.ts'
import { createController, createTrigger, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { isOpenFailure } from '../../lib/domain/data-copies/failed-transfers.ts'
import type { Workload } from '../../lib/domain/workloads/claim-groups.ts'
import { aborted } from '../../lib/time/clock.ts'
import { type BudgetSources, createOwnerLookup } from '../disruption/context.ts'
import { createBudgetLookups, type FindBudgets, indexBudgets } from '../drain/budget-lookups.ts'
import { asUnits } from '../scheduler/pods.ts'
import { claimKeysOf } from '../scheduler/volume-claims.ts'
import { apply, type Context } from './apply.ts'
import { endOrphanedHold } from './clean-up.ts'
import { findTransfer, type Observed, type Transfer } from './observed.ts'
import { plan } from './plan.ts'
import { createRebuilds, createSeparations, type RebuildOptions } from './rebuild-controller.ts'
import { isRecovering } from './recovery.ts'

const WORKLOAD_INFORMERS = [
  'statefulSets',
  'deployments',
  'sets',
  'controllers',
  'daemons',
  'jobs',
  'cronJobs',
] as const
type WorkloadInformers = Record<(typeof WORKLOAD_INFORMERS)[number], Pick<Informer<Workload>, 'list'>> & BudgetSources

export interface VolumeTransfersOptions extends RebuildOptions, WorkloadInformers {
  readonly client: ApiReader & HistoryReader & ApiWriter
  readonly claims: Informer<PersistentVolumeClaim>
  readonly volumes: Informer<PersistentVolume>
  readonly transfers: Informer<VolumeTransfer>
  readonly units: Informer<Unit>
  readonly machines: Informer<Machine>
}

interface Sources extends VolumeTransfersOptions {
  readonly findBudgets: FindBudgets
}

/** For deadlines and refused evictions. */
const POLL_MS = 2_000
const FINISHED_POLL_MS = 3_600_000
const SWEEP_MS = 60_000

/** Must be started by the leader, after the informers have synced. */
export function createVolumeTransfers(options: VolumeTransfersOptions): Runnable {
  const { client, claims, volumes, copies, transfers, pods, units, events, log } = options
  const budgets = createInformer({ client, kind: PodDisruptionBudget, log })
  const sources: Sources = { ...options, findBudgets: indexBudgets(budgets) }
  const warnings = { events, objectOf: transfers.get }
  const controller = createController({ name: 'volume-transfer', reconcile: advance(sources), warnings, log })
  const sweeper = createController({ name: 'volume-transfer-sweep', reconcile: sweep(sources), log })

  const listOpen = (): Transfer[] => transfers.inGroup(byOpenWork, 'open')
  const isPodRelevant = (key: string): boolean =>
    listOpen().some(
      (transfer) => (!isFinished(transfer) || isRecovering(transfer)) && key.startsWith(`${namespaceOf(transfer)}/`),
    )
  const isUnitRelevant = (name: string): boolean =>
    listOpen().some(({ spec, status }) => spec.unitName === name || status?.units?.includes(name))
  const changes = [
    transfers,
    claims,
    volumes,
    copies,
    { subscribe: pods.subscribe, isRelevant: isPodRelevant },
    { subscribe: units.subscribe, isRelevant: isUnitRelevant },
  ]
  const trigger = createTrigger('volume-transfer trigger', changes, () => {
    for (const transfer of listOpen()) controller.enqueue(keyOf(transfer))
    sweeper.enqueue('all')
  })
  const following: Runnable = {
    name: 'changed transfers',
    start: async (signal) => {
      for (const transfer of transfers.list()) controller.enqueue(keyOf(transfer))
      const unsubscribe = transfers.subscribe((key) => controller.enqueue(key))
      await aborted(signal)
      unsubscribe()
    },
  }
  const observeIn = (namespace: string, signal: AbortSignal): Context => observe(namespace, sources, signal)
  const rebuilds = createRebuilds(options, observeIn)
  const separations = createSeparations(options, observeIn)
  return group('volume-transfers', [budgets, controller, sweeper, following, trigger, rebuilds, separations])
}

function byOpenWork(transfer: Transfer): string {
  return transfer.metadata.finalizers?.length || isRecovering(transfer) || isOpenFailure(transfer) ? 'open' : 'closed'
}

function byTransferMark(object: ApiObject): string[] {
  return heldBy(object) ? ['marked'] : []
}

function advance(sources: Sources): Reconcile {
  return async ({ name: key }, { signal }) => {
    const transfer = sources.transfers.get(key)
    if (transfer === undefined) return DONE
    const cached = observe(namespaceOf(transfer) ?? '', sources, signal)
    const context = await refresh(transfer, cached)
    const latest = findTransfer(transfer.metadata.uid, context.observed)
    const step = latest && plan(latest, context.observed)
    if (step) await apply(step, context)
    return { requeueAfterMs: step ? POLL_MS : FINISHED_POLL_MS }
  }
}

/** Replaces the caches whose lag would make the transfer's next write unsafe. */
async function refresh(transfer: Transfer, cached: Context): Promise<Context> {
  if (!transfer.status?.phase) return await observeForAdmission(cached)
  if (transfer.spec.unitName || isFinished(transfer)) return cached
  const step = plan(transfer, cached.observed)
  return step === undefined || step.do === 'wait' ? cached : await observePods(cached)
}

/** Ends the holds that have outlived their transfers. */
function sweep(sources: Sources): Reconcile {
  return async (_, { signal }) => {
    for (const volume of sources.volumes.inGroup(byTransferMark, 'marked')) {
      const context = observe(claimNamespaceOf(volume) ?? '', sources, signal)
      const step = endOrphanedHold(PersistentVolume, volume, context.observed)
      if (step) await apply(step, context)
    }
    for (const unit of sources.units.inGroup(byTransferMark, 'marked')) {
      const context = observe(UNIT_BACKUP_NAMESPACE, sources, signal)
      const step = endOrphanedHold(Unit, unit, context.observed)
      if (step) await apply(step, context)
    }
    return { requeueAfterMs: SWEEP_MS }
  }
}

function observe(namespace: string, sources: Sources, signal: AbortSignal): Context {
  const { client, events, transfers, machines, claims, volumes, copies, pods, units } = sources
  const observed: Observed = {
    transfers: transfers.inGroup(namespaceOf, namespace),
    machines: machines.list(),
    getBackup: () => undefined,
    listBackups: () => [],
    getClaim: (name = '') => claims.get(`${namespace}/${name}`),
    listClaims: () => claims.inGroup(namespaceOf, namespace),
    listCopies: () => copies.inGroup(namespaceOf, namespace),
    listRelocatedCopies: () =>
      copies
        .inGroup(namespaceOf, UNIT_BACKUP_NAMESPACE)
        .filter(({ spec }) => spec.owner.namespace === namespace && namespace !== UNIT_BACKUP_NAMESPACE),
    listVolumes: () => volumes.inGroup(claimNamespaceOf, namespace),
    getVolume: (name = '') => volumes.get(name),
    getUnit: (name = '') => units.get(name),
    listClaimPods: (name = '') => pods.inGroup(claimKeysOf, `${namespace}/${name}`),
    listUnits: () => units.list(),
    listScheduled: () => [...units.list(), ...asUnits(pods.list())],
    getClaimScope: () => ({
      namespace,
      pods: pods.inGroup(namespaceOf, namespace),
      workloads: WORKLOAD_INFORMERS.flatMap((name) => sources[name].list()),
    }),
    getBudgetLookups: (overlay) =>
      createBudgetLookups({ ...sources, ownersIn: (name) => createOwnerLookup(name, sources) }, overlay),
    now: new Date(),
  }
  return { client, events, observed, call: { namespace, signal } }
}

/** Reads the transfers from the server, because the cache may lack the previous admission, and a group has one leader. */
async function observeForAdmission(context: Context): Promise<Context> {
  const { client, call } = context
  const { items: transfers } = await client.list(VolumeTransfer, call)
  const hasRestore = transfers.some(({ spec, status }) => spec.backupName && !status?.phase)
  const backups = hasRestore ? (await client.list(VolumeBackup, call)).items : []
  const getBackup: Observed['getBackup'] = (name) => backups.find(({ metadata }) => metadata.name === name)
  return { ...context, observed: { ...context.observed, transfers, getBackup, listBackups: () => backups } }
}

/** Reads the pods from the server, because one that the cache shows as unscheduled, or lacks, may already be writing. */
async function observePods(context: Context): Promise<Context> {
  const { client, call } = context
  const { items: pods } = await client.list(Pod, call)
  const listClaimPods: Observed['listClaimPods'] = (name = '') =>
    pods.filter((pod) => claimKeysOf(pod).includes(`${call.namespace}/${name}`))
  return { ...context, observed: { ...context.observed, listClaimPods } }
}
