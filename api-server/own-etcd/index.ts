/**
 * Managed etcd for `flotilla server --store etcd`: creates or joins a cluster, supervises the local member and tracks
 * the membership. Bootstrap flags apply only to the first start; later starts read `etcd-member.json`.
 */
import { randomBytes } from 'node:crypto'
import { constants } from 'node:fs'
import { cp, mkdir, rename, rm } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Logger } from 'pino'
import { openPki, type Pki } from '../auth/pki.ts'
import type { Servers } from '../authority-replacement.ts'
import type { ControlPlane, ControlPlaneCredentials } from '../http/control-plane.ts'
import { etcdCluster } from '../store/etcd/cluster.ts'
import type { OpenOptions } from '../store/open.ts'
import { administration, membersWatch } from './administration.ts'
import { adoptAuthority, type EtcdCertificates, etcdCertificates, readAuthority } from './certificates.ts'
import {
  type Bootstrap,
  checkEtcd,
  type EtcdChild,
  endLeftover,
  etcdArguments,
  etcdBinary,
  superviseEtcd,
} from './child.ts'
import { joinCluster } from './join.ts'
import {
  chooseAddresses,
  type DataFolder,
  dataFolderOf,
  type ListenFlags,
  type MemberFile,
  readMemberFile,
  writeMemberFile,
} from './member.ts'
import { followingMembers } from './trust.ts'

export interface OwnEtcdOptions {
  readonly dataDir: string
  /** How to bootstrap if this server is not a member yet. If undefined, it must already be one. */
  readonly become?: Become | undefined
  readonly listen: ListenFlags
  /** Path, or name in $PATH. */
  readonly binary?: string | undefined
  readonly quotaBytes?: number | undefined
  /** Startup timeout. Unlimited by default, because the other members may start later. */
  readonly patienceMs?: number
  /** Certificate lifetime; defaults to one year. Only tests set it. */
  readonly certificateDays?: number
  readonly log: Logger
}

export type Become =
  /** With `isAnew`, an existing member's data is moved aside. */
  | { readonly do: 'init'; readonly isAnew?: boolean }
  /** Forms a cluster of the discovery URL's size. All servers must have the same CA. */
  | { readonly do: 'discover'; readonly url: string }
  /** `fetch` requests the credentials from a running server, as an administrator. */
  | { readonly do: 'join'; readonly fetch: () => Promise<ControlPlaneCredentials> }

export interface OwnEtcd {
  /** How the API server reaches its store. */
  readonly etcd: NonNullable<OpenOptions['etcd']>
  readonly controlPlane: ControlPlane
  /** This server's keys and certificates, shared by all its components. */
  readonly pki: Pki
  /** The servers that take part in a CA rotation: all members, including unreachable ones. */
  readonly servers: Servers
  /** Call after the API server has closed. */
  stop(): Promise<void>
}

interface Started {
  readonly child: EtcdChild
  readonly member: MemberFile
  readonly pki: Pki
  readonly certificates: EtcdCertificates
}

interface Place {
  readonly options: OwnEtcdOptions
  readonly data: DataFolder
  readonly binary: string
  readonly pidFile: string
}

/**
 * A request to a failed member is retried after `attemptMs`. With the election (1 to 2 s by default), this bounds how
 * long writes stall.
 */
const TIMEOUTS = { attemptMs: 1_000, callMs: 10_000 }
const PAUSE_MS = 100
const SILENCE_TOLD_AFTER_MS = 10_000
const PROBE_MS = 1_000

/** Resolves when the store can be opened. On failure or abort, stops etcd and rejects. */
export async function startOwnEtcd(options: OwnEtcdOptions, signal: AbortSignal): Promise<OwnEtcd> {
  const place = await placeOf(options)
  return serving(place, await started(place, signal))
}

/**
 * Serves a copy of a stopped member's data as a single-member cluster, for reading. Needs no quorum and leaves the
 * member untouched. A member that was lagging lacks the latest writes.
 */
