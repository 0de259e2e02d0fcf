/**
 * Records the directory from which a project was last changed. Every user can write the isolation policy, the claims
 * outlast a delete, and a CLI of version 0.4.0 reads only the Namespace. Pure.
 */

import { PROJECT_DIRECTORY } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { LAST_APPLIED } from '../../../crds/kubernetes/well-known-keys.ts'
import { CLAIMS, NAMESPACES, NETWORK_POLICIES } from '../../../lib/client/resources.ts'
import type { ProjectState } from '../../../lib/domain/operations/compose/state.ts'
import { ISOLATION_POLICY } from '../mapping/networks.ts'

export function withDirectory(object: ApiObject, directory: string): ApiObject {
  if (!holdsRecord(object)) return object
  const annotations = { ...object.metadata.annotations, [PROJECT_DIRECTORY]: directory }
  return { ...object, metadata: { ...object.metadata, annotations } }
}

/** For comparisons. The last-applied annotation repeats the directory. */
export function withoutDirectory(object: ApiObject): ApiObject {
  if (!holdsRecord(object)) return object
  const {
    [PROJECT_DIRECTORY]: _directory,
    [LAST_APPLIED]: _applied,
    ...annotations
  } = object.metadata.annotations ?? {}
  return { ...object, metadata: { ...object.metadata, annotations } }
}

/** The policy's record is the latest. Without it, any of the others may be. */
export function listRecordedDirectories({ own, namespaceObject }: ProjectState): string[] {
  const objects = own.map(({ object }) => object)
  const latest = readDirectory(objects.find(isIsolationPolicy))
  if (latest !== undefined) return [latest]
  return [...objects, namespaceObject].flatMap((object) => readDirectory(object) ?? [])
}

function readDirectory(object: ApiObject | undefined): string | undefined {
  return object?.metadata.annotations?.[PROJECT_DIRECTORY]
}

function holdsRecord(object: ApiObject): boolean {
  return object.kind === NAMESPACES.kind || object.kind === CLAIMS.kind || isIsolationPolicy(object)
}

export function isIsolationPolicy({ kind, metadata }: ApiObject): boolean {
  return kind === NETWORK_POLICIES.kind && metadata.name === ISOLATION_POLICY
}
