/**
 * Managed etcd for `flotilla server --store etcd`: creates or joins a cluster, supervises the local member and tracks
 * the membership. Bootstrap flags apply only to the first start; later starts read `etcd-member.json`.
 */

import type { MemberReport } from '../../lib/server-api/control-plane.ts'
import type { ControlPlane } from '../http/routes/control-plane.ts'
import type { RotationParticipants } from '../pki/ca-rotation.ts'
import type { Pki } from '../pki/files.ts'
import type { OpenOptions } from '../store/open.ts'
import { sharedHost } from './addresses.ts'
import { createEtcdAdmin, createMemberMonitor } from './administration.ts'
import { readClusterCa } from './certificates.ts'
import { explainFailure } from './failures.ts'
import { writeMemberFile } from './member.ts'
import { waitForLeader } from './readiness.ts'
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
  /** Resolves with the cause if the member was removed or its data is damaged. The server must then stop. */
  readonly failed: Promise<Error>
  /** Call after the API server has closed. */
  stop(): Promise<void>
}

/** A request to a failed member is retried after `attemptMs`, or as soon as etcd has elected a new leader. */
export const TIMEOUTS = { attemptMs: 1_000, callMs: 10_000 }

/** Resolves when the store can be opened. On failure or abort, stops etcd and rejects. */
export async function startManagedEtcd(options: ManagedEtcdOptions, signal: AbortSignal): Promise<ManagedEtcd> {
  const context = await prepareMemberContext(options)
  return manageMember(context, await startMember(context, signal))
}

function manageMember({ options, data }: MemberContext, { child, member, pki, certificates }: Started): ManagedEtcd {
  const { dataDir, log, quotaBytes } = options
  const { client: tls } = certificates
  const followers = new Set<(urls: readonly string[]) => void>()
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
    onHostRemoved(hostname) {
      for (const listener of removalListeners) listener(hostname)
    },
    urls,
    tls,
    log,
    async onUrls(endpoints) {
      for (const use of followers) use(endpoints)
      await writeMemberFile(dataDir, { ...member, endpoints: [...endpoints] })
    },
  })
  const stop = new AbortController()
  const monitoring = monitor.run(stop.signal)
  const stopRenewal = pki.startRenewal(certificates.renew, log)
  const operations = createEtcdAdmin({ urls: () => monitor.urls, tls, observedSeconds: monitor.observedSeconds })
  const restart = async () => {
    for (const use of followers) use(monitor.urls.filter((url) => url !== member.clientUrl))
    await child.restart()
    await waitForLeader({ child, member, data, tls, log }, stop.signal)
    for (const use of followers) use(monitor.urls)
  }
  return {
    etcd: {
      endpoints: urls,
      tls,
      isDedicated: true,
      quotaBytes,
      timeouts: TIMEOUTS,
      watchEndpoints: (use) => void followers.add(use),
    },
    controlPlane: {
      check: { name: 'etcd', live: false, failing: () => monitor.problem },
      countVoters: () => monitor.urls.length,
      credentials: async () => ({ ...(await readClusterCa(dataDir)), endpoints: monitor.urls }),
      onHostRemoved: (listener) => void removalListeners.add(listener),
      ...operations,
    },
    host: sharedHost(member),
    failed: Promise.race([unlisted, child.failed.then((failure) => explainFailure(failure, member, data))]),
    pki,
    servers: createMemberCaRotation({ pki, name: member.name, members: operations.members, restart }),
    async stop() {
      stop.abort()
      await stopRenewal()
      await monitoring
      await child.stop()
    },
  }
}

interface TrustDeps {
  readonly pki: Pki
  /** The local member's name. */
  readonly name: string
  readonly members: () => Promise<{ readonly members: readonly MemberReport[] }>
  /** Restarts the local etcd. Resolves when it serves again. */
  readonly restart: () => Promise<void>
}

/** Restarts the local etcd member during a CA rotation, because etcd reads its trusted CAs only at startup. */
export function createMemberCaRotation({ pki, name, members, restart }: TrustDeps): RotationParticipants {
  let trusted = pki.caCertificate
  const voters = async () => (await members()).members.filter(({ role }) => role === 'leader' || role === 'member')
  return {
    own: name,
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
