/** A real kube-apiserver and etcd on loopback, as the reference for the expected results. */
import { generateKeyPairSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { openPki, type Pki } from '../../../api-server/pki/files.ts'
import { writeKubeconfig } from '../../../lib/client/kubeconfig.ts'
import type { KeyPair } from '../../../lib/pki/certificates.ts'
import type { TestServer } from '../../support/api/api-server.ts'
import { createRawClient } from '../../support/api/raw-api.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { type RunningProcess, runProcess, startProcess } from '../../support/processes/process.ts'
import { commandPath } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export interface KubeApiServer extends AsyncDisposable {
  /** `v1.34.3` */
  readonly version: string
  readonly port: number
  /** PEM. */
  readonly ca: string
  readonly admin: KeyPair
  /** As the administrator. */
  readonly request: TestServer['request']
  readonly issueClient: Pki['issueClient']
}

const START_TIMEOUT_MS = 90_000

export async function freePort(): Promise<number> {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as { port: number }
  await new Promise((resolve) => server.close(resolve))
  return port
}

/** Aggregates the rules of ClusterRoles, which kube-apiserver does not do itself. */
async function startController(port: number, ca: string, admin: KeyPair, dir: string): Promise<RunningProcess> {
  const kubeconfig = join(dir, 'controller.kubeconfig')
  const server = `https://127.0.0.1:${port}`
  const { certificate, key } = admin
  await writeKubeconfig(kubeconfig, { server, caCertificate: ca, user: 'admin', certificate, key })
  return startProcess([
    commandPath('kube-controller-manager') ?? 'kube-controller-manager',
    ...['--kubeconfig', kubeconfig, '--controllers', 'clusterrole-aggregation', '--leader-elect=false'],
    ...['--bind-address', '127.0.0.1', '--secure-port', '0'],
  ])
}

export async function startKubeApiServer(flags: readonly string[] = []): Promise<KubeApiServer> {
  const program = commandPath('kube-apiserver')
  if (program === undefined) throw new Error('kube-apiserver is not on the PATH')
  const [etcd, port, dir] = [await startEtcd(), await freePort(), tempDir()]
  const pki = await openPki(dir)
  const serving = await pki.serverCredentials(['127.0.0.1'])
  const accounts = generateKeyPairSync('rsa', { modulusLength: 2048 })
  const write = (name: string, text: string): string => {
    const path = join(dir, name)
    writeFileSync(path, text, { mode: 0o600 })
    return path
  }
  const accountKey = write('accounts.key', accounts.privateKey.export({ type: 'pkcs8', format: 'pem' }).toString())
  const running = await startProcess([
    program,
    ...['--etcd-servers', etcd.url, '--authorization-mode', 'RBAC', '--enable-priority-and-fairness=false'],
    ...['--bind-address', '127.0.0.1', '--advertise-address', '127.0.0.1', '--secure-port', String(port)],
    ...['--client-ca-file', write('ca.crt', pki.caCertificate)],
    ...['--tls-cert-file', write('serving.crt', serving.certificate)],
    ...['--tls-private-key-file', write('serving.key', serving.key)],
    ...['--service-account-issuer', 'https://kubernetes.default.svc', '--service-cluster-ip-range', '10.0.0.0/24'],
    ...['--service-account-signing-key-file', accountKey, '--service-account-key-file', accountKey],
    ...flags,
  ])
  await running.waitForLine(/Serving securely/, { timeoutMs: START_TIMEOUT_MS })
  const admin = await pki.adminCredentials()
  const client = createRawClient(port, pki.caCertificate, admin)
  const isReady = async () => (await client.request('GET', '/readyz')).code === 200
  await until(isReady, { timeoutMs: START_TIMEOUT_MS, what: 'Kubernetes ready' })
  const controller = await startController(port, pki.caCertificate, admin, dir)
  const { stdout } = await runProcess([program, '--version'])
  return {
    version: stdout.trim().split(' ').at(-1) ?? '',
    port,
    ca: pki.caCertificate,
    admin,
    request: client.request,
    issueClient: pki.issueClient,
    async [Symbol.asyncDispose]() {
      client.close()
      await controller.stop('SIGTERM', { timeoutMs: 30_000 }).catch(() => undefined)
      await running.stop('SIGTERM', { timeoutMs: 90_000 }).catch(() => undefined)
      await etcd[Symbol.asyncDispose]()
    },
  }
}
