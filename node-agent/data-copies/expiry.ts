/**
 * Reports until when this machine keeps each copy that expires. The controller decides whether a copy may go at all, and
 * the machine decides when: after its undo period or, while its disk is filling up, oldest first.
 */
import type { Logger } from 'pino'
import type { DataCopy } from '../../crds/machine/data-copy.ts'
import { ignoreApiError } from '../../lib/client/api-error.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import { type Informer, keyOf } from '../../lib/client/informer.ts'
import { createController, DONE, type Reconcile } from '../../lib/controller/controller.ts'
import { group, type Runnable } from '../../lib/controller/runnable.ts'
import { type Copy, isAvailable, isKept } from '../../lib/domain/data-copies/copies.ts'
import { UNDO_PERIOD_MS } from '../../lib/domain/data-copies/deleted-claims.ts'
import { findMountPoint, listMountPoints } from '../../lib/os/mount-points.ts'
import { groupBy } from '../../lib/util/group-by.ts'
import type { ErasureCause } from './erase.ts'
import { patchReport } from './report.ts'
import { endUndoPeriod, ensureUndoPeriod, isDiskFilling } from './undo-periods.ts'

interface Options {
  readonly client: ApiClient
  readonly dataDir: string
  readonly evictionHard?: string | undefined
  readonly log: Logger
}

/** When each copy was offered to the controller for the sake of its disk, by name. */
type Offers = Map<string, number>

const DISK_CHECK_MS = 10_000
const COALESCE_MS = 1_000
const MAX_BATCH_SIZE = 32
/** How long an offer holds back the next one. The controller does not accept a copy that may be the only one. */
const ACCEPTANCE_TIMEOUT_MS = 15_000
const ERASURE_TIMEOUT_MS = 600_000
const ALL_DISKS = 'all'

/** Takes a copy that the controller has discarded. Undefined while its undo period lasts. */
export async function findErasureCause(copy: Copy, dataDir: string): Promise<ErasureCause | undefined> {
  const { isEmpty, keepUntil } = copy.status?.report ?? {}
  if (copy.spec.discard) return 'Named'
  if (isEmpty) return 'Empty'
  const endMs = await ensureUndoPeriod(dataDir, copy.metadata.name)
  if (endMs <= Date.now()) return 'Expired'
  return keepUntil === formatOffer(endMs) ? 'DiskLow' : undefined
}

/** The start of the undo period, which the report of an earlier period in a restored backup cannot match. */
function formatOffer(periodEndMs: number): string {
  return new Date(periodEndMs - UNDO_PERIOD_MS).toISOString()
}

export function createExpiry(copies: Informer<DataCopy>, options: Options): Runnable {
  const { dataDir, log } = options
  const offers: Offers = new Map()
  const reports = createController({
    name: 'undo periods',
    reconcile: reportExpiry(copies, offers, options),
    workers: 4,
    log,
  })
  const relieve = relieveDisks(copies, offers, reports.enqueue, options)
  const disks = createController({ name: 'space of deleted data', reconcile: relieve, log })
  copies.subscribe((key, previous) => {
    const copy = copies.get(key)
    if (copy) reports.enqueue(key)
    if (copy?.status?.report?.keepUntil) disks.enqueueAfter(ALL_DISKS, COALESCE_MS)
    if (copy || previous === undefined) return
    const { name } = previous.metadata
    if (offers.delete(name)) disks.enqueue(ALL_DISKS)
    // A record also disappears with its namespace, and the period continues in the next one.
    if (previous.status?.report?.state === 'Removed')
      endUndoPeriod(dataDir, name).catch((err: unknown) => log.debug({ err, copy: name }, 'undo period not removed'))
  })
  return group('expiry of copies', [reports, disks])
}

