/** Keeps the users of a namespace from reverting to, or discarding, the data of an earlier namespace of the same name. */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { UNIT_BACKUP_NAMESPACE } from '../../crds/backup/volume-backup.ts'
import { DataCopy, Namespace, PersistentVolume, PersistentVolumeClaim, VolumeTransfer } from '../../crds/index.ts'
import { NAMESPACE_UID } from '../../crds/keys/volumes.ts'
import type { ApiObject, Author, Kind } from '../../crds/kind/kind.ts'
import { type Copy, formatDiscardCommand, formatRevertCommand } from '../../lib/domain/data-copies/copies.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import type { PluginContext } from './dynamic/context.ts'
import { listStored } from './visible-objects.ts'

const REVERT_ANYWHERE = { verb: 'create', group: VolumeTransfer.group, resource: VolumeTransfer.plural }

export function formerNamespaceAdmission({ registry, authorizer }: PluginContext): AdmissionPlugin {
  const isAllowedEverywhere = (author: Author): boolean => {
    const decision = authorizer.decide(author, REVERT_ANYWHERE)
    return decision.allowed && decision.condition === undefined
  }
  const checkRevert = (transfer: VolumeTransfer, author: Author): string | undefined => {
    const copy = findFormerCopy(transfer, registry)
    if (copy === undefined) return undefined
    // The controller adds the other claims of an application to a request, which may be a tenant's.
    const isAllowed =
      author.user === CONTROLLERS_USER ? followsFormerCopy(transfer, registry) : isAllowedEverywhere(author)
    return isAllowed ? undefined : describeRefusal(copy, formatRevertCommand(copy))
  }
  const checkDiscard = (next: Copy, copy: Copy, author: Author): string | undefined => {
    const isRequested = next.spec.discard !== undefined && next.spec.discard !== copy.spec.discard
    if (!isRequested || !predatesNamespace(copy, registry) || isAllowedEverywhere(author)) return undefined
    return describeRefusal(copy, formatDiscardCommand(copy))
  }
  return {
    handles: (kind, { operation }) => kind.key === (operation === 'CREATE' ? VolumeTransfer.key : DataCopy.key),
    validate: (object, { kind, previous, author }) => {
      if (author === undefined) return
      const refusal = previous
        ? checkDiscard(object as Copy, previous as Copy, author)
        : checkRevert(object as VolumeTransfer, author)
      if (refusal) throw rejection(kind, object, refusal)
    },
  }
}

/** The controller would record the UID only later, and a claim can be deleted before that. */
export function volumeNamespaceStamp(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === PersistentVolume.key && operation === 'CREATE',
    stamp: (object) => {
      const { metadata, spec } = object as PersistentVolume
      const { namespace, name, uid } = spec.claimRef ?? {}
      const claim = find(registry, PersistentVolumeClaim, namespace, name)
      if (claim === undefined || claim.metadata.uid !== uid) return
      const namespaceUID = find(registry, Namespace, undefined, namespace)?.metadata.uid
      if (namespaceUID) metadata.annotations = { ...metadata.annotations, [NAMESPACE_UID]: namespaceUID }
    },
  }
}

function describeRefusal({ metadata, spec }: Copy, command: string): string {
  const cause = `the copy ${metadata.name} predates the namespace ${spec.owner.namespace}, and may be another tenant's`
  return `${cause}; ask a user who may create VolumeTransfers in all namespaces to run: ${command}`
}

function find(registry: Registry, kind: Kind, namespace: string | undefined, name = ''): ApiObject | undefined {
  const entry = registry.find({ kind, namespace, name })
  return entry && objectOf(entry)
}

/** The record of a deleted namespace may be about to return from the system namespace. */
function findFormerCopy({ metadata, spec }: VolumeTransfer, registry: Registry): Copy | undefined {
  if (spec.copyName === undefined) return undefined
  const record =
    find(registry, DataCopy, metadata.namespace, spec.copyName) ??
    find(registry, DataCopy, UNIT_BACKUP_NAMESPACE, spec.copyName)
  const copy = (record as Copy | undefined) ?? draftRecord(spec.copyName, registry)
  if (copy === undefined || copy.spec.owner.namespace !== metadata.namespace) return undefined
  return predatesNamespace(copy, registry) ? copy : undefined
}

/** A retained volume briefly has no record while that changes namespaces, and a revert waits for the new one. */
function draftRecord(volumeName: string, registry: Registry): Copy | undefined {
  const volume = find(registry, PersistentVolume, undefined, volumeName) as PersistentVolume | undefined
  const { namespace, name } = volume?.spec.claimRef ?? {}
  if (namespace === undefined || name === undefined) return undefined
  const owner = { kind: 'PersistentVolumeClaim', namespace, name }
  return { metadata: { name: volumeName, namespace }, spec: { owner, volumeName } } as Copy
}

function followsFormerCopy({ metadata, spec }: VolumeTransfer, registry: Registry): boolean {
  const transfers = listStored<VolumeTransfer>(registry, VolumeTransfer, metadata.namespace)
  const request = transfers.find((other) => other.metadata.uid === spec.group?.name)
  return request !== undefined && findFormerCopy(request, registry) !== undefined
}

function predatesNamespace({ spec, status }: Copy, registry: Registry): boolean {
  const namespace = find(registry, Namespace, undefined, spec.owner.namespace ?? '')
  if (namespace === undefined || spec.owner.kind === 'Unit' || status?.role === 'Current') return false
  const volume = find(registry, PersistentVolume, undefined, spec.volumeName)
  const recordedUID = volume?.metadata.annotations?.[NAMESPACE_UID] ?? status?.report?.volume?.namespaceUID
  if (recordedUID !== undefined) return recordedUID !== namespace.metadata.uid
  // Releases up to 0.5.0 record no UID, so the copy must have begun after the namespace.
  const createdMs = Date.parse(namespace.metadata.creationTimestamp ?? '')
  const startTimes = [status?.origin?.time, volume?.metadata.creationTimestamp]
  return !startTimes.some((time) => Date.parse(time ?? '') >= createdMs)
}
