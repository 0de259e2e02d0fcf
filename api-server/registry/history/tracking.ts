/** Decides which objects have a history. */

import { isCredentialSecret } from '../../../crds/access/credential-secret.ts'
import { type ApiObject, type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { HISTORY_SECRET } from '../../../crds/kubernetes/compose-labels.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'

const UNTRACKED_RESOURCES: ReadonlySet<string> = new Set([
  'certificatesigningrequests.certificates.k8s.io',
  'controllerrevisions.apps',
  'events',
  'leases.coordination.k8s.io',
  'loadedimages.flotilla.dev',
  'restoretests.flotilla.dev',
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
