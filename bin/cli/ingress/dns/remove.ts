/** `flotilla ingress dns remove`: deletes DNSNames and their keys. */
import type { DNSName } from '../../../../crds/dns/dns-name.ts'
import { ignoreApiError } from '../../../../lib/client/api-error.ts'
import { DNS_NAMES } from '../../../../lib/client/resources.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { requireFeature } from '../../../../lib/domain/operations/client/fleet-info.ts'
import { follow, readerOf } from '../../../../lib/domain/operations/client/follow.ts'
import { deleteObject } from '../../../../lib/domain/operations/client/objects.ts'
import { permissionFor, requirePermissions } from '../../../../lib/domain/operations/client/permissions.ts'
import type { Session } from '../../client/session.ts'
import { findName, parseHostName } from './names.ts'

/** Covers a running sync and the release, even if the provider does not respond. */
const RELEASE_TIMEOUT_MS = 90_000

/** The garbage collector deletes the keys. */
export async function removeNames(session: Session, written: readonly string[]): Promise<void> {
  const { out } = session
  const hosts = new Set(written.map(parseHostName))
  await requireFeature(session, 'DNSNames')
  await requirePermissions(session, [permissionFor('get', DNS_NAMES), permissionFor('delete', DNS_NAMES)])
  // A misspelled name changes nothing.
  const names: DNSName[] = []
  for (const host of hosts) {
    const name = await findName(session, host)
    if (!name)
      throw new Error(`the fleet does not maintain ${host}; run "flotilla ingress dns status" to list its names`)
    names.push(name)
  }
  for (const name of names) {
    const host = name.metadata.name
    await deleteName(session, name)
    await out.line(`dnsname/${host} deleted; its A records stay, but no longer follow the proxies`)
    if (findCondition(name.status?.conditions, 'Ready')?.reason === 'ProviderFailed')
      out.warn(`the provider of ${host} was failing, so adding the name again may require --take-over`)
  }
}

/** Waits for the controller, which needs the key to remove the fleet's TXT records. */
export async function deleteName(session: Session, { metadata }: DNSName): Promise<void> {
  const { api, signal } = session
  const { name: host, uid } = metadata
  await deleteObject(api, DNS_NAMES, host, { preconditions: { uid }, signal }).catch(ignoreApiError(404))
  await follow<DNSName, void>(session, {
    subject: `dnsname/${host}`,
    read: readerOf(session, DNS_NAMES, { metadata }),
    check: () => undefined,
    onDeleted: () => undefined,
    timeoutMs: RELEASE_TIMEOUT_MS,
    onTimeout: () => {
      const state = `the controllers have not released ${host} yet (see "flotilla status")`
      throw new Error(`${state}: timed out after ${RELEASE_TIMEOUT_MS} ms`)
    },
  })
}
