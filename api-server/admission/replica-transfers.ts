/**
 * Replication undoes a change to the data of one member, so a restore, revert or import applies to all members of a
 * StatefulSet that declares replicas. The user confirms that by scaling it to 0, unless no member has data to lose.
 */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { isBackupOf, replicaOrdinals } from '../../crds/backup/replica-backups.ts'
import { sourceFor, sourceKey } from '../../crds/backup/volume-backup.ts'
import {
  DataCopy,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  StatefulSet,
  VolumeBackup,
  VolumeTransfer,
} from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import {
  declaresReplicas,
  findMembership,
  formatDeclareCommand,
  isPrimary,
  listSiblingClaims,
  type Membership,
  memberClaimName,
  memberPodName,
} from '../../crds/kubernetes/replicated-claims.ts'
import { listSwitchedTogether, transferOperation, transferTarget } from '../../crds/machine/volume-transfer.ts'
import { copiesOf, findCurrent, isAvailable, isLost } from '../../lib/domain/data-copies/copies.ts'
import { isPodAvailable } from '../../lib/domain/workloads/pod-state.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import { badRequest } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'
import { listStored } from './visible-objects.ts'

interface Replacement {
  readonly transfer: VolumeTransfer
  readonly member: Membership<StatefulSet>
  readonly siblings: readonly PersistentVolumeClaim[]
  readonly registry: Registry
}

const RETAIN_CLAIMS = JSON.stringify({ spec: { persistentVolumeClaimRetentionPolicy: { whenScaled: 'Retain' } } })

export function replicaTransferAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === VolumeTransfer.key && operation === 'CREATE',
    validate: (object, { namespace, author, warn }) => {
      const transfer = object as VolumeTransfer
      const bringsData = ['Restore', 'Revert', 'Import'].includes(transferOperation(transfer))
      if (!bringsData || transfer.spec.unitName || author?.user === CONTROLLERS_USER) return
      const member = findMembership(transferTarget(transfer), listStored<StatefulSet>(registry, StatefulSet, namespace))
      if (member === undefined) return
      const claims = listStored<PersistentVolumeClaim>(registry, PersistentVolumeClaim, namespace)
      const replacement = { transfer, member, siblings: listSiblingClaims(member, claims), registry }
      if (replacement.siblings.length === 0) return
      if (!declaresReplicas(member.set) && !isReplicating(replacement)) return warn(describeUndeclared(replacement))

      const refusal = checkFirstMember(replacement) ?? checkStopped(replacement)
      if (refusal) throw badRequest(refusal)
      if (member.set.spec.replicas === 0)
        warn(`${describeEffect(replacement)}; to start it afterward, run: ${listStartSteps(replacement).join(' && ')}`)
    },
  }
}

function find<T extends ApiObject>(kind: Kind, name: string | undefined, replacement: Replacement): T | undefined {
  const namespace = kind.scope === 'Namespaced' ? replacement.transfer.metadata.namespace : undefined
  const entry = name === undefined ? undefined : replacement.registry.find({ kind, namespace, name })
  return entry && (objectOf(entry) as T)
}

/** Whether the member runs beside others, and their role labels show a single primary. Shards have none, or several. */
function isReplicating(replacement: Replacement): boolean {
  const { member, siblings } = replacement
  const { set } = member
  const members = [member, ...siblings.flatMap(({ metadata }) => findMembership(metadata, [set]) ?? [])]
  const healthy = members
    .flatMap((each) => find<Pod>(Pod, memberPodName(each), replacement) ?? [])
    .filter((pod) => isPodAvailable(pod))
  const isRunning = set.spec.replicas !== 0 && healthy.some(({ metadata }) => metadata.name === memberPodName(member))
  return isRunning && healthy.length > 1 && healthy.filter((pod) => isPrimary(set, pod)).length === 1
}

function describeUndeclared({ member: { set }, siblings }: Replacement): string {
  const names = siblings.map(({ metadata }) => `pvc/${metadata.name}`).join(', ')
  return (
    `the other members of statefulset/${set.metadata.name} keep their data (${names}); if they are replicas, ` +
    `they will undo this, so run "${formatDeclareCommand(set)}" and repeat it`
  )
}

/** The other members' claims for which the transfer has no data. */
function listEmptied(replacement: Replacement): string[] {
  const { backupName, copyName, revertTransferName } = replacement.transfer.spec
  if (backupName) return []
  const volumeName =
    find<DataCopy>(DataCopy, copyName, replacement)?.spec.volumeName ??
    find<VolumeTransfer>(VolumeTransfer, revertTransferName, replacement)?.status?.sourceVolume
  const volume = find(PersistentVolume, volumeName, replacement)
  const reverted = (volume ? listSwitchedTogether(volume) : []).filter((other) => {
    const copy = find<DataCopy>(DataCopy, other.volumeName, replacement)
    return copy !== undefined && isAvailable(copy)
  })
  const names = replacement.siblings.map(({ metadata }) => metadata.name)
  return names.filter((name) => !reverted.some(({ claimName }) => claimName === name))
}

