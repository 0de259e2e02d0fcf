/** Starts the local member: as a new cluster, by joining one, or from its existing data. */

import { existsSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { Logger } from 'pino'
import type { ControlPlaneCredentials } from '../../lib/domain/server-api/control-plane.ts'
import { formatRejoinCommand } from '../../lib/os/server-service.ts'
import { openPki, type Pki } from '../pki/files.ts'
import { chooseAddresses, type ListenFlags } from './addresses.ts'
import { checkEtcd, findEtcdBinary } from './binary.ts'
import { adoptClusterCa, type EtcdCertificates, ensureEtcdCertificates } from './certificates.ts'
import { readDatabaseSummary } from './database.ts'
import { missingDataError, rejectRecordedFailure, rejectVersionStep } from './failures.ts'
import { joinCluster } from './join.ts'
import {
  type EtcdDataDir,
  type MemberFile,
  newMemberName,
  openEtcdDataDir,
  readMemberFile,
  removeMemberFile,
  writeMemberFile,
} from './member.ts'
import { waitForLeader } from './readiness.ts'
import { type ClientSocket, prepareClientSocket } from './socket.ts'
import { type Bootstrap, type EtcdChild, etcdArguments, killOrphanedEtcd, superviseEtcd } from './supervisor.ts'

export interface ManagedEtcdOptions {
  readonly dataDir: string
  /** How to bootstrap if this server is not a member yet. If undefined, it must already be one. */
  readonly bootstrapMode?: BootstrapMode | undefined
  readonly listen: ListenFlags
  /** Path, or name in $PATH. */
  readonly binary?: string | undefined
  readonly quotaBytes?: number | undefined
  /** Startup timeout. Unlimited by default, because the other members may start later. */
  readonly startTimeoutMs?: number
  /** Certificate lifetime; defaults to one year. Only tests set it. */
  readonly certificateDays?: number
  readonly log: Logger
}

export type BootstrapMode =
  | { readonly do: 'init' }
  /** Forms a cluster of the discovery URL's size. All servers must have the same CA. */
  | { readonly do: 'discover'; readonly url: string }
  /** `fetch` requests the credentials from a running server, as an administrator. */
  | { readonly do: 'join'; readonly fetch: () => Promise<ControlPlaneCredentials> }

export interface Started {
  readonly child: EtcdChild
  readonly member: MemberFile
  readonly pki: Pki
  readonly certificates: EtcdCertificates
  readonly socket: ClientSocket | undefined
}

export interface MemberContext {
  readonly options: ManagedEtcdOptions
  readonly data: EtcdDataDir
  readonly binary: string
  readonly version: string
  readonly pidFile: string
}

/** Throws if there is no usable etcd binary, or if another server uses the data directory. */
export async function prepareMemberContext(options: ManagedEtcdOptions): Promise<MemberContext> {
  const dataDir = resolve(options.dataDir)
  await mkdir(dataDir, { recursive: true, mode: 0o700 })
  const data = openEtcdDataDir(dataDir)
  const binary = findEtcdBinary(options.binary)
  const pidFile = join(dataDir, 'etcd.pid')
  const version = await checkEtcd(binary, options.bootstrapMode?.do === 'discover' && !(await data.hasData()))
  await killOrphanedEtcd(pidFile, data.path, options.log)
  return { options: { ...options, dataDir }, data, binary, version, pidFile }
}

/** Resolves once the member serves. Only then are a new address or version of an existing member saved. */
export async function startMember(context: MemberContext, signal: AbortSignal): Promise<Started> {
  const { dataDir } = context.options
  const stored = await readMemberFile(dataDir)
  const started =
    stored?.phase === 'member' && (await context.data.hasData())
      ? await restartMember(context, stored, signal)
      : await createMember(context, stored, signal)
  started.child.hasServed()
  const member: MemberFile = { ...started.member, phase: 'member', etcdVersion: context.version }
  await writeMemberFile(dataDir, member).catch(async (error: unknown) => {
    await started.child.stop()
    throw error
  })
  return { ...started, member }
}

async function restartMember(context: MemberContext, stored: MemberFile, signal: AbortSignal): Promise<Started> {
  const { data, options } = context
  await rejectRecordedFailure(stored, data)
  const database = await readDatabaseSummary(data)
  rejectVersionStep(context, stored, database)
  const addresses = await chooseAddresses(options.listen, stored)
  const endpoints = stored.endpoints.map((url) => (url === stored.clientUrl ? addresses.clientUrl : url))
  const member = { ...stored, ...addresses, endpoints }
  const hasMoved = member.peerUrl !== stored.peerUrl
  if (hasMoved) options.log.warn({ from: stored.peerUrl, to: member.peerUrl }, 'moving the etcd member')
  const { start, ...access } = await prepareLaunch(context, member)
  const child = await start(initialBootstrap(member))
  const tls = access.certificates.client
  await waitForLeader({ ...options, child, member, data, tls, database, hasMoved }, signal)
  return { child, member, ...access }
}

/** A failure leaves nothing that would block a corrected command, unless the cluster may depend on the member. */
async function createMember(
  context: MemberContext,
  stored: MemberFile | undefined,
  signal: AbortSignal,
): Promise<Started> {
  const { data, options, version } = context
  const { dataDir, log } = options
  const mode = await requireBootstrapMode(context, stored)
  const pkiDirectory = join(dataDir, 'pki')
  const hadPki = existsSync(pkiDirectory)
  const discard = async () => {
    await data.wipe()
    // A former member's file identifies the entry that the next join must replace.
    await (stored?.phase === 'member' ? writeMemberFile(dataDir, stored) : removeMemberFile(dataDir))
    if (!hadPki) await rm(pkiDirectory, { recursive: true, force: true })
  }
  const credentials = mode.do === 'join' ? await fetchCredentials(mode.fetch, stored, log) : undefined
  const endpoints = [...(credentials?.endpoints ?? stored?.endpoints ?? [])]
  const addresses = await chooseAddresses(options.listen, stored, endpoints).catch((error: unknown) => {
    // Without data, only a join in progress depends on its address.
    if (stored === undefined || stored.phase === 'joining') throw error
    return chooseAddresses(options.listen, undefined, endpoints)
  })
  if (credentials !== undefined) await adoptClusterCa(dataDir, credentials)
  const phase = mode.do === 'join' ? 'joining' : 'initializing'
  const member: MemberFile = { name: stored?.name ?? newMemberName(), phase, ...addresses, endpoints }
  await writeMemberFile(dataDir, member)
  const { start, ...access } = await prepareLaunch(context, member)
  const tls = access.certificates.client
  if (mode.do === 'join') {
    const others = endpoints.filter((url) => url !== member.clientUrl)
    const isResumed = stored?.phase === 'joining'
    const deps = { member, version, endpoints: others, tls, data, start, isResumed, discard, log }
    if (others.length > 0) return { child: await joinCluster(deps, signal), member, ...access }
    if (!isResumed) await discard()
    throw new Error(
      `there is no server to join except at this one's own address, ${member.clientUrl}: correct --advertise-host`,
    )
  }
  // An interrupted --cluster-init holds no objects, because no API server has opened it. A discovered cluster may.
  if (mode.do === 'init') await data.wipe()
  const child = await start(mode.do === 'discover' ? { state: 'discovery', url: mode.url } : initialBootstrap(member))
  await waitForLeader({ ...options, child, member, data, tls }, signal).catch(async (error: unknown) => {
    if (mode.do === 'init') await discard()
    throw error
  })
  return { child, member, ...access }
}

/** Throws if the mode is missing, or would destroy or duplicate a member. */
async function requireBootstrapMode(
  { data, options }: MemberContext,
  stored: MemberFile | undefined,
): Promise<BootstrapMode> {
  const { bootstrapMode: mode, dataDir } = options
  if (stored === undefined && (await data.hasData()))
    throw new Error(
      `${data.path} contains data, but ${dataDir}/etcd-member.json is missing: put the file back, restore a backup with --cluster-init --force, or rejoin the other servers with ${formatRejoinCommand()}`,
    )
  if (mode?.do === 'join') return mode
  if (stored?.phase === 'member') throw missingDataError(stored, data)
  // A joining member may already vote, so initializing would create a second cluster with the same names.
  if (mode === undefined || stored?.phase === 'joining') throw new Error(notAMemberMessage(stored))
  return mode
}

export function notAMemberMessage(stored: MemberFile | undefined): string {
  if (stored?.phase === 'joining')
    return `this server has not finished joining: start it with --join KUBECONFIG again, or run ${formatRejoinCommand()}`
  return 'no etcd is configured: use --etcd-endpoints URL,… for an existing etcd, --cluster-init to create a cluster here, or --join KUBECONFIG to join existing servers'
}

/** Undefined if the server is unreachable but an earlier attempt has saved the members' URLs. */
async function fetchCredentials(
  fetch: () => Promise<ControlPlaneCredentials>,
  stored: MemberFile | undefined,
  log: Logger,
): Promise<ControlPlaneCredentials | undefined> {
  return fetch().catch((error: unknown) => {
    if (!stored?.endpoints.some((url) => url !== stored.clientUrl)) throw error
    log.warn({ err: error }, 'the server to join is unreachable: using the saved endpoints')
    return undefined
  })
}

/** Issues the member's certificates, and returns a function that starts its etcd. */
async function prepareLaunch({ data, options, binary, version, pidFile }: MemberContext, member: MemberFile) {
  const { dataDir, certificateDays, quotaBytes, log } = options
  const pki = await openPki(dataDir, { ...(certificateDays && { leafDays: certificateDays }) })
  const certificates = await ensureEtcdCertificates(pki, dataDir, member)
  const socket = await prepareClientSocket(dataDir, log)
  const start = (bootstrap: Bootstrap) => {
    const command = { member, dataDirectory: data.path, files: certificates.files, bootstrap, quotaBytes, version }
    const args = etcdArguments({ ...command, socketUrl: socket?.listenUrl })
    return superviseEtcd({ binary, arguments: args, socket, pidFile, log })
  }
  return { pki, certificates, socket, start }
}

export function initialBootstrap({ name, peerUrl }: MemberFile): Bootstrap {
  return { state: 'new', peers: [{ name, url: peerUrl }] }
}
