/** A control plane with a real backup repository and no machines. Tests write the snapshots that agents would. */
import { randomBytes, randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pino } from 'pino'
import * as assert from 'uvu/assert'
import { runControllers } from '../../../controllers/main.ts'
import { completedBackups, sourceFor } from '../../../crds/backup/volume-backup.ts'
import { BackupPolicy, BackupRepository, VolumeBackup } from '../../../crds/index.ts'
import { loadRepository } from '../../../lib/restic/repository.ts'
import { restic } from '../../../lib/restic/run.ts'
import { listSnapshots, type SnapshotTags, tagOptions } from '../../../lib/restic/snapshots.ts'
import { saveVerdict } from '../../../lib/restic/verdicts.ts'
import { startFleet } from '../../integration/cli/fleet.ts'
import { untilListening } from '../../support/backup-repository.ts'
import { runCommand } from '../../support/cli.ts'
import { freePorts } from '../../support/free-ports.ts'
import { startProcess } from '../../support/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export type RepositoryFleet = Awaited<ReturnType<typeof startRepositoryFleet>>

export const eventually = <T>(what: string, condition: () => Promise<T>) =>
  until(condition, { what, timeoutMs: 90_000 })

const { signal } = new AbortController()

/** `storageFlags` are for `rclone serve restic`. The default policy is suspended, and keeps the last 10 backups. */
export async function startRepositoryFleet(storageFlags: readonly string[] = []) {
  const fleet = await startFleet()
  const { client } = fleet
  const directory = tempDir()
  const [port = 0] = await freePorts(1)
  const flags = ['--config', '', '--cache-objects=false', '--addr', `127.0.0.1:${port}`, ...storageFlags]
  const storage = await startProcess(['rclone', 'serve', 'restic', ...flags, directory])
  await untilListening('127.0.0.1', port)
  const flotilla = async (line: string) => {
    const { stdout, stderr } = await runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig })
    return stdout + stderr
  }
  const spec = { claims: {}, suspend: true, retention: { keepLast: 10 } }
  await client.create(BackupPolicy, { metadata: { name: 'default' }, spec })
  await flotilla(`volume enable-backups --repository rest:http://127.0.0.1:${port}/fleet`)
  const repository = await loadRepository(client, signal)
  const startControllers = () => {
    const stopping = new AbortController()
    const running = runControllers({
      client,
      identity: 'test',
      log: pino({ level: 'silent' }),
      signal: stopping.signal,
    })
    return () => {
      stopping.abort()
      return running
    }
  }
  let stopControllers = startControllers()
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
    url: repository.url,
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
      await stopControllers()
      await client.patch(BackupRepository, 'default', { type: 'merge', subresource: 'status', body: { status } })
      stopControllers = startControllers()
    },
    [Symbol.asyncDispose]: async () => {
      await stopControllers()
      await fleet.close()
      await storage.crash()
    },
  }
}
