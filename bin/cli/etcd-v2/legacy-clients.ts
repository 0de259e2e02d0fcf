/** `flotilla legacy-clients`: allows or denies the clients of the etcd v2 and fleet APIs that have no credentials. */

import { LEGACY_CLIENTS_ANNOTATION } from '../../../crds/keys/access.ts'
import { NAMESPACES } from '../../../lib/client/resources.ts'
import { areLegacyClientsDenied, SETTINGS_NAMESPACE } from '../../../lib/domain/access/fleet-settings.ts'
import { hasFeature, requireSupportedServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { patchObject, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { LEGACY_CLIENTS_WARNING } from '../../../lib/domain/server-api/legacy-access.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'

const ALLOWED = 'legacy clients are allowed'
const DENIED = 'legacy clients are denied'

export async function showLegacyClients(session: Session, { output }: OutputOptions): Promise<void> {
  await requireSupportedServer(session)
  const isDenied = await isDenialStored(session)
  if (output === 'json') await session.out.json({ allowed: !isDenied })
  else await session.out.line(isDenied ? DENIED : ALLOWED)
}

export async function allowLegacyClients(session: Session): Promise<void> {
  await storeSetting(session, 'allowed')
  await session.out.line(ALLOWED)
  if (!(await hasFeature(session, 'LegacyAccessAdmission'))) session.out.warn(LEGACY_CLIENTS_WARNING)
}

export async function denyLegacyClients(session: Session): Promise<void> {
  await requireSupportedServer(session)
  await storeSetting(session, 'denied')
  await session.out.line(DENIED)
  if (!(await hasFeature(session, 'LegacyAccessAdmission')))
    session.out.warn('the server is too old to check its peers; a server older than 0.4.0 still allows legacy clients')
  session.out.note('etcdctl, fleetctl, locksmith and FleetLock clients now get 403; "lock" and "elect" require root')
}

export async function isDenialStored({ api, signal }: Session): Promise<boolean> {
  return areLegacyClientsDenied(await readObject(api, NAMESPACES, SETTINGS_NAMESPACE, { signal }))
}

async function storeSetting({ api, signal }: Session, value: 'allowed' | 'denied'): Promise<void> {
  const body = { metadata: { annotations: { [LEGACY_CLIENTS_ANNOTATION]: value } } }
  await patchObject(api, NAMESPACES, SETTINGS_NAMESPACE, { body, signal })
}
