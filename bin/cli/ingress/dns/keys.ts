/** Stores provider keys. Each key gets a new Secret, so that the previous one is kept until the new one has worked. */
import { randomBytes } from 'node:crypto'
import { DNS_SECRET_NAMESPACE, type DNSName } from '../../../../crds/dns/dns-name.ts'
import type { Secret } from '../../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../../lib/client/api-error.ts'
import { SECRETS } from '../../../../lib/client/resources.ts'
import {
  createObject,
  deleteObject,
  patchObject,
  readObjectIfExists,
} from '../../../../lib/domain/operations/client/objects.ts'
import { type Permission, permissionFor } from '../../../../lib/domain/operations/client/permissions.ts'
import type { Session } from '../../client/session.ts'

type SecretRef = DNSName['spec']['secretRef']

const namespace = DNS_SECRET_NAMESPACE
const encode = (key: string): string => Buffer.from(key).toString('base64')

export function listKeyPermissions(verbs: readonly string[]): Permission[] {
  return verbs.map((verb) => permissionFor(verb, SECRETS, { namespace }))
}

export function newSecretRef(): SecretRef {
  return { name: `flotilla-dns-${randomBytes(6).toString('hex')}`, key: 'key' }
}

/** Undefined if the name uses the Secret of the ACME zones, or one that the user has created. */
async function findOwnedSecret({ api, signal }: Session, { metadata, spec }: DNSName): Promise<Secret | undefined> {
  const secret = await readObjectIfExists(api, SECRETS, spec.secretRef.name, { namespace, signal })
  return secret?.metadata.ownerReferences?.some(({ uid }) => uid === metadata.uid) ? secret : undefined
}

export async function isKeyStored(session: Session, name: DNSName, key: string): Promise<boolean> {
  const secret = await findOwnedSecret(session, name)
  return secret?.data?.[name.spec.secretRef.key] === encode(key)
}

export async function storeKey({ api, signal }: Session, ref: SecretRef, key: string): Promise<void> {
  const secret = { metadata: { name: ref.name, namespace }, data: { [ref.key]: encode(key) } }
  await createObject(api, SECRETS, secret, { signal })
}

/** Makes the garbage collector delete the Secret with the DNSName, also after `kubectl delete`. */
export async function setKeyOwner({ api, signal }: Session, owner: DNSName): Promise<void> {
  const { apiVersion, kind, metadata, spec } = owner
  const body = { metadata: { ownerReferences: [{ apiVersion, kind, name: metadata.name, uid: metadata.uid }] } }
  await patchObject(api, SECRETS, spec.secretRef.name, { namespace, body, signal })
}

export async function deleteKey({ api, signal }: Session, ref: SecretRef): Promise<void> {
  await deleteObject(api, SECRETS, ref.name, { namespace, signal }).catch(ignoreApiError(404))
}

export async function deleteOwnedKey(session: Session, name: DNSName): Promise<void> {
  if (await findOwnedSecret(session, name)) await deleteKey(session, name.spec.secretRef)
}
