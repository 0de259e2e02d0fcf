/** Lets one command at a time change a project. The lock is a Lease in its namespace, which exists while it is held. */

import { hostname } from 'node:os'
import type { Lease } from '../../crds/index.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { ignoreApiError, isApiError } from '../../lib/client/api-error.ts'
import { isPermissionDenied } from '../../lib/client/message-compat.ts'
import { LEASES, NAMESPACES } from '../../lib/client/resources.ts'
import { namespaceName } from '../../lib/domain/compose/names.ts'
import { follow } from '../../lib/domain/operations/client/follow.ts'
import {
  createObject,
  type Draft,
  deleteObject,
  patchObject,
  readObjectIfExists,
} from '../../lib/domain/operations/client/objects.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { printable } from '../../lib/util/printable.ts'
import type { Api } from '../cli/client/api.ts'
import type { Session } from '../cli/client/session.ts'
import { ProjectError } from './error.ts'
import { createReporter, type Reporter } from './report.ts'

export const LOCK_NAME = 'flotilla-compose'
const LEASE_SECONDS = 15
const RENEW_INTERVAL_MS = 3_000
/** How long after a renewal a write may start. The rest of the lease is the time for it to arrive. */
const WRITE_WINDOW_MS = 7_000
const REQUEST_TIMEOUT_MS = 10_000
const NAMESPACE_DELETION_MS = 60_000

/** Runs `work` under the lock. The session that it gets refuses to write once the lock is lost. */
export async function withProjectLock<T>(
  session: Session,
  projectName: string,
  work: (session: Session) => Promise<T>,
): Promise<T> {
  const lock = new ProjectLock(session, projectName, createReporter(session))
  try {
    while ((await lock.tryAcquire(session.signal)) === 'busy') await lock.waitUntilFree(session.signal)
    return await work(lock.session)
  } finally {
    await lock.release()
  }
}

export class ProjectLock {
  /** Refuses to write once the lock is lost. */
  readonly session: Session
  readonly #api: Api
  readonly #namespace: string
  readonly #report: Reporter
  readonly #lost = new AbortController()
  readonly #released = new AbortController()
  /** The Lease's UID while the lock is held. */
  #uid: string | undefined
  #sinceRenewalMs = startStopwatch()

  constructor(session: Session, projectName: string, report: Reporter) {
    const { api } = session
    this.#api = api
    this.#namespace = namespaceName(projectName)
    this.#report = report
    const request: Api['request'] = async (method, path, call) => {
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
      { signal, out: this.#report },
      {
        subject: 'the lock',
        initial,
        // The holder cannot renew while the server is unavailable.
        read: () => readLease().catch(restartExpiry),
        check: deleteIfExpired,
        describe: (lease) => `waiting for ${describeHolder(lease)}`,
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
      { signal, out: this.#report },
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
      const draft = newLease(owner, this.session.io.env.USER)
      const lease = await createObject(this.#api, LEASES, draft, { namespace: this.#namespace, signal })
      this.#uid = lease.metadata.uid
    } catch (error) {
      if (isApiError(error, 409)) return 'busy'
      if (!isApiError(error, 403) || !isPermissionDenied(error)) throw error
      this.#report.warn('the project is not locked against concurrent changes, because you may not create leases')
      return 'unavailable'
    }
    void this.#keepRenewing()
    return 'acquired'
  }

  /** Never rejects, because a Lease that stays behind expires. */
  async release(): Promise<void> {
    this.#released.abort()
    if (this.#uid === undefined || this.lost.aborted) return
    await deleteObject(this.#api, LEASES, LOCK_NAME, {
      namespace: this.#namespace,
      preconditions: { uid: this.#uid },
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    }).catch(() => undefined)
  }

  /** A failed renewal does not end the command, which can thus outlast a restart of the server. */
  async #keepRenewing(): Promise<void> {
    // biome-ignore lint/plugin: renews the lease periodically
    while (!this.lost.aborted && (await sleep(systemClock, RENEW_INTERVAL_MS, this.#released.signal)))
      await this.#renew().catch(() => undefined)
  }

  async #confirmHeld(): Promise<void> {
    if (this.#uid !== undefined && this.#sinceRenewalMs() > WRITE_WINDOW_MS) await this.#renew()
    this.lost.throwIfAborted()
  }

  async #renew(): Promise<void> {
    const sinceRequestMs = startStopwatch()
    try {
      await patchObject(this.#api, LEASES, LOCK_NAME, {
        namespace: this.#namespace,
        // The UID makes the request fail on the Lease of another holder.
        body: { metadata: { uid: this.#uid }, spec: { renewTime: microTime() } },
        signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      })
      this.#sinceRenewalMs = sinceRequestMs
    } catch (error) {
      if (!isApiError(error, 404, 409, 422)) throw error
      const problem = `this command has lost its lock on the project ${this.#namespace}, which another one may be changing`
      this.#lost.abort(new ProjectError(`${problem}; check "flotilla compose ps", and run it again`))
    }
  }
}

/** An object with an owner does not keep `delete` or a revert from removing the namespace. */
function newLease({ metadata: { name, uid } }: ApiObject, user: string | undefined): Draft<Lease> {
  const holderIdentity = `${user ? `${user}@` : ''}${hostname()} (pid ${process.pid})`
  return {
    metadata: { name: LOCK_NAME, ownerReferences: [{ apiVersion: 'v1', kind: NAMESPACES.kind, name, uid }] },
    spec: { holderIdentity, leaseDurationSeconds: LEASE_SECONDS, acquireTime: microTime() },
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