export async function startMemberCopy(
  options: Pick<OwnEtcdOptions, 'dataDir' | 'patienceMs' | 'log'>,
  signal: AbortSignal,
  copyPath?: string,
): Promise<Pick<OwnEtcd, 'etcd' | 'stop'>> {
  const listen = { client: '127.0.0.1:0', peer: '127.0.0.1:0', advertise: '127.0.0.1' }
  const place = await placeOf({ ...options, listen })
  const { dataDir, log } = place.options
  const stored = await readMemberFile(dataDir)
  if (stored?.phase !== 'member' || !(await place.data.hasData())) throw new Error(notAMember(stored))
  const copy = copyPath ?? `${place.data.path}.copy`
  const pidFile = copyPath === undefined ? join(dataDir, 'etcd-copy.pid') : `${copyPath}.pid`
  await endLeftover(pidFile, copy, log)
  const remove = () => rm(copy, { recursive: true, force: true })
  await remove()
  try {
    await cp(place.data.path, copy, { recursive: true, mode: constants.COPYFILE_FICLONE })
    const member: MemberFile = { ...stored, ...(await chooseAddresses(listen)) }
    const certificates = await etcdCertificates(await openPki(dataDir), dataDir, [])
    const { client: tls, files } = certificates
    const command = { member, dataFolder: copy, files, bootstrap: beginning(member, undefined), isForced: true }
    const child = await superviseEtcd({ binary: place.binary, arguments: etcdArguments(command), pidFile, log })
    await untilServes(child, member, tls, place.options, signal)
    const etcd = { endpoints: [member.clientUrl], tls, isAlone: true, timeouts: TIMEOUTS }
    return { etcd, stop: () => child.stop().finally(remove) }
  } catch (error) {
    await remove()
    throw error
  }
}

/** Throws if there is no usable etcd binary, or if another server uses the data directory. */
async function placeOf(options: OwnEtcdOptions): Promise<Place> {
  const dataDir = resolve(options.dataDir)
  await mkdir(dataDir, { recursive: true, mode: 0o700 })
  const data = dataFolderOf(dataDir)
  const place: Place = {
    options: { ...options, dataDir },
    data,
    binary: etcdBinary(options.binary),
    pidFile: join(dataDir, 'etcd.pid'),
  }
  await checkEtcd(place.binary, options.become?.do === 'discover' && !(await data.hasData()))
  await endLeftover(place.pidFile, data.path, options.log)
  return place
}

/** Renames the existing data and gives the new member a new name. */
async function putAside({ data, options: { dataDir, listen, log } }: Place): Promise<MemberFile | undefined> {
  const stored = await readMemberFile(dataDir)
  if (stored === undefined) return undefined
  const aside = `${data.path}.replaced-${new Date().toISOString().replace(/[:.]/g, '-')}`
  if (await data.hasData()) {
    await rename(data.path, aside)
    log.warn({ aside }, 'moved the previous etcd data aside: delete it once the cluster is healthy')
  }
  const isTold = listen.client !== undefined || listen.peer !== undefined
  const addresses = isTold ? await chooseAddresses(listen) : {}
  const anew: MemberFile = { ...stored, ...addresses, name: newName(), phase: 'initializing', endpoints: [] }
  await writeMemberFile(dataDir, anew)
  return anew
}

