/** Types of the etcd requests and responses in protocol.ts. 64-bit integers are decimal strings. */

export interface EtcdResponse {
  readonly header: { readonly cluster_id: string; readonly revision: string; readonly raft_term?: string } | null
}

export interface EtcdKeyValue {
  readonly key: Buffer
  readonly create_revision: string
  readonly mod_revision: string
  readonly value: Buffer
}

export interface RangeRequest {
  readonly key: Uint8Array
  readonly range_end?: Uint8Array
  readonly limit?: number
  readonly revision?: string
  readonly keys_only?: boolean
  readonly count_only?: boolean
}

export interface RangeResponse extends EtcdResponse {
  readonly kvs: readonly EtcdKeyValue[]
  readonly more: boolean
  readonly count: string
}

export type RequestOp =
  | { readonly request_range: RangeRequest }
  | { readonly request_put: { readonly key: Uint8Array; readonly value: Uint8Array } }
  | { readonly request_delete_range: { readonly key: Uint8Array; readonly range_end?: Uint8Array } }

/** `result` 0: equal, 1: greater. `target` 0: version, 1: create_revision, 2: mod_revision. */
export type EtcdCompare = { readonly result: 0 | 1; readonly key: Uint8Array } & (
  | { readonly target: 0; readonly version: number }
  | { readonly target: 1; readonly create_revision: string }
  | { readonly target: 2; readonly mod_revision: string }
)

export interface TxnResponse extends EtcdResponse {
  readonly succeeded: boolean
  readonly responses: readonly { readonly response_range?: RangeResponse }[]
}

export interface EtcdEvent {
  /** 0: put, 1: delete. */
  readonly type: number
  readonly kv: EtcdKeyValue
  readonly prev_kv: EtcdKeyValue | null
}

export interface WatchResponse extends EtcdResponse {
  readonly created: boolean
  readonly canceled: boolean
  readonly compact_revision: string
  readonly cancel_reason: string
  readonly fragment: boolean
  readonly events: readonly EtcdEvent[]
}

export interface MemberResponse extends EtcdResponse {
  readonly members: readonly Member[]
}

export interface Member {
  readonly ID: string
  /** Empty until it has started for the first time. */
  readonly name: string
  readonly peerURLs: readonly string[]
  readonly clientURLs: readonly string[]
  readonly isLearner: boolean
}

export interface StatusResponse extends EtcdResponse {
  readonly version: string
  readonly dbSize: string
  readonly dbSizeInUse: string
  /** `0` if the member has no leader. */
  readonly leader: string
  readonly raftIndex: string
  readonly raftAppliedIndex: string
  readonly errors: readonly string[]
  readonly isLearner: boolean
}
