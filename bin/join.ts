/**
 * `flotilla join`: makes this host a machine of a fleet, or one more of its servers. The server is known by the hash of
 * its authority's key before it hears the token; the machine's key never leaves the host.
 */
import { X509Certificate } from 'node:crypto'
import { mkdir } from 'node:fs/promises'
import { join as joinPath } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import { MACHINES_GROUP, MASTERS_GROUP, machineUser, serverUser } from '../api-server/auth/identity.ts'
import { type KubeconfigContent, renderKubeconfig, writeKubeconfig } from '../api-server/auth/kubeconfig.ts'
import { advertisedHost } from '../api-server/own-etcd/member.ts'
import { checkSubdomain } from '../api-server/registry/names.ts'
import { MACHINE_SIGNER, SERVER_SIGNER } from '../crds/bootstrap-token.ts'
import { Machine } from '../crds/machine.ts'
import { isApiError } from '../lib/api-error.ts'
import { certificatesIn, newKey, readKey, readPair, writeCertificate, writeKey } from '../lib/certificates.ts'
import { type ApiClient, connect } from '../lib/client.ts'
import { COMMAND_TIMEOUT_MS, scaledTimeout } from '../lib/timeouts.ts'
import { requestCertificate } from '../node-agent/machine/certificate.ts'
import { whyUnreadable } from './failure.ts'
import { meetServer } from './first-contact.ts'
import type { Invitation } from './invitation.ts'
import { machineNameOfHost } from './machine-name.ts'

export interface JoinOptions {
  /** The machine's or server's; the host's unless given. */
  readonly name?: string | undefined
  readonly configDir: string
}

export interface Joined {
  readonly name: string
  readonly kubeconfig: string
  /** False where it was a member already. */
  readonly isNew: boolean
}

const USER_AGENT = 'flotilla-join'

/** What a host becomes, and the names of its files. */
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
/** In every server's certificate: it holds wherever the server is reached. */
const SERVER_NAME = 'flotilla'

/**
 * Writes a kubeconfig into the folder, and the pair that it names. Safe to repeat, also where it was cut off: a host that
 * belongs to the fleet stays as it is. Rejects with a sentence.
 */
export async function join(
  invitation: Invitation,
  { name = nameOfHost(invitation), configDir }: JoinOptions,
  say: (text: string) => Promise<void>,
  signal: AbortSignal,
): Promise<Joined> {
  const wrong = checkSubdomain(name)
  if (wrong !== undefined)
    throw new Error(`"${name}" cannot be a machine's name: give --name with small letters, digits, - and . only`)
  const { server, asServer } = invitation
  const caCertificate = await meetServer(invitation, signal)
  const role = asServer ? SERVER : MACHINE
  const folder = joinPath(configDir, 'pki')
  const host: Host = {
    name,
    role,
    folder,
    certificateFile: joinPath(folder, `${role.pair}.crt`),
    keyFile: joinPath(folder, `${role.pair}.key`),
    context: { server: server.origin, caCertificate, user: role.userOf(name), tlsServerName: SERVER_NAME },
  }
  const standing = await standingOf(host, signal)
  if (standing !== 'member') {
    if (standing === 'stranger') await keep(() => makeKey(host))
    const certificate = await certify(host, invitation, say, signal)
    await keep(() => writeCertificate(folder, role.pair, certificate))
  }
  const kubeconfig = joinPath(configDir, role.kubeconfig)
  await keep(() => writeKubeconfig(kubeconfig, { ...host.context, ...host }))
  return { name, kubeconfig, isNew: standing !== 'member' }
}

interface Host {
  readonly name: string
  readonly role: Role
  readonly folder: string
  readonly certificateFile: string
  readonly keyFile: string
  readonly context: {
    readonly server: string
    readonly caCertificate: string
    readonly user: string
    readonly tlsServerName: string
  }
}

/** On disk before anybody hears of it: the fleet knows a machine by its key, so one that asks again must have the same. */
async function makeKey({ folder, role }: Host): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 })
  await writeKey(folder, role.pair, await newKey())
}

/** `unfinished`: its key is good, its certificate is missing, or counts no more. A key whose machine was removed is no good. */
async function standingOf(host: Host, signal: AbortSignal): Promise<'member' | 'unfinished' | 'stranger'> {
  const { name, role, folder, certificateFile, keyFile, context } = host
  if ((await readKey(folder, role.pair)) === undefined) return 'stranger'
  const pair = await readPair(folder, role.pair)
  if (pair === undefined || role === SERVER) return 'unfinished'
  const certificate = new X509Certificate(pair.certificate)
  if (certificate.toLegacyObject().subject.CN !== context.user) return 'stranger'
  if (Date.parse(certificate.validTo) <= Date.now()) return 'unfinished'
  // The fleet's authority was replaced while this host was away.
  const authorities = certificatesIn(context.caCertificate).map((one) => new X509Certificate(one))
  if (!authorities.some(({ publicKey }) => certificate.verify(publicKey))) return 'unfinished'
  const client = connectAs({ ...context, certificateFile, keyFile })
  try {
    await client.get(Machine, name, { signal })
    return 'member'
  } catch (error) {
    if (isApiError(error, 401, 403, 404)) return 'stranger'
    throw error
  } finally {
    await client.close()
  }
}

async function certify(
  { name, role, folder, context }: Host,
  { server, token }: Invitation,
  say: (text: string) => Promise<void>,
  signal: AbortSignal,
): Promise<string> {
  const client = connectAs({ ...context, token })
  try {
    return await requestCertificate({
      client,
      host: name,
      signerName: role.signerName,
      subject: { commonName: context.user, organizations: [role.group] },
      key: (await readKey(folder, role.pair)) ?? '',
      signal,
      onWaiting: (request) => void say(`waiting for somebody to run: kubectl certificate approve ${request}`),
    })
  } catch (cause) {
    if (signal.aborted) throw cause
    throw new Error(`${server.host} does not admit this host: ${whyRefused(cause)}`, { cause })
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

/** Many hosts are called localhost; a name of the fleet is for one machine. */
function nameOfHost({ asServer }: Invitation): string {
  const name = machineNameOfHost()
  if (asServer || !/^localhost\b/.test(name)) return name
  throw new Error(`this host has no name but ${name}: join with --name NAME, or name it with hostnamectl first`)
}

/** Says in a sentence what the disk refuses. */
async function keep(write: () => Promise<void>): Promise<void> {
  await write().catch((error: Error) => {
    const cause = error.cause ?? error
    const path = /^writing (.+)$/.exec(error.message)?.[1] ?? (error as NodeJS.ErrnoException).path
    throw new Error(
      `${path} cannot be written: ${whyUnreadable(cause)}. Mend that, and join with the same line again`,
      {
        cause,
      },
    )
  })
}

function whyRefused(cause: unknown): string {
  if (isApiError(cause)) return cause.message.replace(/^Unauthorized: /, '')
  return cause instanceof Error ? cause.message : String(cause)
}

export function nextForServer(kubeconfig: string): string {
  return `next: flotilla server --store etcd --join ${kubeconfig} --listen ${advertisedHost('0.0.0.0')}:6443`
}