/** An empty member must not become the primary, and only the first member can start alone. */
function checkFirstMember(replacement: Replacement): string | undefined {
  const { transfer, member } = replacement
  const { metadata, spec } = member.set
  const first = memberClaimName({ ...member, ordinal: spec.ordinals?.start ?? 0 })
  if (!listEmptied(replacement).includes(first)) return undefined
  const cause = `the members of statefulset/${metadata.name} are replicas, and the first one must have the data`
  if (transfer.spec.import) return `${cause}; import into pvc/${first} instead`
  const restore = `flotilla volume restore statefulset/${metadata.name} -n ${metadata.namespace}`
  return `${cause}, but pvc/${first} has no available copy from that time; ${suggestReset(transfer)}; to return all members to a backup, run: ${restore}`
}

function checkStopped(replacement: Replacement): string | undefined {
  const { transfer, member } = replacement
  const { set } = member
  if (set.spec.replicas === 0 || (transfer.spec.backupName && !hasAnyData(replacement))) return undefined
  const deletesClaims = set.spec.persistentVolumeClaimRetentionPolicy?.whenScaled === 'Delete'
  const retain = deletesClaims ? [kubectl('patch', set, `-p '${RETAIN_CLAIMS}'`)] : []
  const declare = declaresReplicas(set) ? [] : [formatDeclareCommand(set)]
  const stop = [...declare, ...retain, kubectl('scale', set, '--replicas=0')].join(' && ')
  const start = listStartSteps(replacement).join(' && ')
  const command = formatCommand(replacement)
  const steps = command ? `run: ${stop} && ${command} && ${start}` : `run "${stop}", repeat this, and run: ${start}`
  const cause = `the other replicas of statefulset/${set.metadata.name} would undo a change to one member`
  const scaleDown = deletesClaims ? 'change whenScaled to Retain, scale the set to 0' : 'scale the set to 0'
  const ifShards = declaresReplicas(set) ? '' : `; if they are not replicas, ${scaleDown} and repeat this`
  return `${cause}${ifShards}; ${suggestReset(transfer)}; to replace the data of all members, ${steps}`
}

function hasAnyData(replacement: Replacement): boolean {
  const { transfer, siblings, registry } = replacement
  const copies = listStored<DataCopy>(registry, DataCopy, transfer.metadata.namespace)
  const own = find<PersistentVolumeClaim>(PersistentVolumeClaim, transfer.spec.claimName, replacement)
  return siblings.concat(own ?? []).some(({ metadata, spec }) => {
    const current = findCurrent(copiesOf(copies, sourceFor(metadata)))
    return current ? !isLost(current) : Boolean(spec.volumeName)
  })
}

function describeEffect(replacement: Replacement): string {
  const effect = `this replaces the data of all members of statefulset/${replacement.member.set.metadata.name}`
  const emptied = listEmptied(replacement).map((name) => `pvc/${name}`)
  return emptied.length > 0 ? `${effect}, and empties ${emptied.join(', ')}` : effect
}

function listStartSteps(replacement: Replacement): string[] {
  const { transfer, member, siblings } = replacement
  const { set } = member
  const backup = find<VolumeBackup>(VolumeBackup, transfer.spec.backupName, replacement)
  const replicas = set.spec.replicas || (backup && replicaOrdinals(backup).length) || siblings.length + 1
  const startAll = kubectl('scale', set, `--replicas=${replicas}`)
  if (listEmptied(replacement).length === 0) return [startAll]
  const awaitFirst = kubectl('wait', set, "--for=jsonpath='{.status.readyReplicas}'=1 --timeout=1h")
  return [kubectl('scale', set, '--replicas=1'), awaitFirst, startAll]
}

/** Undefined for an import, and for the backup of an unrelated claim. */
function formatCommand(replacement: Replacement): string | undefined {
  const { backupName, copyName, revertTransferName, machineName, allowPartial } = replacement.transfer.spec
  const target = transferTarget(replacement.transfer)
  const key = sourceKey(target)
  if (copyName) return `flotilla volume revert ${key} --copy ${copyName}`
  if (revertTransferName) return `flotilla volume revert ${key} --transfer ${revertTransferName}`
  const backup = find<VolumeBackup>(VolumeBackup, backupName, replacement)
  if (!backup?.status?.snapshotID || !isBackupOf(backup, target)) return undefined
  const flags = [`--snapshot ${backup.status.snapshotID}`]
  if (machineName) flags.push(`--to ${machineName}`)
  if (allowPartial) flags.push('--allow-partial')
  return `flotilla volume restore ${key} ${flags.join(' ')}`
}

function suggestReset(transfer: VolumeTransfer): string {
  return `to rebuild only this member from the others, run "flotilla volume reset ${sourceKey(transferTarget(transfer))}"`
}

function kubectl(verb: string, { metadata }: StatefulSet, flags: string): string {
  return `kubectl ${verb} statefulset/${metadata.name} -n ${metadata.namespace} ${flags}`
}