async function started(place: Place, signal: AbortSignal): Promise<Started> {
  const { dataDir, become, listen, certificateDays } = place.options
  const isAnew = become?.do === 'init' && become.isAnew
  const stored = isAnew ? await putAside(place) : await readMemberFile(dataDir)
  if (stored !== undefined) refuseOtherAddresses(stored, listen)
  const isMember = stored?.phase === 'member' && (await place.data.hasData())
  if (!isMember && become === undefined) throw new Error(notAMember(stored))
  // // A joining member may already vote, so initializing would create a second cluster with the same names.
  if (stored?.phase === 'joining' && become?.do !== 'join') throw new Error(notAMember(stored))
  if (stored?.phase === 'member' && !isMember && become?.do !== 'join')
    throw new Error(`${place.data.path} is gone: restore it, or join the other servers again with --join KUBECONFIG`)
  const found = isMember || become?.do !== 'join' ? undefined : await fetchCredentials(place, become.fetch, stored)
  const planned = stored ?? (await plannedMember(listen))
  const phase = isMember ? 'member' : become?.do === 'join' ? 'joining' : 'initializing'
  const member: MemberFile = { ...planned, phase, endpoints: [...(found ?? planned.endpoints)] }
  await writeMemberFile(dataDir, member)
  const hosts = [member.clientUrl, member.peerUrl].map((url) => new URL(url).hostname.replace(/^\[|\]$/g, ''))
  const pki = await openPki(dataDir, { ...(certificateDays && { leafDays: certificateDays }) })
  const certificates = await etcdCertificates(pki, dataDir, hosts)
  const child = await running(place, member, certificates, signal)
  child.hasServed()
  const done: MemberFile = { ...member, phase: 'member' }
  await writeMemberFile(dataDir, done)
  return { child, member: done, pki, certificates }
}

function notAMember(stored: MemberFile | undefined): string {
  if (stored?.phase === 'joining') return 'this server has not finished joining: start it with --join KUBECONFIG again'
  return 'no etcd is configured: use --etcd-endpoints URL,… for an existing etcd, --cluster-init to create a cluster here, or --join KUBECONFIG to join existing servers'
}

/** The addresses are recorded in etcd's membership data, which the other members use. */
function refuseOtherAddresses({ clientListen, peerListen }: MemberFile, { client, peer }: ListenFlags): void {
  const isAny = (asked: string) => asked.endsWith(':0')
  for (const [asked, kept] of [
    [client, clientListen],
    [peer, peerListen],
  ])
    if (asked !== undefined && !isAny(asked) && asked !== kept)
      throw new Error(
        `this server's etcd listens on ${kept}, not on ${asked}: to move it, remove the member ("flotilla cluster remove") and join again with an empty data directory`,
      )
}

/** Returns the members' client URLs. An interrupted join continues with the saved URLs if the server is unreachable. */
async function fetchCredentials(
  { options: { dataDir, log } }: Place,
  fetch: () => Promise<ControlPlaneCredentials>,
  stored: MemberFile | undefined,
): Promise<readonly string[]> {
  const credentials = await fetch().catch((error: unknown) => {
    if (stored === undefined || stored.endpoints.length === 0) throw error
    log.warn({ err: error }, 'the server to join is unreachable: using the saved endpoints')
    return undefined
  })
  if (credentials === undefined) return stored?.endpoints ?? []
  await adoptAuthority(dataDir, credentials)
  return credentials.endpoints
}

async function plannedMember(listen: ListenFlags): Promise<MemberFile> {
  const addresses = await chooseAddresses(listen)
  return { name: newName(), phase: 'initializing', ...addresses, endpoints: [] }
}

/** Unique, because hosts may share a name and a host that lost its disk returns as a new member. */
const newName = () => `${hostname()}-${randomBytes(3).toString('hex')}`

async function running(
  place: Place,
  member: MemberFile,
  certificates: EtcdCertificates,
  signal: AbortSignal,
): Promise<EtcdChild> {
  const { data, options, binary, pidFile } = place
  const start = (bootstrap: Bootstrap) => {
    const { files } = certificates
    const command = { member, dataFolder: data.path, files, bootstrap, quotaBytes: options.quotaBytes }
    return superviseEtcd({ binary, arguments: etcdArguments(command), pidFile, log: options.log })
  }
  const { client: tls } = certificates
  if (member.phase === 'joining') {
    const endpoints = member.endpoints.filter((url) => url !== member.clientUrl)
    return joinCluster({ member, endpoints, tls, data, start, log: options.log }, signal)
  }
  // // An interrupted --cluster-init holds no objects, because no API server has opened it. A discovered cluster may.
  if (member.phase === 'initializing' && options.become?.do === 'init') await data.wipe()
  const child = await start(beginning(member, options.become))
  await untilServes(child, member, tls, options, signal)
  return child
}

