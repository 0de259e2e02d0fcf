/** The health of the control plane: leader, store, disk space, certificates, clocks, versions and backups. */

import { CONTROLLERS_LEASE, MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease, Machine } from '../../../crds/index.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import {
  CREDENTIAL_NAMESPACE,
  describeRenewal,
  EXPIRED_KUBECONFIG_HINT,
  readCredentialRecord,
} from '../../../lib/domain/access/credential-record.ts'
import { type Assessment, type Cause, CONTROL_PLANE, isStoreOutage } from '../../../lib/domain/diagnosis/report.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import type { CertificateStatus, ServerStatus } from '../../../lib/domain/server-api/server-status.ts'
import { describeExpiry, needsReplacement } from '../../../lib/pki/expiry.ts'
import { BACKUP_LEASE_NAMESPACE, readBackupStatus } from '../../backups/status.ts'
import type { ControlPlaneState } from '../source.ts'
import type { View } from '../view.ts'
import { findClockOffsetMs } from './heartbeats.ts'
import { explainStoreFailures } from './server-outages.ts'

type Failure = Omit<Cause, 'object'>

interface CheckResult {
  /** Describes the state if nothing has failed. */
  readonly verdict: string
  readonly failures: readonly Failure[]
  readonly next: string
  /** Set if the verdict is worth a notice. */
  readonly isNotable?: boolean
}

/** A leader renews at least this often, whatever duration the Lease claims. */
const MAX_RENEWAL_GAP_MS = 120_000
/** Covers a failover, and small differences between the servers' clocks. */
const ELECTION_GRACE_MS = 5_000
const MIN_FREE_BYTES = 2 * 2 ** 30
const MIN_FREE_SHARE = 0.1
/** Certificates are renewed with a third of their lifetime left, so one with less than this share is overdue. */
const OVERDUE_SHARE = 1 / 6
const MAX_EXPIRY_WARNING_MS = 60 * 86_400_000
const BACKUP_MARGIN_MS = 60_000
/** Another failure of the same check does not hide these. */
const ADVANCE_WARNINGS = ['StoreSpaceLow', 'CertificateExpiring']
const MAX_NAMED = 5
/** Well above the delay of a heartbeat, and below the minute that tokens tolerate. */
const MAX_CLOCK_SKEW_MS = 30_000

/** One assessment for each check that the caller may see. `state` is undefined if the servers' state is hidden. */
export function assessControlPlane(
  state: ControlPlaneState | undefined,
  view: View,
  storeOutage?: Failure,
): Assessment[] {
  const storeFailures = state ? explainStoreFailures(state, view.list<Machine>(Machine)) : storeOutage && [storeOutage]
  const results: Readonly<Record<string, CheckResult | undefined>> = {
    store: storeFailures && { verdict: 'is available', failures: storeFailures, next: 'flotilla etcd status' },
    leader: checkLeader(view),
    disk: state && checkDisks(state.servers),
    certificates: state && checkCertificates(state.servers, view.now.getTime()),
    credentials: checkCredentials(view),
    clocks: checkClocks(state?.servers ?? [], view),
    versions: state && checkVersions(state, view),
    backup: checkBackups(view),
  }
  return Object.entries(results).flatMap(([name, result]): Assessment[] => {
    if (result === undefined) return []
    const object = { kind: CONTROL_PLANE, name }
    const [first, ...others] = result.failures
    const because = others.map(({ message }) => message)
    if (first === undefined)
      return [
        {
          object,
          health: 'healthy',
          verdict: result.verdict,
          tone: result.isNotable ? 'warn' : 'good',
          because,
          next: [],
        },
      ]
    const warning = others.find(({ reason }) => reason !== first.reason && ADVANCE_WARNINGS.includes(reason))
    const failure = {
      cause: { object, ...first },
      affected: result.failures.length,
      ...(warning && { otherCauses: [{ object, ...warning }] }),
    }
    const verdict = isStoreOutage({ cause: first }) ? 'is unavailable to the reporting server' : 'is unhealthy'
    return [{ object, health: 'failed', verdict, tone: 'bad', because, next: [result.next], ...failure }]
  })
}

/** Without controllers, everything is late for one reason. False if the caller may not see the leader. */
export function isLeaderMissing(view: View): boolean {
  return (checkLeader(view)?.failures.length ?? 0) > 0
}

