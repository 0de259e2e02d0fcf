/**
 * Defragments the local etcd member, and restarts it after the CA certificate was renewed. Both pause the member, so
 * they run under a lock, and only while all members are healthy.
 */
import { statfs } from 'node:fs/promises'
import type { Logger } from 'pino'
import { Secret } from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { runLoop } from '../../lib/controller/loop.ts'
import { CA_ROTATION_NAMESPACE, CA_ROTATION_SECRET } from '../../lib/domain/access/ca-rotation.ts'
import type { MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import type { Registry } from '../registry/registry.ts'
import { createMaintenanceLock } from './maintenance-lock.ts'
import {
  type DatabaseSize,
  findClusterObstacle,
  findDefragmentationObstacle,
  isFragmented,
} from './maintenance-plan.ts'

export interface LocalMember {
  readonly name: string
  readonly directory: string
  readonly quotaBytes: number
  readSize(signal: AbortSignal): Promise<DatabaseSize>
  defragment(signal: AbortSignal): Promise<void>
  hasOutdatedCa(): boolean
  /** Restarts etcd, and resolves when it serves again. */
  reloadCa(): Promise<void>
}

interface MaintenanceDeps {
  readonly registry: Registry
  readonly local: LocalMember
  readonly members: () => Promise<{ readonly members: readonly MemberReport[] }>
  readonly log: Logger
}

interface Task {
  readonly name: string
  findObstacle?(memberCount: number): string | undefined
  run(): Promise<void>
}

const CHECK_INTERVAL_MS = 15_000
const LOCK_RETRY: Result = { requeueAfterMs: 3_000 }
const FAILURE_BACKOFF = { firstMs: CHECK_INTERVAL_MS, maxMs: 600_000 }
const CA_ROTATION = { kind: Secret as Kind, namespace: CA_ROTATION_NAMESPACE, name: CA_ROTATION_SECRET }

export function runMaintenance(deps: MaintenanceDeps, signal: AbortSignal): Promise<void> {
  const { registry, local, log } = deps
  const lock = createMaintenanceLock(registry, local.name)
  let lastObstacle: string | undefined
  const isSafe = async (task: Task): Promise<boolean> => {
    const { members } = await deps.members()
    const obstacle = findClusterObstacle(members) ?? task.findObstacle?.(members.length)
    if (obstacle && obstacle !== lastObstacle) log.warn({ task: task.name, obstacle }, 'etcd maintenance is postponed')
    lastObstacle = obstacle
    return obstacle === undefined
  }
  const sync = async (): Promise<Result> => {
    await lock.release()
    // A CA rotation restarts the members in an order of its own.
    if (registry.find(CA_ROTATION) !== undefined) return DONE
    const task = await findTask(local, signal)
    if (task === undefined || !(await isSafe(task))) return DONE
    if (!(await lock.acquire())) return LOCK_RETRY
    // Another member may have had its turn since the first check.
    if (await isSafe(task)) {
      const startMs = performance.now()
      // A failure keeps the lock until the next pass, because the member may still be paused.
      await task.run()
      log.info({ task: task.name, durationMs: Math.round(performance.now() - startMs) }, 'etcd maintenance finished')
    }
    await lock.release()
    return DONE
  }
  const onError = (err: unknown): void => log.warn({ err }, 'etcd maintenance failed, will retry')
  const retry = { delayMs: FAILURE_BACKOFF, onError }
  return runLoop({ sync, retry, resyncMs: CHECK_INTERVAL_MS, initialDelayMs: CHECK_INTERVAL_MS }, signal)
}

async function findTask(local: LocalMember, signal: AbortSignal): Promise<Task | undefined> {
  if (local.hasOutdatedCa()) return { name: 'CA reload', run: local.reloadCa }
  const size = await local.readSize(signal)
  if (!isFragmented(size, local.quotaBytes)) return undefined
  const disk = await statfs(local.directory)
  return {
    name: 'defragmentation',
    findObstacle: (memberCount) => findDefragmentationObstacle(size, memberCount, disk.bavail * disk.bsize),
    run: () => local.defragment(signal),
  }
}