function beginning({ name, peerUrl }: MemberFile, become: Become | undefined): Bootstrap {
  if (become?.do === 'discover') return { state: 'discovery', url: become.url }
  return { state: 'new', peers: [{ name, url: peerUrl }] }
}

const LOST_FOR_GOOD =
  'if they are permanently lost, stop this server, then run "flotilla backup FILE --data-dir DIR" and "flotilla restore FILE --data-dir DIR --store etcd --cluster-init --force" to create a new cluster from the data of this member'

/** Needs a quorum: after a power failure, each member waits here for the others. */
async function untilServes(
  child: EtcdChild,
  { clientUrl }: MemberFile,
  tls: EtcdCertificates['client'],
  { log, patienceMs = Number.POSITIVE_INFINITY }: Pick<OwnEtcdOptions, 'log' | 'patienceMs'>,
  signal: AbortSignal,
): Promise<void> {
  const cluster = etcdCluster([clientUrl], tls)
  const giveUpAtMs = performance.now() + patienceMs
  try {
    for (let tellAtMs = performance.now() + SILENCE_TOLD_AFTER_MS; ; ) {
      const state = await cluster.state(clientUrl, PROBE_MS, signal).catch(() => undefined)
      if (state?.leader !== undefined) return
      signal.throwIfAborted()
      if (child.gaveUp !== undefined) throw new Error(child.gaveUp.why)
      if (performance.now() > giveUpAtMs)
        throw new Error(`its etcd has no leader: a majority of its members must run; ${LOST_FOR_GOOD}`)
      if (performance.now() > tellAtMs) {
        const waits = `etcd has no leader yet: a majority of its members must run; ${LOST_FOR_GOOD}`
        log.warn({ said: child.lastError }, waits)
        tellAtMs += SILENCE_TOLD_AFTER_MS
      }
      await delay(PAUSE_MS, undefined, { signal })
    }
  } catch (error) {
    await child.stop()
    throw error
  } finally {
    cluster.close()
  }
}

function serving({ options }: Place, { child, member, pki, certificates }: Started): OwnEtcd {
  const { dataDir, log, quotaBytes } = options
  const { client: tls } = certificates
  const followers = new Set<(urls: readonly string[]) => void>()
  const urls = [member.clientUrl, ...member.endpoints.filter((url) => url !== member.clientUrl)]
  const watch = membersWatch({
    ownUrl: member.clientUrl,
    urls,
    tls,
    log,
    async onUrls(endpoints) {
      for (const use of followers) use(endpoints)
      await writeMemberFile(dataDir, { ...member, endpoints: [...endpoints] })
    },
  })
  const stop = new AbortController()
  const watching = watch.run(stop.signal)
  const endRenewal = pki.keepRenewed(certificates.renew, log)
  const operations = administration({ urls: () => watch.urls, tls })
  const restart = async () => {
    for (const use of followers) use(watch.urls.filter((url) => url !== member.clientUrl))
    await child.restart()
    await untilServes(child, member, tls, options, stop.signal)
    for (const use of followers) use(watch.urls)
  }
  return {
    etcd: {
      endpoints: urls,
      tls,
      isAlone: true,
      quotaBytes,
      timeouts: TIMEOUTS,
      follow: (use) => void followers.add(use),
    },
    controlPlane: {
      check: { name: 'etcd', live: false, failing: () => watch.problem },
      credentials: async () => ({ ...(await readAuthority(dataDir)), endpoints: watch.urls }),
      ...operations,
    },
    pki,
    servers: followingMembers({ pki, name: member.name, members: operations.members, restart }),
    async stop() {
      stop.abort()
      await endRenewal()
      await watching
      await child.stop()
    },
  }
}
