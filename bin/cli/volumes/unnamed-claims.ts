/** Announces the claims that a restore or revert rewinds besides the named ones, and obtains the user's consent. */
import { haveSameTemplate, isReplicaBackup, listRestorableSources } from '../../../crds/backup/replica-backups.ts'
import type { BackupSource, VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import {
  CLAIMS,
  DATA_COPIES,
  type ObjectOfType,
  PODS,
  type ResourceType,
  TRANSFERS,
  WORKLOAD_TYPES,
} from '../../../lib/client/resources.ts'
import { describeRestoredToo, listBoundNames } from '../../../lib/domain/backups/unnamed-claims.ts'
import { listReleasedCopies, listSwitchedWith } from '../../../lib/domain/data-copies/contemporaries.ts'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { type ClaimScope, findClaimGroup, findClaimUsers } from '../../../lib/domain/workloads/claim-groups.ts'
import { listClaimsWrittenBy } from '../../../lib/domain/workloads/writable-claims.ts'
import type { Session } from '../client/session.ts'
import { askToContinue } from '../terminal/confirm.ts'

export interface ConsentOptions {
  readonly yes?: boolean
  readonly dryRun?: boolean
}

export class NotConfirmedError extends Error {}

/**
 * `named` are the claims that the command names. Without a terminal, only the data of another workload needs `--yes`:
 * scripts rely on a restore to include the claims that the same pod writes, such as a database's log.
 */
export async function confirmRestore(
  session: Session,
  backup: Readonly<VolumeBackup>,
  { namespace, named }: { readonly namespace: string; readonly named: readonly string[] },
  options: ConsentOptions,
): Promise<void> {
  const unnamed = listRestorableSources(backup).filter((name) => !named.includes(name))
  const rewound = await listRewound(session, unnamed, namespace)
  if (rewound.length === 0) return
  session.out.warn(describeRestoredToo(rewound, backup.status?.snapshotTime ?? ''))
  if (options.yes || options.dryRun) return
  const alternative = 'to get files back and leave the application unchanged, restore into a new claim with --as NAME'
  if (session.io.stdin.isTTY) {
    session.out.note(alternative)
    return await requireYes(session, rewound)
  }
  const scope = await readClaimScope(session, namespace)
  const isReplica = (name: string): boolean =>
    isReplicaBackup(backup) && named.some((one) => haveSameTemplate(one, name))
  const foreign = rewound.filter((name) => hasOtherWriter(name, scope, (one) => named.includes(one) || isReplica(one)))
  if (foreign.length === 0) return
  const cause = `another workload writes to ${formatClaims(foreign)}, so nothing was changed`
  throw new NotConfirmedError(`${cause}; confirm at a terminal or with --yes, or, ${alternative}`)
}

/** The other claims that a revert to the copy switches back. */
export async function listRevertedWith(session: Session, copy: Copy): Promise<string[]> {
  const { owner } = copy.spec
  if (owner.kind === 'Unit') return []
  const transfers = await listIfAllowed(session, TRANSFERS, owner.namespace)
  return listSwitchedWith(copy, transfers) ?? (await listReleasedWith(session, copy, owner))
}

/** A revert is the way back from a restore, so a script only gets the warning. */
export async function confirmRevert(
  session: Session,
  { namespace }: BackupSource,
  others: readonly string[],
  options: ConsentOptions,
): Promise<void> {
  const rewound = await listRewound(session, others, namespace)
  if (rewound.length === 0) return
  session.out.warn(`this also switches back ${formatClaims(rewound)}, whose data was replaced at the same time`)
  if (session.io.stdin.isTTY && !options.yes) await requireYes(session, rewound)
}

async function listReleasedWith(session: Session, copy: Copy, { namespace, name }: BackupSource): Promise<string[]> {
  const { claimNames } = findClaimGroup(name, await readClaimScope(session, namespace))
  const others = claimNames.filter((other) => other !== name)
  const { items: copies } = await listObjects(session.api, DATA_COPIES, { namespace, signal: session.signal })
  return listReleasedCopies(copy, copies, others).map(({ spec }) => spec.owner.name)
}

async function listRewound(session: Session, names: readonly string[], namespace: string): Promise<readonly string[]> {
  if (names.length === 0) return []
  const { api, signal } = session
  const claims = await listObjects(api, CLAIMS, { namespace, signal }).catch(
    warnIfForbidden(session, 'cannot check whether the other claims have data'),
  )
  return claims ? listBoundNames(names, claims.items) : names
}

/** Whether a pod that writes to the claim writes to none of the named ones. Pure. */
function hasOtherWriter(claimName: string, scope: ClaimScope, isNamed: (claimName: string) => boolean): boolean {
  return findClaimUsers(claimName, scope)
    .map(({ spec }) => listClaimsWrittenBy(spec))
    .some((written) => written.includes(claimName) && !written.some(isNamed))
}

async function readClaimScope(session: Session, namespace: string): Promise<ClaimScope> {
  const [pods, workloads] = await Promise.all([
    listIfAllowed(session, PODS, namespace),
    Promise.all(WORKLOAD_TYPES.map((type) => listIfAllowed(session, type, namespace))),
  ])
  return { namespace, pods, workloads: workloads.flat() }
}

async function listIfAllowed<R extends ResourceType>(
  session: Session,
  type: R,
  namespace: string,
): Promise<readonly ObjectOfType<R>[]> {
  const { api, signal } = session
  const onError = warnIfForbidden(session, 'cannot check which other data is affected')
  const list = await listObjects(api, type, { namespace, signal }).catch(onError)
  return list?.items ?? []
}

async function requireYes({ io, signal }: Session, claimNames: readonly string[]): Promise<void> {
  const isConfirmed = await askToContinue(io, `Replace the data of ${formatClaims(claimNames)} too?`, signal)
  if (!isConfirmed) throw new NotConfirmedError('canceled; nothing was changed')
}

function formatClaims(names: readonly string[]): string {
  return names.map((name) => `pvc/${name}`).join(', ')
}
