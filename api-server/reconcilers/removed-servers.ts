/** Deletes the Leases of a removed server, which would otherwise appear in reports until they expire. */
import { Lease } from '../../crds/index.ts'
import { ServerStatusJson } from '../../crds/keys/json/server.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { readBackupStatus } from '../backups/status.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import type { Registry } from '../registry/registry.ts'

const LEASE = Lease as Kind
const NAMESPACE = 'kube-system'

export async function deleteServerLeases(registry: Registry, hostname: string): Promise<void> {
  for (const entry of [...registry.feed.cache(LEASE).entries.from('', `${NAMESPACE}/flotilla-`)]) {
    const lease = objectOf(entry)
    const serverStatus = ServerStatusJson.read(lease)
    const owner = serverStatus?.name ?? readBackupStatus(lease)?.server
    if (owner !== hostname) continue
    await registry.delete({ kind: LEASE, namespace: NAMESPACE, name: entry.name }).catch(ignoreStatus(404, 409))
  }
}
