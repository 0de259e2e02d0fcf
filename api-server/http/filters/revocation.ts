/**
 * Ends long-running requests when their credential is revoked or expires. A watch, log or shell can stay open for days.
 * Each credential depends on a few objects (a user, a Machine, a ServiceAccount, a bound object), which are watched in
 * the cache instead of being polled.
 */

import type { Credential } from '../../../crds/access/identity.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { scheduleAt } from '../../../lib/time/clock.ts'
import type { Entry } from '../../registry/entry.ts'
import { unauthorized } from '../../registry/errors.ts'
import type { ObjectLocation, Registry } from '../../registry/registry.ts'

export class RevocationWatcher {
  readonly #registry: Registry
  /** Collects the objects that are read while `#collectDependencies` runs. */
  #dependencies: ObjectLocation[] | undefined

  constructor(registry: Registry) {
    this.#registry = registry
  }

  /** Authenticators must read all objects through this method, so that their dependencies are tracked. */
  find(place: ObjectLocation): Entry | undefined {
    this.#dependencies?.push(place)
    return this.#registry.find(place)
  }

  /** Calls `end` once, when `identify` throws or its credential expires. Returns a cancel function. */
  watchCredential(identify: () => Credential, end: (why: unknown) => void): () => void {
    let cancelTimer = (): void => {}
    const cancels = this.#collectDependencies(identify).map((place) => this.#onChange(place, () => recheck()))
    const forget = (): void => {
      cancelTimer()
      for (const cancel of cancels) cancel()
    }
    const finish = (why: unknown): void => {
      forget()
      end(why)
    }
    const recheck = (): void => {
      cancelTimer()
      try {
        const { expiresAtMs } = identify()
        if (expiresAtMs !== Number.POSITIVE_INFINITY)
          cancelTimer = scheduleAt(expiresAtMs, () => finish(unauthorized(TOKEN_EXPIRED)))
      } catch (error) {
        finish(error)
      }
    }
    recheck()
    return forget
  }

  #collectDependencies(identify: () => unknown): readonly ObjectLocation[] {
    const dependencies: ObjectLocation[] = []
    this.#dependencies = dependencies
    try {
      identify()
    } catch {
      // `watchCredential` calls it again once the watches are set up.
    } finally {
      this.#dependencies = undefined
    }
    return dependencies
  }

  #onChange({ kind, namespace, name }: ObjectLocation, recheck: () => void): () => void {
    const deliver = ({ entry, previous }: { entry: Entry | undefined; previous: Entry | undefined }): void => {
      if ((entry ?? previous)?.namespace === namespace) recheck()
    }
    const { watchers } = this.#registry.feed.cache(kind as Kind)
    return watchers.add({ deliver }, [{ path: 'metadata.name', value: name, equal: true }])
  }
}

const TOKEN_EXPIRED = 'Unauthorized: the token has expired'
