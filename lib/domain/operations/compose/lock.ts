/**
 * Lets one deployment or command at a time change a project. The lock is a Lease in its namespace, because that is all
 * that a command of release 0.5.0 knows. It exists while it is held.
 */

import { hostname } from 'node:os'
import type { Lease } from '../../../../crds/index.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { ignoreApiError, isApiError } from '../../../client/api-error.ts'
import { isPermissionDenied } from '../../../client/message-compat.ts'
import { LEASES, NAMESPACES } from '../../../client/resources.ts'
import { sleep, systemClock } from '../../../time/clock.ts'
import { printable } from '../../../util/printable.ts'
import { LOCK_NAME, namespaceName, ownedByNamespace } from '../../compose/names.ts'
import { follow } from '../client/follow.ts'
import { createObject, type Draft, deleteObject, patchObject, readObjectIfExists } from '../client/objects.ts'
import type { ApiSession, UserApi } from '../client/session.ts'
import { ProjectError } from './error.ts'

const LEASE_SECONDS = 15
const RENEW_INTERVAL_MS = 3_000
/** How long after a renewal a write may start. The rest of the lease is the time for it to arrive. */
const WRITE_WINDOW_MS = 7_000
const REQUEST_TIMEOUT_MS = 10_000
const NAMESPACE_DELETION_MS = 60_000

export interface LockHolder {
  /** Unique, because a holder adopts a Lease that has its identity. */
  readonly identity: string
  /** How long the lock outlasts its last renewal. */
  readonly leaseSeconds: number
}

/** Runs `work` under the lock. The session that it gets refuses to write once the lock is lost. */
export async function withProjectLock<Session extends ApiSession, T>(
  session: Session,
  projectName: string,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const lock = new ProjectLock(session, projectName)
  try {
    while ((await lock.tryAcquire(session.signal)) === 'busy') await lock.waitUntilFree(session.signal)
    return await work(lock.session)
  } finally {
    await lock.release()
  }
}

export class ProjectLock<Session extends ApiSession = ApiSession> {
  /** Refuses to write once the lock is lost. */
  readonly session: Session
  readonly #api: UserApi
  readonly #namespace: string
  /** Undefined for a command, which cannot continue in another process. */
  readonly #holder: LockHolder | undefined
  readonly #lost = new AbortController()
  #renewal = new AbortController()
  /** The Lease's UID while the lock is held. */
  #uid: string | undefined
  #sinceRenewalMs = startStopwatch()

  constructor(session: Session, projectName: string, holder?: LockHolder) {
    const { api } = session
    this.#api = api
    this.#namespace = namespaceName(projectName)
    this.#holder = holder
    const request: UserApi['request'] = async (method, path, call) => {
      if (method !== 'GET') await this.#confirmHeld()
      // biome-ignore lint/plugin: wraps the transport, to refuse writes once the lock is lost
      return await api.request(method, path, call)
    }
    this.session = { ...session, api: { ...api, request } }
  }

  /** Aborts when another command has taken the lock over. */
  get lost(): AbortSignal {
    return this.#lost.signal
  }