function checkLeader(view: View): CheckResult | undefined {
  if (!view.canGet(Lease, 'default', CONTROLLERS_LEASE)) return undefined
  const lease = view.get<Lease>(Lease, 'default', CONTROLLERS_LEASE)
  const { holderIdentity, renewTime, leaseDurationSeconds } = lease?.spec ?? {}
  const result = { verdict: `is ${holderIdentity}`, next: 'on a server: systemctl status flotilla-controllers' }
  const failure = (cause: string): CheckResult => {
    const message = `no controllers are running, so nothing is scheduled or replaced: ${cause}`
    return { ...result, failures: [{ reason: 'NoLeader', message, since: renewTime ?? undefined }] }
  }
  if (lease === undefined) return failure('no leader has been elected')
  if (!holderIdentity) {
    const isHandover = renewTime && !view.isOlderThan(renewTime, ELECTION_GRACE_MS)
    return isHandover
      ? { ...result, verdict: 'is being elected', failures: [], isNotable: true }
      : failure('the last leader stopped')
  }
  const durationMs = Math.min((leaseDurationSeconds ?? 0) * 1_000, MAX_RENEWAL_GAP_MS) + ELECTION_GRACE_MS
  if (Math.abs(view.now.getTime() - Date.parse(renewTime ?? '')) <= durationMs) return { ...result, failures: [] }
  const renewal = `last renewed it at ${renewTime ?? 'no known time'}, and it is ${view.now.toISOString()} here`
  return failure(`${holderIdentity} holds the leader lease but ${renewal}`)
}

const mebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`

function checkDisks(servers: readonly ServerStatus[]): CheckResult {
  const failures = servers.flatMap(({ name, disk }) => {
    if (disk === undefined || disk.freeBytes >= Math.min(MIN_FREE_BYTES, disk.totalBytes * MIN_FREE_SHARE)) return []
    const space = `${mebibytes(disk.freeBytes)} of ${mebibytes(disk.totalBytes)}`
    return [
      {
        reason: 'DiskSpaceLow',
        message: `server ${name} has ${space} free for ${disk.path}; a full disk stops writes`,
      },
    ]
  })
  return {
    verdict: 'has enough free space',
    failures,
    next: 'free space on that disk, but delete nothing in store/ or etcd/',
  }
}

function checkCertificates(servers: readonly ServerStatus[], nowMs: number): CheckResult {
  const overdue = servers
    .flatMap(({ name, certificates }) => certificates.map((certificate) => ({ ...certificate, server: name })))
    .filter((certificate) => isRenewalOverdue(certificate, nowMs))
    .sort((a, b) => a.validTo.localeCompare(b.validTo))
  const failures = overdue.map(({ file, server, validTo }): Failure => {
    const leftMs = Date.parse(validTo) - nowMs
    if (leftMs < 0)
      return { reason: 'CertificateExpired', message: `${file} of server ${server} expired at ${validTo}` }
    return { reason: 'CertificateExpiring', message: `${file} of server ${server} expires in ${humanDuration(leftMs)}` }
  })
  const next = overdue[0]?.isProvided
    ? 'replace that file; the server reloads the --legacy-tls files, and needs a restart for the --etcd files'
    : 'restart that server, which renews its certificates, and check its log for renewal errors'
  return { verdict: 'are valid', failures, next }
}

function isRenewalOverdue(certificate: CertificateStatus, nowMs: number): boolean {
  if (certificate.isProvided) return needsReplacement(certificate, nowMs)
  const expiryMs = Date.parse(certificate.validTo)
  const lifetimeMs = expiryMs - Date.parse(certificate.validFrom)
  return expiryMs - nowMs <= Math.min(lifetimeMs * OVERDUE_SHARE, MAX_EXPIRY_WARNING_MS)
}

/** The users' certificates that the servers have seen in use. */
function checkCredentials(view: View): CheckResult | undefined {
  if (!view.canList(Lease, CREDENTIAL_NAMESPACE)) return undefined
  const nowMs = view.now.getTime()
  const expiring = view.list<Lease>(Lease, CREDENTIAL_NAMESPACE).flatMap(({ metadata }) => {
    const record = readCredentialRecord(metadata, nowMs)
    return record && needsReplacement(record, nowMs) ? { ...record, name: metadata.name } : []
  })
  const failures = expiring.map((record): Failure => {
    const expiryMs = Date.parse(record.validTo)
    const state = `the kubeconfig of ${record.user}, used from ${record.source}, ${describeExpiry(expiryMs, nowMs)}`
    return expiryMs > nowMs
      ? { reason: 'CredentialExpiring', message: `${state}; ${describeRenewal(record)}` }
      : { reason: 'CredentialExpired', message: `${state}; ${EXPIRED_KUBECONFIG_HINT}` }
  })
  const next = `if it was replaced or discarded: flotilla delete lease -n ${CREDENTIAL_NAMESPACE} ${expiring[0]?.name}`
  return { verdict: 'are not about to expire', failures, next }
}

function checkClocks(servers: readonly ServerStatus[], view: View): CheckResult | undefined {
  if (!view.canList(Lease, MACHINE_LEASES)) return undefined
  const machines = view
    .list<Machine>(Machine)
    .filter(isMachineReady)
    .map((machine) => ({ host: `machine ${machine.metadata.name}`, offsetMs: findClockOffsetMs(machine, view) }))
  const others = servers.map(({ name, clockOffsetMs }) => ({ host: `server ${name}`, offsetMs: clockOffsetMs ?? 0 }))
  const failures = [...others, ...machines]
    .filter(({ offsetMs }) => Math.abs(offsetMs) > MAX_CLOCK_SKEW_MS)
    .map(({ host, offsetMs }) => ({
      reason: 'ClockSkew',
      message: `the clock of ${host} is ${humanDuration(Math.abs(offsetMs))} ${offsetMs > 0 ? 'ahead of' : 'behind'} the API server's`,
    }))
  return { verdict: 'agree', failures, next: 'on the host whose clock is wrong: timedatectl set-ntp true' }
}

