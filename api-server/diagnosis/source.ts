/** What the diagnosis needs from the API server: its objects, the caller's permissions and the servers' state. */
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import type { Cause, FleetReport, Notice, ObjectQuery, ObjectReport } from '../../lib/domain/diagnosis/report.ts'
import type { ServerStatus } from '../../lib/domain/server-api/server-status.ts'
import type { Arrival } from '../registry/heartbeat-times.ts'

/** A handle to one version of an object. */
export interface Handle {
  /** `<namespace or ->/<name>` */
  readonly key: string
  readonly name: string
  readonly namespace: string | undefined
}

/** Read access to all objects. The partial reads exist because parsing every object of a large fleet takes seconds. */
export interface ObjectSource {
  kinds(): readonly Kind[]
  /** One kind for each collection of stored objects: no views, and one version of each custom kind. */
  storedKinds(): readonly Kind[]
  count(kind: Kind): number
  list(kind: Kind, namespace?: string): Iterable<Handle>
  find(kind: Kind, key: string): Handle | undefined
  read(handle: Handle): ApiObject
  readStatus(handle: Handle): unknown
  readGeneration(handle: Handle): number
  readManagedFields(handle: Handle): unknown
  readLabels(handle: Handle): Readonly<Record<string, string>> | undefined
  /** Whether the object's JSON contains the text. */
  contains(handle: Handle, text: string): boolean
  /** Absent if the source does not watch the store. */
  findHeartbeatArrival?(lease: Handle): Arrival
  revision(): bigint
  /** The keys that changed after `revision`, or undefined if they are no longer known. */
  changedSince(kind: Kind, revision: bigint): readonly string[] | undefined
}

/** Without a name, asks about listing. Without a namespace, asks about all namespaces. */
export type CanRead = (kind: Kind, namespace?: string, name?: string) => boolean

export interface ControlPlaneState {
  /** The server that answers comes first. */
  readonly servers: readonly ServerStatus[]
  /** The addresses of the servers that publish no status, because they run an older release. */
  readonly olderServers: readonly string[]
  readonly storeFailures: readonly Pick<Cause, 'reason' | 'message' | 'related'>[]
}

export interface Viewer {
  /** Set if the store does not answer. Every caller is told, because the cache may be outdated. */
  readonly storeOutage?: ControlPlaneState['storeFailures'][number] | undefined
  readonly canRead: CanRead
  /** Undefined if the caller may not see the servers' state. Never rejects. */
  readonly controlPlane: (() => Promise<ControlPlaneState>) | undefined
}

/** Keeps indexes of its source between calls, and does no work between them. */
export interface Diagnoser {
  fleet(viewer: Viewer): Promise<FleetReport>
  objects(viewer: Viewer, query: ObjectQuery): Promise<ObjectReport>
  backupAges(viewer: Viewer): Promise<readonly Notice[]>
}

export function objectKey(namespace: string | undefined, name: string): string {
  return `${namespace ?? '-'}/${name}`
}
