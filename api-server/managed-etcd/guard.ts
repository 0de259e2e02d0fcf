/** Takes the local member out of the cluster's work when its data is damaged or its disk has failed. */
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { ConsistencyCheck } from './consistency.ts'
import { runDiskWatchdog } from './disk-watchdog.ts'
import { recordFailure } from './failures.ts'
import type { StoreRouting } from './routing.ts'
import { SelfComparison } from './self-comparison.ts'
import type { MemberContext, Started } from './start.ts'

interface GuardDeps {
  readonly urls: () => readonly string[]
  readonly tls: EtcdTls
  readonly routing: StoreRouting
}

export interface MemberGuard {
  readonly consistency: ConsistencyCheck
  /** Resolves with the reason why the server must stop. */
  readonly failed: Promise<Error>
  /** Rejects if the member is damaged, and otherwise starts the periodic checks. */
  start(signal: AbortSignal): Promise<void>
  /** Waits for those checks after the stop signal, stops etcd, and saves a single member's hash. */
  stopMember(): Promise<void>
}

/** Time limit for hashing etcd's data at shutdown. On timeout, the previous hash is saved. */
const LAST_HASH_TIMEOUT_MS = 5_000

export function createMemberGuard(
  { options: { log }, data }: MemberContext,
  { child, member }: Started,
  { urls, tls, routing }: GuardDeps,
  stopSignal: AbortSignal,
): MemberGuard {
  const { name, clientUrl: ownUrl } = member
  let reportFailure: (error: Error) => void
  const failed = new Promise<Error>((resolve) => {
    reportFailure = resolve
  })
  const onFailure = (error: Error): void => {
    // On a hung disk, neither the server nor etcd can finish its shutdown.
    log.error(error.message)
    routing.exclude([ownUrl])
    child.stop().catch((err: unknown) => log.warn({ err }, 'failed to stop etcd'))
    reportFailure(error)
  }
  const onOwnDamage = async (message: string): Promise<void> =>
    onFailure(await recordFailure({ kind: 'damaged', message }, member, data))
  const onDamagedUrls = routing.exclude
  const selfComparison = new SelfComparison(data.path, ownUrl, tls)
  const consistency = new ConsistencyCheck(
    { name, urls, tls, log, selfComparison, onOwnDamage, onDamagedUrls },
    stopSignal,
  )
  const loops: Promise<void>[] = []
  return {
    consistency,
    failed,
    async start(signal) {
      await selfComparison.load()
      await consistency.checkAtStartup(signal)
      await selfComparison.removeFile().catch((err: unknown) => log.warn({ err }, 'failed to remove the hash of etcd'))
      if (consistency.isOwnDamaged) throw await failed
      loops.push(consistency.run(), runDiskWatchdog({ directory: data.path, ownUrl, urls, tls, onFailure }, stopSignal))
    },
    async stopMember() {
      await Promise.all(loops)
      await consistency.checkAtStop(AbortSignal.timeout(LAST_HASH_TIMEOUT_MS))
      await child.stop()
      await selfComparison.save().catch((err: unknown) => log.warn({ err }, 'failed to save the hash of etcd'))
    },
  }
}
