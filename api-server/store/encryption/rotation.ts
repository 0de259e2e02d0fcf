/**
 * Rotates the Secret encryption keys. Every Secret write compares the key record's revision, so no server uses an old
 * key once a new one is added. The rotation then re-encrypts the remaining Secrets, compacts the history and drops the
 * old keys. All state is in the store, so any server can resume an interrupted rotation.
 */
import type { Logger } from 'pino'
import type { SecretsReport } from '../../../lib/domain/server-api/secret-keys.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { batches } from '../../../lib/util/batches.ts'
import type { KeyValue, Operation, Range, Store } from '../store.ts'
import type { Keyring } from './keys.ts'
import {
  caFingerprint,
  encodeWrappedRecord,
  KEY_RECORD,
  SECRET_HISTORY,
  SECRETS,
  type SecretKeys,
  withNewKey,
} from './record.ts'
import { parseEncryptedValue } from './value.ts'

export interface RotationDeps {
  /** The underlying store, with encrypted values. */
  readonly store: Store
  readonly keyring: Keyring
  /** PEM, the newest first. */
  readonly authorityKeys: () => readonly string[]
  /** Servers on the same store that could not decrypt this server's Secrets. */
  readonly incompatibleServers: () => Promise<readonly string[]>
  readonly log: Pick<Logger, 'info' | 'warn'>
  /** Time for paginated lists to finish before the history is compacted. Only tests set it. */
  readonly graceMs?: number
}

const PAGE = 500
/** Concurrent writes share one disk sync. */
const REWRITE_CONCURRENCY = 64
const RETRY_MS = 5_000
const GRACE_MS = 2_000
/** How long other servers leave a rotation to the server that started it. */
const TAKE_OVER_MS = 30_000
const BLOCKED_RETRY_MS = 60_000
/** AES-GCM with random nonces is safe for 2^32 messages per key. The store's revision count bounds a key's use. */
const MAX_WRITES = 2n ** 32n

export class Rotation {
  readonly #deps: RotationDeps
  /** True at startup, because a new process cannot know whether another server is rotating. */
  #ownsRotation = true

  constructor(deps: RotationDeps) {
    this.#deps = deps
  }

  /** The reason why the first key cannot be created yet, if any. */
  async obstacle(): Promise<string | undefined> {
    const { store, keyring, incompatibleServers } = this.#deps
    if (keyring.record !== undefined || store.shared === undefined) return undefined
    const others = await incompatibleServers()
    if (others.length === 0) return undefined
    return `other servers use this store that run an older release or have another certificate authority: ${others.join(', ')}; upgrade them, or give them ca.key and ca.crt of this one`
  }

