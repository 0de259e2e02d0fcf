/** `flotilla server`: runs the API server, with a managed etcd if requested. */

import { join } from 'node:path'
import { readKeyFile } from '../../api-server/backups/key-files.ts'
import { startApiServer } from '../../api-server/main.ts'
import { MemberRemovedError } from '../../api-server/managed-etcd/failures.ts'
import { EXIT_REMOVED } from '../../api-server/managed-etcd/removal.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { readHostNetworks } from '../../lib/os/host-networks.ts'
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

export function server(flags: ServerFlags): Promise<void> {
  return serve(flags).catch((error: unknown) => {
    if (error instanceof MemberRemovedError) process.exitCode = EXIT_REMOVED
    explainStartFailure(error, flags.dataDir)
  })
}

async function serve(flags: ServerFlags): Promise<void> {
  await openDataDir(flags.dataDir)
  const signal = stopSignal()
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
      for (const sentence of running.notices) console.log(sentence)
      if (backups) console.log(describeBackups(backups, flags.dataDir))
      console.log(`ready: kubeconfig ${running.kubeconfigPath}`)
      const closeConsole = await openSharedConsole(flags, running, log, console.log)
      const failure = await Promise.race([aborted(signal), running.failed, ...(own ? [own.failed] : [])])
      await closeConsole()
      if (failure) throw failure
    } finally {
      await running.close()
    }
  } finally {
    await own?.stop()
  }
}
