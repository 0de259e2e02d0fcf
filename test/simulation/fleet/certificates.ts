/**
 * Starts a server once to issue all certificates. Signing runs on other threads and takes real time, so it must not
 * happen during a run. Its callbacks arrive between events, so the server must be the only process here.
 */
import { webcrypto } from 'node:crypto'
import type { ApiServer } from '../../../api-server/main.ts'
import { MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import type { Files } from '../runtime/disk.ts'
import { rejectUnmodeled } from '../runtime/kernel.ts'
import { Fleet, MACHINE_NAMES } from './fleet.ts'

/** Returns the server's PKI directory. */
export async function issueCertificates(): Promise<Files> {
  const { server } = new Fleet({})
  const { pki, controllersKubeconfig } = await new Promise<ApiServer>((resolve) => {
    server.onStarted = resolve
    server.daemon.start()
  })
  await controllersKubeconfig()
  await pki.storedClient('tenant', { commonName: 'tenant' })
  for (const name of MACHINE_NAMES)
    await pki.storedClient(name, { commonName: machineUser(name), organizations: [MACHINES_GROUP] })
  webcrypto.subtle.importKey = () => rejectUnmodeled('a signature during a run')
  return server.readPki()
}
