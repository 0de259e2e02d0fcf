/** Directs a requested backup of a replicated StatefulSet to the member that a scheduled one would use. */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { templateKey } from '../../crds/backup/replica-backups.ts'
import { backupTemplateKey, backupTimeMs, sourceFor } from '../../crds/backup/volume-backup.ts'
import { DataCopy, PersistentVolumeClaim, Pod, StatefulSet, VolumeBackup } from '../../crds/index.ts'
import { IMPORTED_SNAPSHOT } from '../../crds/keys/backups.ts'
import { recordAt } from '../../crds/kind/record.ts'
import { findReplicaMembership } from '../../crds/kubernetes/replicated-claims.ts'
import { listBackupCandidates } from '../../lib/domain/backups/choose-replica.ts'
import type { AdmissionPlugin } from '../registry/admission.ts'
import type { Registry } from '../registry/registry.ts'
import { listStored } from './visible-objects.ts'

export function replicaBackupAdmission(registry: Registry): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === VolumeBackup.key && operation === 'CREATE',
    mutate: (object, { namespace, author, warn }) => {
      if (author?.user === CONTROLLERS_USER || object.metadata.annotations?.[IMPORTED_SNAPSHOT]) return
      const source = recordAt(object.spec, 'source')
      if (source?.kind !== PersistentVolumeClaim.kind || typeof source.name !== 'string') return
      const claim = { namespace, name: source.name }
      const membership = findReplicaMembership(claim, listStored<StatefulSet>(registry, StatefulSet, namespace))
      if (membership === undefined) return

      const history = listStored<VolumeBackup>(registry, VolumeBackup, namespace)
        .filter((backup) => backupTemplateKey(backup) === templateKey(sourceFor(claim)))
        .sort((a, b) => backupTimeMs(b) - backupTimeMs(a))
      const [best] = listBackupCandidates(membership, {
        claims: listStored(registry, PersistentVolumeClaim, namespace),
        pods: listStored(registry, Pod, namespace),
        copies: listStored(registry, DataCopy, namespace),
        history,
        nowMs: Date.now(),
      })
      // The controller reports a set without a healthy member.
      if (best === undefined) return
      source.name = best.claim.metadata.name
      const { metadata, spec } = membership.set
      if (best.role === 'Primary' && spec.replicas !== 1)
        warn(`statefulset/${metadata.name} has no healthy standby, so its primary is backed up`)
    },
  }
}
