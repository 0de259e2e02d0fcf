/** Renews the certificates of a kubeconfig, both in its files and in memory. */
import type { X509Certificate } from 'node:crypto'
import type { KubeConfig } from '@kubernetes/client-node'
import { RENEWAL_PATH, type RenewedCertificate } from '../../../lib/client/client-config.ts'
import type { KubeconfigFile } from '../../../lib/client/kubeconfig-file.ts'
import type { ServerConnection } from '../../../lib/client/server-connection.ts'
import { callRoute, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { parseCertificates } from '../../../lib/pki/certificates.ts'
import { isFleetCa, readCaBundle } from './kubeconfig.ts'
import { editFile, isEditable, readKubeconfigFile } from './kubeconfig-files.ts'

const RENEWAL: Route<RenewedCertificate> = { method: 'POST', path: RENEWAL_PATH }
const RENEWAL_TIMEOUT_MS = 10_000

/** The key stays the same. Resolves with false if the certificate cannot be replaced. */
export async function renewClientCertificate(
  kubeconfig: KubeConfig,
  files: readonly KubeconfigFile[],
  { transport, credentials }: ServerConnection,
): Promise<boolean> {
  const user = kubeconfig.getCurrentUser()
  const file = files.find(({ config }) => config.users.some((each) => each === user))
  if (!user || !file || !(user.certFile || user.certData)) return false
  const path = user.certFile || file.path
  if (!(await isEditable(path))) return false
  const options = { timeoutMs: RENEWAL_TIMEOUT_MS }
  const { certificate } = await callRoute({ request: transport.exchange }, RENEWAL, options)
  if (user.certFile) await editFile(path, () => certificate)
  else {
    await replaceEmbedded(path, user.certData, certificate)
    // A concurrent command may have saved its certificate first.
    const saved = readKubeconfigFile(path).config.getUser(user.name)
    if (!saved || saved.certData === user.certData || saved.keyData !== user.keyData) return false
    Object.assign(user, { certData: saved.certData })
  }
  credentials.invalidate()
  return true
}

/** Takes later certificates of the trusted CAs. Only a kubeconfig that follows rotations trusts a new key. */
export async function renewCaBundle(kubeconfig: KubeConfig, file: KubeconfigFile, serverBundle: string): Promise<void> {
  const cluster = kubeconfig.getCurrentCluster()
  const offered = parseCertificates(serverBundle)
  const trusted = parseCertificates(readCaBundle(kubeconfig) ?? '')
  const isFollowing = followsRotations(kubeconfig) && trusted.some((own) => findSameKey(offered, own))
  const wanted = isFollowing
    ? [...offered, ...trusted.filter((own) => !isFleetCa(own) && !findSameKey(offered, own))]
    : trusted
  const renewed = wanted.map((certificate) => {
    const own = findSameKey(trusted, certificate) ?? certificate
    const same = findSameKey(offered, certificate)
    return same && Date.parse(same.validTo) > Date.parse(own.validTo) ? same : own
  })
  const bundle = renewed.join('')
  if (!cluster || bundle === trusted.join('')) return
  const path = cluster.caFile || file.path
  if (!(await isEditable(path))) return
  if (cluster.caFile) return editFile(path, () => bundle)
  await replaceEmbedded(path, cluster.caData, bundle)
  Object.assign(cluster, { caData: btoa(bundle) })
}

/** A rotation revokes client certificates, and other fleets may depend on a separate CA file. */
function followsRotations(kubeconfig: KubeConfig): boolean {
  const { certData, certFile } = kubeconfig.getCurrentUser() ?? {}
  return !certData && !certFile && !kubeconfig.getCurrentCluster()?.caFile
}

function findSameKey(bundle: readonly X509Certificate[], wanted: X509Certificate): X509Certificate | undefined {
  return bundle.find(({ publicKey }) => publicKey.equals(wanted.publicKey))
}

async function replaceEmbedded(path: string, base64: string | undefined, pem: string): Promise<void> {
  if (base64) await editFile(path, (text) => text.replaceAll(base64, btoa(pem)))
}