  /** Deletes a Lease that stays unchanged for its duration. No timestamp is compared, so clocks need not agree. */
  async waitUntilFree(signal: AbortSignal, untilMs = Number.POSITIVE_INFINITY): Promise<void> {
    const namespace = this.#namespace
    const readLease = () => readObjectIfExists(this.#api, LEASES, LOCK_NAME, { namespace, signal })
    const initial = await readLease().catch(ignoreApiError(403))
    if (initial === undefined) return
    let seenVersion: string | undefined
    let unchangedSinceMs = 0
    const restartExpiry = (error: unknown): never => {
      seenVersion = undefined
      throw error
    }
    const deleteIfExpired = async ({ metadata: { uid, resourceVersion }, spec }: Lease): Promise<undefined> => {
      if (resourceVersion !== seenVersion) unchangedSinceMs = performance.now()
      seenVersion = resourceVersion
      const durationMs = (spec?.leaseDurationSeconds ?? LEASE_SECONDS) * 1_000
      if (performance.now() - unchangedSinceMs <= durationMs) return
      const options = { namespace, preconditions: { uid, resourceVersion }, signal }
      await deleteObject(this.#api, LEASES, LOCK_NAME, options).catch(ignoreApiError(404, 409)).catch(restartExpiry)
    }
    const describeHolder = ({ spec }: Lease): string =>
      `${printable(String(spec?.holderIdentity))}, which is changing the project ${namespace}`
    await follow(
      { signal, out: this.session.out },
      {
        subject: 'the lock',
        initial,
        // The holder cannot renew while the server is unavailable.
        read: () => readLease().catch(restartExpiry),
        check: deleteIfExpired,
        describe: (lease) => `waiting for ${describeHolder(lease)}${describeCancellation(lease)}`,
        onDeleted: () => undefined,
        timeoutMs: untilMs - performance.now(),
        onTimeout: (lease) => {
          throw new ProjectError(`timed out waiting for ${describeHolder(lease)}`)
        },
      },
    )
    await this.#waitForNamespace(signal, untilMs)
  }

  /** Waits for the end of a deletion of the project, whose Lease disappears shortly before the namespace. */
  async #waitForNamespace(signal: AbortSignal, untilMs: number): Promise<void> {
    await follow(
      { signal, out: this.session.out },
      {
        subject: `namespace/${this.#namespace}`,
        read: () => readObjectIfExists(this.#api, NAMESPACES, this.#namespace, { signal }),
        check: ({ metadata }) => !metadata.deletionTimestamp || undefined,
        onDeleted: () => true,
        timeoutMs: Math.min(untilMs - performance.now(), NAMESPACE_DELETION_MS),
        onTimeout: () => true,
      },
    )
  }

  /** `unavailable` means that the namespace is missing or being deleted, or that the caller may not create Leases. */
  async tryAcquire(signal: AbortSignal): Promise<'acquired' | 'busy' | 'unavailable'> {
    const owner = await readObjectIfExists(this.#api, NAMESPACES, this.#namespace, { signal })
    if (owner === undefined || owner.metadata.deletionTimestamp) return 'unavailable'
    this.#sinceRenewalMs = startStopwatch()
    try {
      const draft = newLease(owner, this.#holder ?? { identity: describeCommand(), leaseSeconds: LEASE_SECONDS })
      this.#hold(await createObject(this.#api, LEASES, draft, { namespace: this.#namespace, signal }))
      return 'acquired'
    } catch (error) {
      if (isApiError(error, 409)) return (await this.#adopt(signal)) ? 'acquired' : 'busy'
      if (!isApiError(error, 403) || !isPermissionDenied(error)) throw error
      const problem = 'the project is not locked against concurrent changes, because you may not create leases'
      this.session.out.note(`Warning: ${problem}`)
      return 'unavailable'
    }
  }

  /** Continues to hold the lock that a previous process has acquired. If it has expired meanwhile, it is lost. */
  async resume(signal: AbortSignal): Promise<void> {
    if (!(await this.#adopt(signal))) this.#lose()
  }

  /** Leaves the Lease in place, for another process to resume or delete. */
  stopRenewing(): void {
    this.#renewal.abort()
  }

  /** Never rejects, because a Lease that stays behind expires. */
  async release(): Promise<void> {
    const uid = this.#uid
    this.#uid = undefined
    this.stopRenewing()
    if (uid === undefined || this.lost.aborted) return
    await deleteObject(this.#api, LEASES, LOCK_NAME, {
      namespace: this.#namespace,
      preconditions: { uid },
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    }).catch(() => undefined)
  }

  async #adopt(signal: AbortSignal): Promise<boolean> {
    if (this.#holder === undefined) return false
    const lease = await readObjectIfExists(this.#api, LEASES, LOCK_NAME, { namespace: this.#namespace, signal })
    if (lease?.spec?.holderIdentity !== this.#holder.identity) return false
    this.#hold(lease)
    // A waiter may be about to delete it.
    await this.#renew()
    return true
  }

  #hold({ metadata }: Lease): void {
    this.#uid = metadata.uid
    this.#renewal = new AbortController()
    void this.#keepRenewing(this.#renewal.signal)
  }

  /** A failed renewal does not end the command, which can thus outlast a restart of the server. */
  async #keepRenewing(signal: AbortSignal): Promise<void> {
    // biome-ignore lint/plugin: renews the lease periodically
    while (!this.lost.aborted && (await sleep(systemClock, RENEW_INTERVAL_MS, signal)))
      await this.#renew().catch(() => undefined)
  }

  async #confirmHeld(): Promise<void> {
    if (this.#uid !== undefined && this.#sinceRenewalMs() > WRITE_WINDOW_MS) await this.#renew()
    this.lost.throwIfAborted()
  }

  async #renew(): Promise<void> {
    const uid = this.#uid
    const sinceRequestMs = startStopwatch()
    try {
      await patchObject(this.#api, LEASES, LOCK_NAME, {
        namespace: this.#namespace,
        // The UID makes the request fail on the Lease of another holder.
        body: { metadata: { uid }, spec: { renewTime: microTime() } },
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      })
      this.#sinceRenewalMs = sinceRequestMs
    } catch (error) {
      if (!isApiError(error, 404, 409, 422)) throw error
      // A renewal can be in flight during the release.
      if (this.#uid === uid) this.#lose()
    }
  }

  #lose(): void {
    const problem = `this command has lost its lock on the project ${this.#namespace}, which another one may be changing`
    this.#lost.abort(new ProjectError(`${problem}; check "flotilla compose ps", and run it again`))
  }
}

/** The command of a Rollout may be long gone. */
function describeCancellation({ spec }: Lease): string {
  const [, namespace, name] = /^rollout\/([\w-]+)\/([\w.-]+) /.exec(spec?.holderIdentity ?? '') ?? []
  return name === undefined ? '' : `; to cancel that, run: flotilla delete rollout/${name} -n ${namespace}`
}

/** Lets a user who waits for a command find it. */
export function describeCommand(): string {
  const { USER: user } = process.env
  return `${user ? `${user}@` : ''}${hostname()} (pid ${process.pid})`
}

function newLease(namespace: ApiObject, { identity, leaseSeconds }: LockHolder): Draft<Lease> {
  return {
    metadata: { name: LOCK_NAME, ownerReferences: ownedByNamespace(namespace.metadata) },
    spec: { holderIdentity: identity, leaseDurationSeconds: leaseSeconds, acquireTime: microTime() },
  }
}

function microTime(): string {
  return new Date().toISOString().replace('Z', '000Z')
}

/** Reads both clocks, because the monotonic one stops while a laptop sleeps, and the wall clock can be set back. */
function startStopwatch(): () => number {
  const [monotonicMs, wallMs] = [performance.now(), Date.now()]
  return () => Math.max(performance.now() - monotonicMs, Date.now() - wallMs)
}
