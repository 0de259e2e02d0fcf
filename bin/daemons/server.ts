/** `flotilla server`: runs the API server, with a managed etcd if requested. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { readKeyFile } from '../../api-server/backups/key-files.ts'
import { startApiServer } from '../../api-server/main.ts'
import { MemberRemovedError } from '../../api-server/managed-etcd/failures.ts'
import { recordInitialized, recordStoreType, rejectMissingData } from '../../api-server/missing-data.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { readHostNetworks } from '../../lib/os/host-networks.ts'
import { DATA_DIR } from '../../lib/os/installation.ts'
import { EXIT_REMOVED, SERVER_RUN_DIR } from '../../lib/os/server-service.ts'
import { aborted } from '../../lib/time/clock.ts'
import { type BackupScheduleFlags, describeBackups, isSystemdService, resolveBackupSchedule } from './backup-flags.ts'
import { createLog, openDataDir, stopSignal } from './daemon.ts'
import {
  type EtcdFlags,
  type ManagedEtcdFlags,
  resolveAdvertiseHost,
  resolveEtcdFlags,
  startManagedEtcdFromFlags,
} from './etcd-flags.ts'
import { explainStartFailure } from './full-disk.ts'
import { type OidcFlags, resolveOidcFlags } from './oidc-flags.ts'
import {
  type AuditFlags,
  etcdV2Settings,
  fleetListen,
  type ListenFlags,
  legacyListen,
  resolveAuditFlags,
} from './server-flags.ts'
import { publishFailure, publishServing } from './server-state.ts'
import { certificateNamesOf, openSharedConsole } from './shared-console.ts'

export interface ServerFlags
  extends ListenFlags,
    EtcdFlags,
    ManagedEtcdFlags,
    OidcFlags,
    AuditFlags,
    BackupScheduleFlags {
  readonly dataDir: string
  readonly logLevel: string
  readonly secureDefaults?: true
  readonly store: 'embedded' | 'etcd' | 'memory'
}

export async function server(flags: ServerFlags): Promise<void> {
  const signal = stopSignal()
  try {
    await serve(flags, signal).catch((error: unknown) => explainStartFailure(error, flags.dataDir))
  } catch (error) {
    if (error instanceof MemberRemovedError) process.exitCode = EXIT_REMOVED
    if (!signal.aborted) await recordFailure(flags, error)
    throw error
  }
}

/** A custom unit file, or one from an earlier release, lacks the directories for the server's state. */
function isInstalledServer({ dataDir }: ServerFlags): boolean {
  return isSystemdService() && dataDir === DATA_DIR && existsSync(SERVER_RUN_DIR)
}

async function recordStart({ store }: ServerFlags, log: Logger): Promise<void> {
  const warn = (err: unknown): void => log.warn({ err }, 'cannot record that the server has started')
  await publishServing().catch(warn)
  if (store !== 'memory') await recordInitialized().catch(warn)
}

/** Never rejects, because a failed write must not hide the cause. */
async function recordFailure(flags: ServerFlags, error: unknown): Promise<void> {
  if (isInstalledServer(flags)) await publishFailure(error).catch(() => undefined)
}

async function serve(flags: ServerFlags, signal: AbortSignal): Promise<void> {
  await openDataDir(flags.dataDir)
  await rejectMissingData(flags)
  await recordStoreType(flags)
  const log = createLog(flags.logLevel, 'server')
  const etcdV2 = await etcdV2Settings(flags)
  const backups = resolveBackupSchedule(flags, isSystemdService())
  if (backups?.keyFile !== undefined) await readKeyFile(backups.keyFile)
  const own = await startManagedEtcdFromFlags(flags, log, signal)
  try {
    const etcd = own ? own.etcd : await resolveEtcdFlags(flags)
    const advertise = await resolveAdvertiseHost(flags, own)
    const running = await startApiServer({
      ...flags,
      tlsSan: certificateNamesOf(flags),
      hostNetworks: readHostNetworks().used,
      legacyListen: legacyListen(flags),
      hasLocalAgent: isInstalledServer(flags),
      fleetListen: fleetListen(flags),
      etcdV2,
      backups,
      backupKeyFile: flags.backupKeyFile || undefined,
      ...(await resolveOidcFlags(flags)),
      ...resolveAuditFlags(flags),
      ...(etcd && { etcd }),
      ...(own && { controlPlane: own.controlPlane, pki: own.pki, servers: own.servers }),
      ...(advertise !== undefined && { advertise }),
      log,
    })
    try {
      own?.startMaintenance(running.registry)
      // Least-privilege credentials for the controllers on this host.
      await writeDurable(join(flags.dataDir, 'controllers.kubeconfig'), await running.controllersKubeconfig(), 0o600)
      if (isInstalledServer(flags)) await recordStart(flags, log)
      for (const sentence of running.notices) console.log(sentence)
      if (backups) console.log(describeBackups(backups, flags.dataDir))
      console.log(`ready: kubeconfig ${running.kubeconfigPath}`)
      const closeConsole = await openSharedConsole(flags, running, log, console.log)
      const failure = await Promise.race([aborted(signal), running.failed, ...(own ? [own.failed] : [])])
      if (failure) await recordFailure(flags, failure) // a hung disk can block the shutdown
      await closeConsole()
      if (failure) throw failure
    } finally {
      await running.close()
    }
  } finally {
    await own?.stop()
  }
}
