/**
 * kube-apiserver for comparison, with its own etcd, on loopback. KUBE_APISERVER names the binary. It is configured as
 * in a cluster: TLS, client certificates, RBAC and default admission.
 */

import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  generatePrivateKey,
  type Issuer,
  publicKeyOf,
  signCaCertificate,
  signLeaf,
  validity,
} from '../../../lib/pki/certificates.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { type RunningProcess, startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { call, callText } from '../flotilla/call.ts'
import type { Target } from '../load/connection.ts'
import { startPeerEtcd } from './etcd.ts'

export interface KubeApiserver extends AsyncDisposable {
  /** Itself and its etcd. */
  readonly pids: readonly number[]
  /** With admin credentials. */
  readonly target: Target
  /** A static bearer token of an administrator. */
  readonly token: string
}

/** A note on how to enable the comparison, if it is disabled. */
export const withoutKubeApiserver = (): readonly string[] =>
  process.env.KUBE_APISERVER
    ? []
    : ['kube-apiserver was not measured: set KUBE_APISERVER to its binary (conda-forge has it as kubernetes-server)']

const READY_TIMEOUT_MS = 60_000
const DAYS = 1

/** Returns undefined if KUBE_APISERVER is unset. */
export async function startKubeApiserver(etcdFlags?: readonly string[]): Promise<KubeApiserver | undefined> {
  const program = process.env.KUBE_APISERVER
  if (!program) return undefined
  const etcd = await startPeerEtcd(etcdFlags)
  const [port = 0] = await freePorts(1)
  const { files, tls, token } = await credentials()
  const running = await startProcess([program, ...optionsOf(port, etcd.target.port, files)])
  const stop = async () => {
    await running.stop('SIGTERM', { timeoutMs: READY_TIMEOUT_MS }).finally(() => etcd[Symbol.asyncDispose]())
  }
  const target = { host: '127.0.0.1', port, tls }
  try {
    // kube-controller-manager exits if the server stays unhealthy for ten seconds.
    const ready = async () =>
      (await callText(target, 'GET', '/readyz')) === 'ok' && call(target, 'GET', '/api/v1/namespaces/default')
    await Promise.race([until(ready, { timeoutMs: READY_TIMEOUT_MS, what: 'kube-apiserver ready' }), endOf(running)])
  } catch (cause) {
    await stop()
    throw new Error(`${program} does not serve; it printed:\n${running.lines.slice(-20).join('\n')}`, { cause })
  }
  return { pids: [running.pid, etcd.pid], target, token, [Symbol.asyncDispose]: stop }
}

async function endOf({ exited }: RunningProcess): Promise<never> {
  const { code } = await exited
  throw new Error(`it exited with ${code}`)
}

/** Paths. */
interface Files {
  readonly directory: string
  readonly authority: string
  readonly certificate: string
  readonly key: string
  readonly tokens: string
}

function optionsOf(
  port: number,
  etcdPort: number,
  { directory, authority, certificate, key, tokens }: Files,
): string[] {
  const options = {
    'etcd-servers': `http://127.0.0.1:${etcdPort}`,
    'bind-address': '127.0.0.1',
    'advertise-address': '127.0.0.1',
    'secure-port': port,
    'cert-dir': directory,
    'tls-cert-file': certificate,
    'tls-private-key-file': key,
    'client-ca-file': authority,
    'token-auth-file': tokens,
    'authorization-mode': 'RBAC',
    'service-account-issuer': 'https://localhost',
    'service-account-key-file': certificate,
    'service-account-signing-key-file': key,
    'service-cluster-ip-range': '10.96.0.0/16',
    // It would announce its address, which may not be loopback.
    'endpoint-reconciler-type': 'none',
  }
  return Object.entries(options).map(([name, value]) => `--${name}=${value}`)
}

/** Creates a CA, a server certificate on disk and an admin client certificate and token. */
async function credentials(): Promise<{
  readonly files: Files
  readonly tls: NonNullable<Target['tls']>
  readonly token: string
}> {
  const directory = tempDir()
  const issuer: Issuer = { subject: { commonName: 'benchmark' }, key: await generatePrivateKey() }
  const { notBefore, notAfter } = validity(DAYS, Date.now())
  const ca = await signCaCertificate(issuer, notBefore, notAfter)
  const sign = async (commonName: string, isServer: boolean) => {
    const key = await generatePrivateKey()
    const certificate = await signLeaf(issuer, {
      subject: { commonName, organizations: isServer ? [] : ['system:masters'] },
      publicKey: publicKeyOf(key),
      names: isServer ? ['localhost', '127.0.0.1'] : [],
      serverAuth: isServer,
      clientAuth: !isServer,
      notBefore,
      notAfter,
    })
    return { key, certificate }
  }
  const [server, client] = await Promise.all([sign('kube-apiserver', true), sign('admin', false)])
  const file = (name: string, text: string) => {
    const path = join(directory, name)
    writeFileSync(path, text, { mode: 0o600 })
    return path
  }
  const token = randomUUID()
  const files = {
    directory,
    authority: file('ca.crt', ca),
    certificate: file('server.crt', server.certificate),
    key: file('server.key', server.key),
    tokens: file('tokens.csv', `${token},admin,admin,system:masters\n`),
  }
  return { files, token, tls: { ca, cert: client.certificate, key: client.key } }
}
