/** Decides which objects have a history. */

import { NetworkPolicy, PersistentVolumeClaim, Role, RoleBinding, Secret, ServiceAccount } from '../../../crds/index.ts'
import { type ApiObject, type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { LimitRange, ResourceQuota } from '../../../crds/kubernetes/quota.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import { isCredentialSecret } from '../../../lib/domain/access/credential-secret.ts'

const UNTRACKED_RESOURCES: ReadonlySet<string> = new Set([
  'certificatesigningrequests.certificates.k8s.io',
  'controllerrevisions.apps',
  'events',
  'leases.coordination.k8s.io',
  'loadedimages.flotilla.dev',
  'restoretests.flotilla.dev',
  'rollouts.flotilla.dev',
  'upgrades.flotilla.dev',
  'volumebackups.flotilla.dev',
  'volumetransfers.flotilla.dev',
])

/** Controllers generate these from their owner, so the history that matters is the owner's. */
const GENERATED_RESOURCES: ReadonlySet<string> = new Set([
  'endpointslices.discovery.k8s.io',
  'jobs.batch',
  'pods',
  'replicasets.apps',
  'units.flotilla.dev',
])

interface ContentKind {
  readonly kind: Kind
  readonly plural: string
  /** Access is restored only if all protection has been. */
  readonly purpose?: 'Protection' | 'Access'
}

/** What the undo of a namespace restores, in this order. A new quota refuses objects until its usage is computed. */
export const NAMESPACE_CONTENT: readonly ContentKind[] = [
  { kind: Secret, plural: 'Secrets' },
  { kind: ServiceAccount, plural: 'ServiceAccounts', purpose: 'Protection' },
  { kind: NetworkPolicy, plural: 'NetworkPolicies', purpose: 'Protection' },
  { kind: LimitRange, plural: 'LimitRanges', purpose: 'Protection' },
  { kind: Role, plural: 'Roles' },
  { kind: ResourceQuota, plural: 'ResourceQuotas', purpose: 'Protection' },
  { kind: RoleBinding, plural: 'RoleBindings', purpose: 'Access' },
]

/** Whether the history of the kind is kept after the deletion of a namespace. A claim returns with its data. */
export function isKeptWithNamespace({ key }: Kind): boolean {
  return key === PersistentVolumeClaim.key || NAMESPACE_CONTENT.some(({ kind }) => kind.key === key)
}

/** The server creates this account in every namespace. */
export function isDefaultAccount(kind: Kind, name: string): boolean {
  return kind.key === ServiceAccount.key && name === 'default'
}

/** Why the object has no history, or undefined if it has one. Without `object`, checks only the kind. */
export function untrackedReason(kind: Kind, object: ApiObject | undefined): string | undefined {
  const resource = qualifiedResource(kind.view?.of ?? kind)
  if (UNTRACKED_RESOURCES.has(resource) || kind.metricsFor) return 'this kind is not recorded'
  if (object === undefined) return undefined
  if (resource === 'secrets') return whySecretUntracked(object)
  if (!GENERATED_RESOURCES.has(resource)) return undefined
  if (isMirror(object)) return 'it is defined by a file on its machine'
  const owner = controllerOf(object.metadata)
  return owner && `it is generated from ${owner.kind} ${owner.name}; use the history of that object`
}

function whySecretUntracked(secret: ApiObject): string | undefined {
  if (isCredentialSecret(secret)) return 'tokens are not recorded, so that a revoked one cannot be restored'
  if (secret.metadata.name === HISTORY_SECRET)
    return 'it is the history of a Compose project; use "flotilla compose rollback"'
  return secret.type === 'helm.sh/release.v1' ? 'it is a Helm release record; use "helm history"' : undefined
}