function reportExpiry(copies: Informer<DataCopy>, offers: Offers, options: Options): Reconcile {
  return async ({ name: key }, { signal }) => {
    const copy = copies.get(key)
    const { role, report } = copy?.status ?? {}
    if (copy === undefined || copy.spec.inferred || role === undefined || report?.state === 'Removed') return DONE
    if (role === 'Discarded' && (await findErasureCause(copy, options.dataDir))) return DONE
    const keepUntil = await syncUndoPeriod(copy, offers, options.dataDir)
    // After a conflict, the changed record triggers another check.
    if (keepUntil !== report?.keepUntil)
      await patchReport(options.client, copy, { keepUntil: keepUntil ?? null }, signal).catch(ignoreApiError(404, 409))
    return DONE
  }
}

/** Resolves with the time to report. A copy that is needed again, or is reported as a problem, later gets a new period. */
async function syncUndoPeriod(copy: Copy, offers: Offers, dataDir: string): Promise<string | undefined> {
  const { name } = copy.metadata
  const { role, keepUntil } = copy.status ?? {}
  if (keepUntil === undefined && role !== 'Discarded') {
    offers.delete(name)
    await endUndoPeriod(dataDir, name)
    return undefined
  }
  // The user's date is stored on the machine too, because the record can disappear with its namespace.
  const endMs = await ensureUndoPeriod(dataDir, name, Date.parse(copy.spec.keepUntil ?? '') || 0)
  if (offers.has(name)) return formatOffer(endMs)
  const serverMs = copy.spec.keepUntil ? 0 : Date.parse(keepUntil ?? '') || 0
  return new Date(Math.max(endMs, serverMs)).toISOString()
}

function relieveDisks(
  copies: Informer<DataCopy>,
  offers: Offers,
  onOfferChange: (key: string) => void,
  { evictionHard }: Options,
): Reconcile {
  /** By mount point. Each batch that does not suffice doubles the next, so at most twice the need is erased. */
  const batchSizes = new Map<string, number>()
  const offerOldest = (mountPoint: string, onDisk: readonly Copy[]): void => {
    const size = batchSizes.get(mountPoint) ?? 1
    const batch = listCandidates(onDisk, offers, Date.now()).slice(0, size)
    if (batch.length > 0) batchSizes.set(mountPoint, Math.min(2 * size, MAX_BATCH_SIZE))
    for (const copy of batch) {
      offers.set(copy.metadata.name, Date.now())
      onOfferChange(keyOf(copy))
    }
  }
  const withdrawOffers = (mountPoint: string, onDisk: readonly Copy[]): void => {
    batchSizes.delete(mountPoint)
    for (const copy of onDisk) if (offers.delete(copy.metadata.name)) onOfferChange(keyOf(copy))
  }
  return async () => {
    const expiring = copies.list().filter(({ status }) => status?.report?.keepUntil && status.report.paths?.length)
    if (expiring.length === 0) {
      batchSizes.clear()
      return DONE
    }
    const mountPoints = await listMountPoints()
    const findDisk = ({ status }: Copy): string => findMountPoint(status?.report?.paths?.[0] ?? '/', mountPoints)
    for (const [mountPoint, onDisk] of groupBy(expiring, findDisk))
      if (await isDiskFilling(mountPoint, evictionHard)) offerOldest(mountPoint, onDisk)
      else withdrawOffers(mountPoint, onDisk)
    return { requeueAfterMs: DISK_CHECK_MS }
  }
}

/** Oldest first, and none while the previous batch is in progress. A copy that a user keeps longer is never offered. */
function listCandidates(copies: readonly Copy[], offers: Offers, nowMs: number): Copy[] {
  const isInProgress = (copy: Copy): boolean => {
    const waitedMs = nowMs - (offers.get(copy.metadata.name) ?? 0)
    return waitedMs < (isKept(copy) ? ACCEPTANCE_TIMEOUT_MS : ERASURE_TIMEOUT_MS)
  }
  if (copies.some(isInProgress)) return []
  const endMs = ({ status }: Copy): number => Date.parse(status?.report?.keepUntil ?? '')
  const candidates = copies
    .filter((copy) => isKept(copy) && isAvailable(copy) && !offers.has(copy.metadata.name))
    .filter(({ spec }) => spec.keepUntil === undefined || Date.parse(spec.keepUntil) <= nowMs)
  return candidates.sort((a, b) => endMs(a) - endMs(b))
}
