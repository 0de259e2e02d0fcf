/**
 * `flotilla join`: adds this host to a fleet as a machine or a server. The server is verified against the CA hash
 * before the token is sent, and the private key never leaves the host.
 */

import { X509Certificate } from 'node:crypto'
import { mkdir, readFile } from 'node:fs/promises'
import { join as joinPath } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import { advertisedHost } from '../../../api-server/managed-etcd/addresses.ts'
import { checkSubdomain } from '../../../api-server/registry/names.ts'
import { MACHINES_GROUP, MASTERS_GROUP, machineUser, serverUser } from '../../../crds/access/identity.ts'
import { MACHINE_SIGNER, SERVER_SIGNER } from '../../../crds/keys/access.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { type KubeconfigContent, renderKubeconfig, writeKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { MACHINES } from '../../../lib/client/resources.ts'
import type { JoinCredentials } from '../../../lib/domain/join/credentials.ts'
import { readObject } from '../../../lib/domain/operations/client/objects.ts'
import { findSourceAddress } from '../../../lib/os/external-address.ts'
import {
  generatePrivateKey,
  parseCertificates,
  readKey,
  readPair,
  selectPinnedCas,
  splitPemCertificates,
  writeCertificate,
  writeKey,
} from '../../../lib/pki/certificates.ts'
import { readSubject } from '../../../lib/pki/subject.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../../../lib/time/timeouts.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { requestCertificate } from '../../../node-agent/machine/certificate.ts'
import { openApi } from '../../cli/client/api.ts'
import { loadKubeconfig } from '../../cli/client/kubeconfig.ts'
import { describeFileError } from '../../cli/terminal/failure.ts'
import { machineNameFor, machineNameOfHost } from '../machine-name.ts'
import { verifyServer } from './verify-server.ts'

export interface JoinOptions {
  /** Defaults to the host name. */
  readonly name?: string | undefined
  readonly configDir: string
}

export interface Joined {
  readonly name: string
  readonly kubeconfig: string
  /** False if the host was already a member, and used the same server address. */
  readonly hasChanged: boolean
}

const USER_AGENT = 'flotilla-join'

/** The identity that a host joins with, and its file names. */
interface Role {
  readonly signerName: string
  readonly group: string
  readonly userOf: (name: string) => string
  readonly pair: string
  readonly kubeconfig: string
}

const MACHINE: Role = {
  signerName: MACHINE_SIGNER,
  group: MACHINES_GROUP,
  userOf: machineUser,
  pair: 'machine',
  kubeconfig: 'kubeconfig',
}
const SERVER: Role = {
  signerName: SERVER_SIGNER,
  group: MASTERS_GROUP,
  userOf: serverUser,
  pair: 'server',
  kubeconfig: 'server.kubeconfig',
}
/** Present in every serving certificate, so verification works at any address. */
const SERVER_NAME = 'flotilla'

/** Writes a kubeconfig and its key pair. Idempotent, even after an interrupted run. */
export async function join(
  invitation: JoinCredentials,
  { name = nameOfHost(invitation), configDir }: JoinOptions,
  print: (text: string) => Promise<void>,
  signal: AbortSignal,
): Promise<Joined> {
  const wrong = checkSubdomain(name)
  if (wrong !== undefined)
    throw new Error(`"${name}" is not a valid machine name: pass --name with only lowercase letters, digits, - and .`)
  const { server, asServer } = invitation
  const role = asServer ? SERVER : MACHINE
  const kubeconfig = joinPath(configDir, role.kubeconfig)
  const hasSameServer = (await readFile(kubeconfig, 'utf8').catch(() => '')).includes(server.origin)
  let caCertificate: string
  try {
    caCertificate = await verifyServer(invitation, signal)
  } catch (error) {
    // A cloud-config repeats the join at every boot, also after its server was replaced.
    const isMember = hasSameServer && !asServer && (await isAcceptedByFleet(kubeconfig, name, invitation, signal))
    if (isMember) return { name, kubeconfig, hasChanged: false }
    throw error
  }
  const directory = joinPath(configDir, 'pki')
  const host: Host = {
    name,
    role,
    directory,
    certificateFile: joinPath(directory, `${role.pair}.crt`),
    keyFile: joinPath(directory, `${role.pair}.key`),
    context: { server: server.origin, caCertificate, user: role.userOf(name), tlsServerName: SERVER_NAME },
  }
  const membership = await checkMembership(host, signal)
  if (membership !== 'member') {
    if (membership === 'new') await explainWriteErrors(() => generateHostKey(host))
    const certificate = await obtainCertificate(host, invitation, print, signal)
    await explainWriteErrors(() => writeCertificate(directory, role.pair, certificate))
  }
  await explainWriteErrors(() => writeKubeconfig(kubeconfig, { ...host.context, ...host }))
  return { name, kubeconfig, hasChanged: membership !== 'member' || !hasSameServer }
}