/** How many minor releases `version` is ahead of `base`; infinite across major releases, NaN if either is unknown. */
function minorDistance(version: string, base: string): number {
  const [[major = Number.NaN, minor = 0] = [], [baseMajor = Number.NaN, baseMinor = 0] = []] = [version, base].map(
    (text) => text.split('.').map((part) => Number.parseInt(part, 10)),
  )
  return major === baseMajor ? minor - baseMinor : (major - baseMajor) * Number.POSITIVE_INFINITY
}

/** An upgrade goes through one minor release at a time, servers first. Skew within those bounds is only a notice. */
function checkVersions({ servers, olderServers }: ControlPlaneState, view: View): CheckResult {
  const base = servers[0]?.version ?? ''
  const newest = servers.map(({ version }) => version).sort((a, b) => minorDistance(b, a))[0] ?? base
  const components = [
    ...servers.map(({ name, version }) => ({ name: `server ${name}`, version })),
    ...view
      .list<Machine>(Machine)
      .flatMap(({ metadata, status }) =>
        status?.agentVersion ? [{ name: `the agent of ${metadata.name}`, version: status.agentVersion }] : [],
      ),
  ]
  const failures = components.flatMap(({ name, version }) => {
    const distance = minorDistance(version, newest)
    const relation = distance > 0 ? 'newer than' : distance < -1 ? 'more than one minor release behind' : undefined
    return relation
      ? [{ reason: 'VersionSkew', message: `${name} runs ${version}, which is ${relation} the server's ${newest}` }]
      : []
  })
  const different = [
    ...components.filter(({ version }) => version !== base).map(({ name, version }) => `${name} runs ${version}`),
    ...olderServers.map((address) => `server ${address} runs an older release`),
  ]
  const more = different.length > MAX_NAMED ? ` and ${different.length - MAX_NAMED} more differ` : ''
  const mixed = `are mixed: this server runs ${base}, ${different.slice(0, MAX_NAMED).join(', ')}${more}`
  const next = 'upgrade the servers first and then the agents, one minor release at a time'
  return { verdict: different.length > 0 ? mixed : `are all ${base}`, failures, next, isNotable: different.length > 0 }
}

function checkBackups(view: View): CheckResult | undefined {
  if (!view.canList(Lease, BACKUP_LEASE_NAMESPACE)) return undefined
  const statuses = view.list(Lease, BACKUP_LEASE_NAMESPACE).flatMap((lease) => readBackupStatus(lease) ?? [])
  const next = 'on the server: journalctl -u flotilla-server'
  const failures: Failure[] = statuses.flatMap(({ server, lastFailure }) =>
    lastFailure
      ? [
          {
            category: 'Backup',
            reason: 'BackupFailed',
            message: `on ${server}: ${lastFailure.message}`,
            since: lastFailure.time,
          },
        ]
      : [],
  )
  const [newest] = statuses
    .flatMap(({ lastSuccess, intervalSeconds }) => (lastSuccess ? [{ ...lastSuccess, intervalSeconds }] : []))
    .sort((a, b) => Date.parse(b.time) - Date.parse(a.time))
  if (newest === undefined)
    return { verdict: statuses.length > 0 ? 'is being taken' : 'is not scheduled', failures, next }
  const [age, intervalMs] = [
    humanDuration(view.now.getTime() - Date.parse(newest.time)),
    newest.intervalSeconds * 1_000,
  ]
  if (view.isOlderThan(newest.time, 2 * intervalMs + BACKUP_MARGIN_MS)) {
    const message = `the last backup is ${age} old, but one is due every ${humanDuration(intervalMs)}`
    failures.push({ category: 'Backup', reason: 'BackupOverdue', message, since: newest.time })
  }
  return { verdict: `was last taken ${age} ago: ${newest.file}`, failures, next }
}
