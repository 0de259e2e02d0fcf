/**
 * Managed etcd for `flotilla server --store etcd`: creates or joins a cluster, supervises the local member and tracks
 * the membership. Bootstrap flags apply only to the first start; later starts read `etcd-member.json`.
 */

import { setMaxListeners } from 'node:events'
import type { MemberReport } from '../../lib/domain/server-api/control-plane.ts'
import type { ControlPlane } from '../http/routes/control-plane.ts'
import type { RotationParticipants } from '../pki/ca-rotation.ts'
import type { Pki } from '../pki/files.ts'
import type { Registry } from '../registry/registry.ts'
import { DEFAULT_QUOTA_BYTES } from '../store/etcd/etcd.ts'
import type { OpenOptions } from '../store/open.ts'
import { sharedHost } from './addresses.ts'
import { createEtcdAdmin, createMemberAdmin, createMemberMonitor } from './administration.ts'
import { readClusterCa } from './certificates.ts'
import { explainFailure } from './failures.ts'
import { createMemberGuard } from './guard.ts'
import { type LocalMember, runMaintenance } from './maintenance.ts'
import { writeMemberFile } from './member.ts'
import { waitForLeader } from './readiness.ts'
import { createStoreRouting } from './routing.ts'
import {
  type ManagedEtcdOptions,
  type MemberContext,
  prepareMemberContext,
  type Started,
  startMember,
} from './start.ts'

export interface ManagedEtcd {
  /** How the API server reaches its store. */
  readonly etcd: NonNullable<OpenOptions['etcd']>
  readonly controlPlane: ControlPlane
  /** This server's keys and certificates, shared by all its components. */
  readonly pki: Pki
  /** The servers that take part in a CA rotation: all members, including unreachable ones. */
  readonly servers: RotationParticipants
  /** The host at which the other servers reach this one, unless etcd was given a network of its own. */
  readonly host: string | undefined
  /** Resolves with the cause if the member was removed, is damaged or has lost its disk. The server must then stop. */
  readonly failed: Promise<Error>
  /** Defragments the local member and reloads its CA when needed, until `stop`. */
  startMaintenance(registry: Registry): void
  /** Call after the API server has closed. */
  stop(): Promise<void>
}

/** A request to a failed member is retried after `attemptMs`, or as soon as etcd has elected a new leader. */
export const TIMEOUTS = { attemptMs: 1_000, callMs: 10_000 }

/** Resolves when the store can be opened. On failure or abort, stops etcd and rejects. */
export async function startManagedEtcd(options: ManagedEtcdOptions, signal: AbortSignal): Promise<ManagedEtcd> {
  const context = await prepareMemberContext(options)
  return manageMember(context, await startMember(context, signal), signal)
}