/** Whether another of the agent's servers accepts this machine, and belongs to the fleet of the invitation. */
async function isAcceptedByFleet(
  kubeconfig: string,
  name: string,
  { server, caHash }: JoinCredentials,
  signal: AbortSignal,
): Promise<boolean> {
  if (machineNameFor(loadKubeconfig(kubeconfig)) !== name) return false
  const api = openApi({ kubeconfig }, {})
  try {
    if (selectPinnedCas(caHash, parseCertificates(api.caCertificate ?? '')).length === 0) return false
    await readObject(api, MACHINES, name, { signal })
    return api.server !== server.origin
  } catch {
    return false // the caller reports why the invitation's server failed
  } finally {
    await api.close()
  }
}

interface Host {
  readonly name: string
  readonly role: Role
  readonly directory: string
  readonly certificateFile: string
  readonly keyFile: string
  readonly context: {
    readonly server: string
    readonly caCertificate: string
    readonly user: string
    readonly tlsServerName: string
  }
}

/** Persists the key before it is used: a machine is identified by its key, so a retry must present the same one. */
async function generateHostKey({ directory, role }: Host): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await writeKey(directory, role.pair, await generatePrivateKey())
}

/** `unfinished`: the key is usable, but the certificate is missing or invalid. A removed machine's key is unusable. */
async function checkMembership(host: Host, signal: AbortSignal): Promise<'member' | 'unfinished' | 'new'> {
  const { name, role, directory, certificateFile, keyFile, context } = host
  if ((await readKey(directory, role.pair)) === undefined) return 'new'
  const pair = await readPair(directory, role.pair)
  if (pair === undefined || role === SERVER) return 'unfinished'
  const certificate = new X509Certificate(pair.certificate)
  if (readSubject(certificate).CN !== context.user) return 'new'
  if (Date.parse(certificate.validTo) <= Date.now()) return 'unfinished'
  // The CA may have been rotated while this host was offline.
  const authorities = splitPemCertificates(context.caCertificate).map((one) => new X509Certificate(one))
  if (!authorities.some(({ publicKey }) => certificate.verify(publicKey))) return 'unfinished'
  const client = connectAs({ ...context, certificateFile, keyFile })
  try {
    await client.get(Machine, name, { signal })
    return 'member'
  } catch (error) {
    if (isApiError(error, 401, 403, 404)) return 'new'
    throw error
  } finally {
    await client.close()
  }
}

async function obtainCertificate(
  { name, role, directory, context }: Host,
  { server, token }: JoinCredentials,
  print: (text: string) => Promise<void>,
  signal: AbortSignal,
): Promise<string> {
  const client = connectAs({ ...context, token })
  try {
    return await requestCertificate({
      client,
      host: name,
      signerName: role.signerName,
      subject: { commonName: context.user, organizations: [role.group] },
      key: (await readKey(directory, role.pair)) ?? '',
      signal,
      onWaiting: (request) => void print(`waiting for an administrator to run: kubectl certificate approve ${request}`),
    })
  } catch (cause) {
    if (signal.aborted) throw cause
    throw new Error(`${server.host} rejected this host: ${describeRejection(cause)}`, { cause })
  } finally {
    await client.close()
  }
}

function connectAs(content: KubeconfigContent): ApiClient {
  const config = new KubeConfig()
  config.loadFromString(renderKubeconfig(content))
  const timeoutMs = scaledTimeout(COMMAND_TIMEOUT_MS)
  return connect({ kubeconfig: config, userAgent: USER_AGENT, timeoutMs, connectTimeoutMs: timeoutMs })
}

/** Rejects "localhost", because machine names must be unique. */
function nameOfHost({ asServer }: JoinCredentials): string {
  const name = machineNameOfHost()
  if (asServer || !/^localhost\b/.test(name)) return name
  throw new Error(`this host is named ${name}: join with --name NAME, or set a host name with hostnamectl first`)
}

/** Adds the path and the next step to a write error. */
async function explainWriteErrors(write: () => Promise<void>): Promise<void> {
  await write().catch((error: Error) => {
    const cause = error.cause ?? error
    const { path } = error as NodeJS.ErrnoException
    throw new Error(`${path} cannot be written: ${describeFileError(cause)}. Fix that and run the same command again`, {
      cause,
    })
  })
}

function describeRejection(cause: unknown): string {
  if (isApiError(cause)) return cause.message.replace(/^Unauthorized: /, '')
  return errorMessage(cause)
}

/** The command that starts a server on the network through which this host reaches `server`. */
export async function serverStartCommand(kubeconfig: string, server: URL, advertiseHost?: string): Promise<string> {
  const address = (await findSourceAddress(server.hostname)) ?? advertisedHost('0.0.0.0')
  const advertise = advertiseHost === undefined ? '' : ` --advertise-host ${advertiseHost}`
  return `next: flotilla server --store etcd --join ${kubeconfig} --listen ${address}:6443${advertise}`
}
