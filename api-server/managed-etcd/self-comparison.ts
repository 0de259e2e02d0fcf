/**
 * Compares the only member of a cluster with its own earlier HashKV. The hash of a revision stays the same until the
 * next compaction, so each check repeats the previous hash and takes a new one. A file carries it across a clean stop.
 */
import { readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { writeDurable } from '../../lib/os/durable-file.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { createMemberReader, type KeyspaceHash, type MemberReader } from '../store/etcd/member-reader.ts'

interface Baseline extends KeyspaceHash {
  /** In decimal. */
  readonly revision: string
  /** Even patch releases have changed what the hash covers. */
  readonly etcdVersion: string
}

/** The cause that is recorded in the data directory. */
export const DIFFERS_FROM_EARLIER = 'it no longer matches its own earlier hash'

export class SelfComparison {
  /** In etcd's directory, so that a restore or a rejoin discards it with the data. */
  readonly path: string
  readonly #url: string
  readonly #tls: EtcdTls
  #baseline: Baseline | undefined

  constructor(directory: string, url: string, tls: EtcdTls) {
    this.path = join(directory, 'hash.json')
    this.#url = url
    this.#tls = tls
  }

  get hasBaseline(): boolean {
    return this.#baseline !== undefined
  }

  async load(): Promise<void> {
    try {
      const stored = JSON.parse(await readFile(this.path, 'utf8')) as Baseline
      if (/^\d+$/.test(stored.revision) && Number.isInteger(stored.hash)) this.#baseline = stored
    } catch {
      // There was no clean stop, so the first check only takes a hash.
    }
  }

  /** Call after etcd has stopped, when the hashed revision is on disk. */
  async save(): Promise<void> {
    if (this.#baseline !== undefined) await writeDurable(this.path, JSON.stringify(this.#baseline), 0o600)
  }

  removeFile(): Promise<void> {
    return rm(this.path, { force: true })
  }

  reset(): void {
    this.#baseline = undefined
  }

  /** False also if the member does not respond, or if the hashes are not comparable. */
  async hasChanged(signal: AbortSignal): Promise<boolean> {
    const reader = createMemberReader(this.#url, this.#tls, signal)
    try {
      // The second round rules out a compaction or an upgrade between the calls of the first.
      const hasChanged = (await this.#differs(reader)) && (await this.#differs(reader))
      if (hasChanged) this.reset()
      return hasChanged
    } finally {
      reader.close()
    }
  }

  /** Takes the new hash first, so that it cannot include damage that the repeated one has missed. */
  async #differs(reader: MemberReader): Promise<boolean> {
    const earlier = this.#baseline
    const newest = await readBaseline(reader)
    if (newest === undefined) return false
    if (earlier !== undefined && isComparable(earlier, newest)) {
      const repeated = earlier.revision === newest.revision ? newest : await reader.readHash(BigInt(earlier.revision))
      if (repeated?.compactRevision !== earlier.compactRevision) return false
      if (repeated.hash !== earlier.hash) return true
    }
    this.#baseline = newest
    return false
  }
}

/** Long enough for a slow host to apply its log after a start. */
const CATCH_UP_TIMEOUT_MS = 10_000

async function readBaseline(reader: MemberReader): Promise<Baseline | undefined> {
  if ((await reader.readRevision(CATCH_UP_TIMEOUT_MS)) === undefined) return undefined
  const etcdVersion = await reader.readVersion()
  const newest = await reader.readHash()
  if (etcdVersion === undefined || newest === undefined) return undefined
  return { ...newest, revision: String(newest.revision), etcdVersion }
}

function isComparable(earlier: Baseline, newest: Baseline): boolean {
  if (earlier.etcdVersion !== newest.etcdVersion || earlier.compactRevision !== newest.compactRevision) return false
  if (earlier.revision === newest.revision) return true
  // etcd cannot hash the revision of the last compaction once there are newer ones.
  return earlier.revision !== earlier.compactRevision && BigInt(earlier.revision) < BigInt(newest.revision)
}