  /** Creates the first key, unless some server could not read encrypted values. */
  async begin(): Promise<void> {
    if (this.#deps.store.shared?.allowsOlderReleases || (await this.obstacle()) !== undefined) return
    if (this.#deps.keyring.record === undefined) await this.#write(withNewKey({ keys: [] }))
  }

  /** Adds a new key, or the first one. Does nothing more while a rotation is in progress. */
  async rotate(): Promise<void> {
    const { store, keyring } = this.#deps
    this.#ownsRotation = true
    if (keyring.record === undefined) {
      await store.shared?.lockOutOlderReleases()
      await this.begin()
    } else if (keyring.record.isSettled) await this.#write(withNewKey(keyring.record))
  }

  /** Call before writing a Secret: creates the first key, or rotates one that may have reached MAX_WRITES. */
  async prepare(): Promise<void> {
    const { store, keyring } = this.#deps
    if (keyring.record === undefined) await this.begin()
    else if (keyring.record.isSettled && store.revision - keyring.modified > MAX_WRITES) await this.rotate()
  }

  /**
   * Rewraps the record if this server has newer CAs. Keys restored from a backup were exposed, so they are also
   * rotated.
   */
  async rewrap(): Promise<void> {
    const { keyring, authorityKeys } = this.#deps
    for (;;) {
      const { record } = keyring
      if (record === undefined || !needsRewrap(record.authorities, authorityKeys().map(caFingerprint))) return
      if (await this.#write(record.authorities.length > 0 ? record : withNewKey(record))) return
    }
  }

  async report(): Promise<SecretsReport> {
    const { store, keyring } = this.#deps
    const counts = new Map<string | undefined, number>()
    for await (const page of listPages(store, SECRETS))
      for (const { value } of page) {
        const name = parseEncryptedValue(value)?.name
        counts.set(name, (counts.get(name) ?? 0) + 1)
      }
    const { keys = [], isSettled = true } = keyring.record ?? {}
    const obstacle =
      store.shared?.allowsOlderReleases && keyring.record === undefined ? OLDER_SERVERS_MESSAGE : await this.obstacle()
    return {
      keys: keys.map(({ name, createdAt }) => ({ name, createdAt, secrets: counts.get(name) ?? 0 })),
      unencrypted: counts.get(undefined) ?? 0,
      isRotating: !isSettled,
      ...(obstacle !== undefined && { obstacle }),
    }
  }

  /** Completes rotations started by any server, until `signal` aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { keyring, log } = this.#deps
    while (!signal.aborted) {
      const { modified } = keyring
      const pauseMs = await this.#reconcile(signal).catch((err: unknown) => {
        if (!signal.aborted) log.warn({ err }, 'Secrets are not all encrypted with the newest key, will retry')
        return RETRY_MS
      })
      if (keyring.modified !== modified) continue
      await keyring.changed(signal, pauseMs)
    }
  }

  /** Returns the delay until the next round; undefined waits for a change of the record. */
  async #reconcile(signal: AbortSignal): Promise<number | undefined> {
    const { store, keyring } = this.#deps
    await this.rewrap()
    const { record } = keyring
    if (record === undefined) {
      if (store.shared?.allowsOlderReleases || (await store.list(SECRETS, { limit: 1 })).items.length === 0)
        return undefined
      await this.begin()
      return BLOCKED_RETRY_MS
    }
    if (!record.isSettled && this.#ownsRotation) await this.#settle(signal)
    this.#ownsRotation = !record.isSettled
    return record.isSettled ? undefined : TAKE_OVER_MS
  }

  async #settle(signal: AbortSignal): Promise<void> {
    const { store, keyring, log, graceMs = GRACE_MS } = this.#deps
    const { record, modified } = keyring
    if (record === undefined) return
    let rewritten = 0
    // Repeat until a pass finds nothing, so that no key in use is dropped.
    for (let found = -1; found !== 0; rewritten += found)
      found = (await this.#rewrite(SECRETS, signal)) + (await this.#rewrite(SECRET_HISTORY, signal))
    if (rewritten > 0 || record.keys.length > 1) {
      const revision = await store.readRevision()
      if (!(await sleep(systemClock, graceMs, signal))) return
      await store.compact(revision)
    }
    // The record changed meanwhile, so Secrets may use a newer key.
    if (keyring.modified !== modified) return
    const { keys } = record
    if (await this.#write({ keys: keys.slice(0, 1), isSettled: true }))
      log.info({ key: keys[0]?.name, rewritten }, 'all Secrets are encrypted with the newest key')
  }

  /** Re-encrypts the values that do not use the newest key, and returns their number. */
  async #rewrite(range: Range, signal: AbortSignal): Promise<number> {
    const { store, keyring } = this.#deps
    let found = 0
    for await (const page of listPages(store, range)) {
      const due = page.filter(({ value }) => parseEncryptedValue(value)?.name !== keyring.record?.keys[0]?.name)
      found += due.length
      for (const batch of batches(due, REWRITE_CONCURRENCY)) {
        signal.throwIfAborted()
        await Promise.all(batch.map((kv) => this.#rewriteOne(kv)))
      }
    }
    return found
  }

  /** A failed compare needs no retry, because a concurrent write uses the newest key. */
  async #rewriteOne(kv: KeyValue): Promise<void> {
    const { store, keyring } = this.#deps
    const { key, modified } = kv
    const { value } = keyring.open(kv)
    // Only a revision whose key was dropped is empty.
    const operation: Operation =
      value.length > 0 ? { do: 'put', key, value: keyring.seal(key, value) } : { do: 'delete', key }
    await store.txn({ compare: [{ key, modified }, keyring.guard], operations: [operation] })
  }

  /** Returns false if another server wrote first. Refreshes the known record in both cases. */
  async #write(next: SecretKeys): Promise<boolean> {
    const { store, keyring, authorityKeys } = this.#deps
    const value = encodeWrappedRecord(next, authorityKeys())
    const operations = [{ do: 'put', key: KEY_RECORD, value } as const]
    const result = await store.txn({ compare: [keyring.guard], operations })
    const { revision } = result
    keyring.adoptCurrent(
      result.ok ? { key: KEY_RECORD, value, created: revision, modified: revision } : result.current[0],
    )
    return result.ok
  }
}

const OLDER_SERVERS_MESSAGE =
  'servers of earlier releases could not read them: run "flotilla secrets rotate" once all servers run this one'

/** Whether the record must be rewrapped for the CAs in `own`. Both lists are newest first. */
export function needsRewrap(locked: readonly string[], own: readonly string[]): boolean {
  const [newest] = own
  if (newest === undefined || !locked.includes(newest)) return true
  // A server whose newest CA is not the record's newest has yet to learn of the rotation.
  return newest === locked[0] && (own.length !== locked.length || own.some((name) => !locked.includes(name)))
}

async function* listPages(store: Store, range: Range): AsyncGenerator<readonly KeyValue[]> {
  for (let { start } = range; ; ) {
    const { items, more } = await store.list({ start, end: range.end }, { limit: PAGE })
    yield items
    const last = items.at(-1)
    if (!more || last === undefined) return
    start = `${last.key}\0`
  }
}
