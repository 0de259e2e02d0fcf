/** A control plane with a real backup repository and no machines. Tests write the snapshots that agents would. */
import { randomBytes, randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { completedBackups, sourceFor } from '../../../crds/backup/volume-backup.ts'
import { BackupPolicy, BackupRepository, VolumeBackup } from '../../../crds/index.ts'
import { loadRepository } from '../../../lib/domain/restic/repository.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { listSnapshots, type SnapshotTags, tagOptions } from '../../../lib/domain/restic/snapshots.ts'
import { saveVerdict } from '../../../lib/domain/restic/verdicts.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export type BackupControlPlane = Awaited<ReturnType<typeof startBackupControlPlane>>

export const eventually = <T>(what: string, condition: () => Promise<T>) =>
  until(condition, { what, timeoutMs: 90_000 })

const { signal } = new AbortController()

/** `storageFlags` are for `rclone serve restic`. The default policy is suspended, and keeps the last 10 backups. */
export async function startBackupControlPlane(storageFlags: readonly string[] = []) {
  const fleet = await startControlPlane({ controllers: false })
  const client = fleet.admin
  const directory = tempDir()
  const storage = await startRestServer('127.0.0.1', directory, ['--cache-objects=false', ...storageFlags])
  const flotilla = async (line: string) => {
    const { stdout, stderr } = await runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig })
    return stdout + stderr
  }
  const spec = { claims: {}, suspend: true, retention: { keepLast: 10 } }
  await client.create(BackupPolicy, { metadata: { name: 'default' }, spec })
  await flotilla(`volume enable-backups ${storage.flags.join(' ')}`)
  const repository = await loadRepository(client, signal)
  fleet.startControllers()
  const run = (...args: string[]) => restic(repository, args, { signal })
  /** Saves the claim `data` without a verdict, and returns the snapshot's ID. */
  const upload = async (namespace: string, tags: SnapshotTags = {}, content = randomBytes(1_000)) => {
    const volume = tempDir()
    writeFileSync(join(volume, 'file'), content)
    const output = await run(
      'backup',
      ...tagOptions({ source: `pvc/${namespace}/data`, method: 'Freeze', ...tags }),
      volume,
    )
    const [, id] = /snapshot (\w+) saved/.exec(output) ?? []
    assert.ok(id, output)
    return id
  }
  return {
    client,
    storage,
    directory: join(directory, 'fleet'),
    flotilla,
    restic: run,
    upload,
    backUp: async (namespace: string, series = 'first', totalBytes = 1_000) => {
      const snapshotTime = new Date().toISOString()
      const snapshotID = await upload(namespace, { series, set: randomUUID() }, randomBytes(totalBytes))
      await saveVerdict(
        repository,
        { confirmed: [{ snapshotID, snapshotTime, totalBytes }], members: ['data'] },
        { signal },
      )
      return { snapshotID, snapshotTime, totalBytes }
    },
    hasSnapshot: async (id: string) => (await listSnapshots(repository, { signal })).some((each) => each.id === id),
    backups: async (namespace: string) =>
      completedBackups((await client.list(VolumeBackup)).items, sourceFor({ namespace, name: 'data' })),
    status: async () => (await client.get(BackupRepository, 'default')).status ?? {},
    patchSpec: (changes: object) =>
      client.patch(BackupRepository, 'default', { type: 'merge', body: { spec: changes } }),
    /** New controllers list the repository and run all due tasks. `status` is merged in between, to let time pass. */
    restart: async (status: object = {}) => {
      await fleet.stopControllers()
      await client.patch(BackupRepository, 'default', { type: 'merge', subresource: 'status', body: { status } })
      fleet.startControllers()
    },
    [Symbol.asyncDispose]: async () => {
      await fleet[Symbol.asyncDispose]()
      await storage[Symbol.asyncDispose]()
    },
  }
}
