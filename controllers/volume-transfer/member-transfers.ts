/** The transfers that the fleet requests by itself for a declared replica. Pure. */
import { createHash } from 'node:crypto'
import { backupNamePrefix } from '../../crds/backup/volume-backup.ts'
import { SOLE_REQUEST } from '../../crds/keys/volumes.ts'
import {
  type ClaimOwner,
  findMembership,
  listClaimTemplates,
  type Membership,
  memberClaimName,
} from '../../crds/kubernetes/replicated-claims.ts'
import { isFinished, VolumeTransfer } from '../../crds/machine/volume-transfer.ts'
import { boundVolume, type Observed, phaseAgeMs, type Transfer } from './observed.ts'

export interface TransferRequest {
  readonly create?: Transfer
  /** A failed attempt that is due to be repeated. */
  readonly delete?: Transfer
}

const RETRY_AFTER_MS = 300_000

export function listClaimNames(member: Membership): string[] {
  return listClaimTemplates(member.set).map((template) => memberClaimName({ ...member, template }))
}

export function findRunningTransfer(set: ClaimOwner, { transfers }: Observed): Transfer | undefined {
  return transfers
    .filter((transfer) => !isFinished(transfer))
    .find(({ metadata: { namespace }, spec }) => findMembership({ namespace, name: spec.claimName ?? '' }, [set]))
}

export function planRetry(earlier: Transfer, observed: Observed): TransferRequest {
  return phaseAgeMs(earlier, observed) > RETRY_AFTER_MS ? { delete: earlier } : {}
}

/** The name derives from the volume, so that no plan transfers a member twice. Admission adds its other claims. */
export function draftTransfer(purpose: string, spec: Transfer['spec'], observed: Observed): Transfer {
  const { namespace } = observed.getClaimScope()
  const volumeName = boundVolume(spec.claimName, observed)?.metadata.name ?? ''
  const suffix = createHash('sha256').update(volumeName).digest('hex').slice(0, 10)
  const prefix = backupNamePrefix({ kind: 'PersistentVolumeClaim', namespace, name: spec.claimName ?? '' })
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: VolumeTransfer.kind,
    metadata: { name: `${purpose}-${prefix}${suffix}`, namespace, annotations: { [SOLE_REQUEST]: 'true' } },
    spec,
  }
}
