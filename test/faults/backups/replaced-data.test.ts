// deadline: 900 s
/** Real databases are backed up for a month without an alarm, and are recognized when they start on an emptied volume. */
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { buildCatalog } from '../../../controllers/backups/repository/catalog.ts'
import { findSuddenlyEmpty } from '../../../crds/backup/empty-backups.ts'
import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { planBaseline } from '../../../lib/backups/baseline.ts'
import type { Repository } from '../../../lib/restic/repository.ts'
import { restic } from '../../../lib/restic/run.ts'
import { listSnapshots } from '../../../lib/restic/snapshots.ts'
import { backUpDirectory } from '../../support/backups/backup-job.ts'
import { completedBackup } from '../../support/backups/backup-records.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { unpack } from '../../support/lab/debian-packages.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTempDirs, tempDir } from '../../support/temp-dir.ts'
import { DATABASE_PACKAGES, DATABASES, type Database } from './databases.ts'

const test = suiteOf('replaced data', { needs: ['root', 'restic', 'rclone', 'postgresql', 'sqlite'] })
const { signal } = new AbortController()
const DAYS = 31

/** A running database, with a repository of its own. */
async function startVolume(database: Database) {
  const storage = await startRestServer()
  const repository: Repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
  await restic(repository, ['init'], { signal })
  const [directory, dataDir] = [tempDir(), tempDir()]
  const history: VolumeBackup[] = []
  let running = await database.start(directory)
  writeFileSync(join(directory, '.keep'), 'a stray file')
  const restart = async (script = ''): Promise<void> => {
    await running.stop()
    execFileSync('sh', ['-ec', script], { cwd: directory })
    running = await database.start(directory)
  }
  const backUp = async (): Promise<void> => {
    const comparison = planBaseline(history, { isDump: false, current: undefined, nowMs: Date.now() })
    const status = await backUpDirectory(repository, directory, { dataDir, policy: { freeze: false }, ...comparison })
    history.unshift(completedBackup('01T00', status))
  }
  /** As a rebuilt fleet sees it: `[ALARMING, LAST_GOOD]`, by the position of the backup, from 1. */
  const listAlarms = async (): Promise<number[][]> => {
    const fleet = { records: [], hasSource: () => true }
    const { backups } = buildCatalog(await listSnapshots(repository, { signal }), fleet, Date.now())
    assert.is(backups.length, history.length)
    return [...findSuddenlyEmpty(backups)].map((pair) => pair.map((backup) => backups.length - backups.indexOf(backup)))
  }
  const dispose = async (): Promise<void> => {
    await running.stop()
    await storage[Symbol.asyncDispose]()
  }
  return { use: (day: number) => running.use(day), restart, backUp, listAlarms, [Symbol.asyncDispose]: dispose }
}

test.before(() => unpack(DATABASE_PACKAGES))
test.after.each(removeTempDirs)

for (const database of DATABASES) {
  test(`${database.name} is recognized on an emptied volume after a single backup`, async () => {
    await using volume = await startVolume(database)
    await volume.use(1)
    await volume.backUp()
    await volume.restart('rm -r ./*')
    await volume.backUp()
    assert.equal(await volume.listAlarms(), [[2, 1]])
  })

  test(`${database.name} raises no alarm in a month, and then is recognized on an emptied volume`, async () => {
    await using volume = await startVolume(database)
    for (let day = 1; day <= DAYS; day++) {
      if (day % 10 === 0) await volume.restart()
      await volume.use(day)
      await volume.backUp()
    }
    assert.equal(await volume.listAlarms(), [])

    await volume.restart('rm -r ./*')
    // A new snapshot of Redis differs from an ordinary one only in its size.
    if (database.name !== 'Redis with RDB') await volume.use(1)
    await volume.backUp()
    await volume.backUp()
    assert.equal(await volume.listAlarms(), [
      [DAYS + 1, DAYS],
      [DAYS + 2, DAYS],
    ])
  })
}

test.run()