async function manageMember(context: MemberContext, started: Started, signal: AbortSignal): Promise<ManagedEtcd> {
  const { options, data } = context
  const { child, member, pki, certificates, socket } = started
  const { dataDir, log, quotaBytes } = options
  const tls = socket ? certificates.clientVia(socket.url) : certificates.client
  const currentUrls = (): readonly string[] => monitor.urls
  const routing = createStoreRouting(member.clientUrl, currentUrls)
  const removalListeners = new Set<(hostname: string) => void>()
  const urls = [member.clientUrl, ...member.endpoints.filter((url) => url !== member.clientUrl)]
  let onRemoved = (): void => undefined
  const unlisted = new Promise<Error>((resolve) => {
    onRemoved = () => resolve(new Error(`etcd member ${member.name} is no longer in the cluster, so this server stops`))
  })
  const monitor = createMemberMonitor({
    ownUrl: member.clientUrl,
    name: member.name,
    onRemoved,
    onCorruptAlarm: () => consistency.wake(),
    onHostRemoved(hostname) {
      for (const listener of removalListeners) listener(hostname)
    },
    urls,
    tls,
    log,
    async onUrls(endpoints) {
      routing.refresh()
      await writeMemberFile(dataDir, { ...member, endpoints: [...endpoints] })
    },
  })
  const stop = new AbortController()
  setMaxListeners(0, stop.signal)
  const guard = createMemberGuard(context, started, { urls: currentUrls, tls, routing }, stop.signal)
  const { consistency } = guard
  const monitoring = monitor.run(stop.signal)
  const stopRenewal = pki.startRenewal(certificates.renew, log)
  const operations = createEtcdAdmin({ urls: currentUrls, tls, consistency, observedSeconds: monitor.observedSeconds })
  const { servers, local } = controlMember(context, started, { ...operations, ...routing }, stop.signal)
  let maintaining: Promise<void> | undefined
  const stopAll = async (): Promise<void> => {
    stop.abort()
    await Promise.all([stopRenewal(), monitoring, maintaining])
    await guard.stopMember()
  }
  await guard.start(signal).catch(async (error: unknown) => {
    await stopAll()
    throw error
  })
  return {
    etcd: {
      endpoints: urls,
      tls,
      isDedicated: true,
      quotaBytes,
      timeouts: TIMEOUTS,
      watchEndpoints: routing.watch,
      aroundCompaction: (compact) => consistency.aroundCompaction(compact),
      beforeReadAll: () => consistency.requireIntactSource(),
    },
    controlPlane: {
      check: { name: 'etcd', live: false, failing: () => monitor.problem },
      countVoters: () => monitor.urls.length,
      async credentials() {
        await consistency.requireIntactSource()
        return { ...(await readClusterCa(dataDir)), endpoints: monitor.urls }
      },
      onHostRemoved: (listener) => void removalListeners.add(listener),
      quotaBytes: local.quotaBytes,
      ...operations,
    },
    host: sharedHost(member),
    failed: Promise.race([
      unlisted,
      guard.failed,
      child.failed.then((failure) => explainFailure(failure, member, data)),
    ]),
    pki,
    servers,
    startMaintenance(registry) {
      maintaining = runMaintenance({ registry, local, members: operations.members, log }, stop.signal)
    },
    stop: stopAll,
  }
}

interface ControlDeps extends Pick<TrustDeps, 'members'> {
  readonly withoutLocalMember: (work: () => Promise<void>) => Promise<void>
}

/** The operations that pause the local member, for a CA rotation and for maintenance. */
function controlMember(
  { options, data }: MemberContext,
  { child, member, pki, certificates, socket }: Started,
  { members, withoutLocalMember }: ControlDeps,
  stopSignal: AbortSignal,
): { readonly servers: RotationParticipants; readonly local: LocalMember } {
  const { log, quotaBytes = DEFAULT_QUOTA_BYTES } = options
  const { client: tls } = certificates
  const restart = (): Promise<void> =>
    withoutLocalMember(async () => {
      await child.restart()
      await waitForLeader({ child, member, data, tls, log }, stopSignal)
    })
  const servers = createMemberCaRotation({ pki, name: member.name, members, restart })
  const localTls = socket ? certificates.clientVia(socket.url) : tls
  const { readSize, defragment } = createMemberAdmin(member.clientUrl, localTls)
  const local: LocalMember = {
    name: member.name,
    directory: data.path,
    quotaBytes,
    readSize,
    defragment: (signal) => withoutLocalMember(() => defragment(signal)),
    hasOutdatedCa: servers.hasOutdatedCa,
    reloadCa: servers.reload,
  }
  return { servers, local }
}

interface TrustDeps {
  readonly pki: Pki
  /** The local member's name. */
  readonly name: string
  readonly members: () => Promise<{ readonly members: readonly MemberReport[] }>
  /** Restarts the local etcd. Resolves when it serves again. */
  readonly restart: () => Promise<void>
}

interface MemberCaRotation extends Required<RotationParticipants> {
  hasOutdatedCa(): boolean
}

/** Restarts the local etcd member after its CAs changed, because etcd reads its trusted CAs only at startup. */
export function createMemberCaRotation({ pki, name, members, restart }: TrustDeps): MemberCaRotation {
  let trusted = pki.caCertificate
  const voters = async () => (await members()).members.filter(({ role }) => role === 'leader' || role === 'member')
  return {
    own: name,
    hasOutdatedCa: () => pki.caCertificate !== trusted,
    all: async () => (await voters()).map((each) => each.name),
    async reload() {
      const { caCertificate } = pki
      if (caCertificate === trusted) return
      const unreachable = (await voters()).filter(({ answers }) => !answers).map((each) => each.name)
      if (unreachable.length > 0) throw new Error(`cannot restart etcd while ${unreachable.join(', ')} is unreachable`)
      await restart()
      trusted = caCertificate
    },
  }
}
