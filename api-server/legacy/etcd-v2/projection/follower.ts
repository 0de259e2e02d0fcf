/**
 * Keeps projected keys in sync with their objects. Level-triggered, so it also catches changes made while no server was
 * running. All servers run it; the first write wins, and the others find nothing to do.
 */
import type { Logger } from 'pino'
import type { Entry } from '../events.ts'
import type { Replica } from '../replica.ts'
import type { Answer, Writer } from '../writer.ts'
import type { ProjectedKeys } from './projected-keys.ts'
import { locate, mayAffectProjection } from './projection.ts'
import { isAligned } from './projector.ts'

export interface Following {
  close(): void
}

/** Keys that are derived from objects, but share a directory with client keys. */
interface DerivedKeys {
  /** All keys that may need a sync. */
  keys(): Iterable<string>
  concerns(key: string): boolean
  /** Also true for unrelated keys. */
  isAligned(key: string): boolean
  follow(onChange: (keys: Iterable<string>) => void): () => void
}

interface Followed {
  readonly shown: ProjectedKeys
  readonly beside: readonly DerivedKeys[]
  readonly replica: Replica
  readonly writer: Writer
  readonly log: Logger
}

const RETRY_MS = 1_000
/** A safety net; every change normally triggers a sync. */
const RESYNC_INTERVAL_MS = 60_000
const STORE_FAILED = 300

/** Resolves after the initial sync has attempted every key once. */
export async function follow(followed: Followed): Promise<Following> {
  const { shown, beside, replica } = followed
  const follower = new Follower(followed)
  const unfollow = [shown, ...beside].map((source) => source.follow((keys) => follower.lookAt(keys)))
  replica.onApplied = (entries) => follower.heard(entries)
  await follower.lookAtAll()
  const resyncTimer = setInterval(() => void follower.lookAtAll(), RESYNC_INTERVAL_MS)
  return {
    close: () => {
      clearInterval(resyncTimer)
      for (const stop of unfollow) stop()
      replica.onApplied = undefined
      follower.close()
    },
  }
}

class Follower {
  readonly #followed: Followed
  /** Keys being synced. True means that the key changed meanwhile and must be synced again. */
  readonly #pending = new Map<string, boolean>()
  readonly #retries = new Set<NodeJS.Timeout>()
  #closed = false

  constructor(followed: Followed) {
    this.#followed = followed
  }

  heard(entries: readonly Entry[] | 'everything'): void {
    if (entries === 'everything') {
      void this.lookAtAll()
      return
    }
    const { shown, beside } = this.#followed
    for (const { key, tookDir } of entries) {
      if (beside.some((each) => each.concerns(key))) this.lookAt([key])
      else if (tookDir) for (const each of beside) this.lookAt(each.keys())
      if (!mayAffectProjection(shown.projections, key)) continue
      const location = locate(shown.projections, key)
      if (location.is === 'object') this.lookAt([key])
      else if (location.is === 'above' && tookDir) void this.lookAtAll()
    }
  }

  lookAt(keys: Iterable<string>): void {
    for (const key of keys) void this.#look(key)
  }

  async lookAtAll(): Promise<void> {
    const { shown, beside } = this.#followed
    const keys = shown.projections.flatMap((each) => [...shown.keysOf(each)])
    const others = beside.flatMap((each) => [...each.keys()])
    await Promise.all([...keys, ...others].map((key) => this.#look(key)))
  }

  close(): void {
    this.#closed = true
    for (const timer of this.#retries) clearTimeout(timer)
  }

  async #look(key: string): Promise<void> {
    if (this.#closed) return
    if (this.#pending.has(key)) {
      this.#pending.set(key, true)
      return
    }
    if (this.#isAligned(key)) return
    this.#pending.set(key, false)
    const { writer, log } = this.#followed
    const answer = await new Promise<Answer>((settle) => writer.submit({ do: 'align', key }, settle))
    const again = this.#pending.get(key)
    this.#pending.delete(key)
    if (!answer.ok && answer.failure.code === STORE_FAILED) this.#retry(key)
    else if (again) void this.#look(key)
    else if (!answer.ok && answer.failure.code !== 100)
      log.warn({ key, failure: answer.failure }, 'failed to project an object to an etcd v2 key')
  }

  #isAligned(key: string): boolean {
    const { shown, beside, replica } = this.#followed
    if (mayAffectProjection(shown.projections, key)) return isAligned(replica.tree.get(key), shown.at(key))
    return beside.every((each) => each.isAligned(key))
  }

  #retry(key: string): void {
    if (this.#closed) return
    const timer = setTimeout(() => {
      this.#retries.delete(timer)
      void this.#look(key)
    }, RETRY_MS)
    this.#retries.add(timer)
  }
}
