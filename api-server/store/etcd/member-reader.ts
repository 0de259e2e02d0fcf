/** Reads the state of one member's own copy of the data, without failover. No call writes to a disk. */
import { createEndpoint, type EtcdTls } from './endpoint.ts'
import type { EtcdResponse, StatusResponse } from './messages.ts'

export interface KeyspaceHash {
  readonly hash: number
  readonly compactRevision: string
}

/** Calls resolve with undefined if they fail. */
export interface MemberReader {
  /** A linearizable read, which succeeds only once the member has applied every committed write. */
  readRevision(timeoutMs?: number): Promise<bigint | undefined>
  /** Hashes the keys and their history up to `revision`, by default the newest. Fails if that is compacted. */
  readHash(revision?: bigint): Promise<(KeyspaceHash & { readonly revision: bigint }) | undefined>
  readVersion(): Promise<string | undefined>
  close(): void
}

interface HashResponse extends EtcdResponse {
  readonly hash: number
  readonly compact_revision: string
}

/** Not scaled by the lease, because every comparison waits this long for a host that is off. */
export const READ_TIMEOUT_MS = 2_000
/** A hash reads the whole database. */
const HASH_TIMEOUT_MS = 20_000
const EMPTY_READ = { key: Buffer.from('health'), count_only: true }

export function createMemberReader(url: string, tls: EtcdTls, signal?: AbortSignal): MemberReader {
  const endpoint = createEndpoint(url, tls)
  return {
    async readRevision(timeoutMs = READ_TIMEOUT_MS) {
      const limits = { timeoutMs, signal }
      const response = await endpoint.call('KV.Range', EMPTY_READ, limits).catch(() => undefined)
      return response?.header ? BigInt(response.header.revision) : undefined
    },
    async readHash(revision = 0n) {
      const limits = { timeoutMs: HASH_TIMEOUT_MS, signal }
      const request = { revision: String(revision) }
      const response = await endpoint.call<HashResponse>('Maintenance.HashKV', request, limits).catch(() => undefined)
      if (!response?.header) return undefined
      const hashedRevision = revision === 0n ? BigInt(response.header.revision) : revision
      return { hash: response.hash, compactRevision: response.compact_revision, revision: hashedRevision }
    },
    async readVersion() {
      const limits = { timeoutMs: READ_TIMEOUT_MS, signal }
      const response = await endpoint.call<StatusResponse>('Maintenance.Status', {}, limits).catch(() => undefined)
      return response?.version
    },
    close: () => endpoint.close(),
  }
}
