// deadline: 1200 s
/** Real databases are backed up for a month without an alarm, and are recognized when they start on an emptied volume. */
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { buildCatalog } from '../../../controllers/backups/repository/catalog.ts'
import type { VolumeBackup } from '../../../crds/backup/volume-backup.ts'
import { planBaseline } from '../../../lib/domain/backups/baseline.ts'
import { findSuddenlyEmpty } from '../../../lib/domain/backups/empty-backups.ts'
import type { Repository } from '../../../lib/domain/restic/repository.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { listSnapshots } from '../../../lib/domain/restic/snapshots.ts'
import { backUpDirectory } from '../../support/backups/backup-job.ts'
import { completedBackup } from '../../support/backups/backup-records.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { unpack } from '../../support/lab/debian-packages.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTempDirs, tempDir } from '../../support/temp-dir.ts'
import {
  DATABASE_PACKAGES,
  DATABASES,
  type Database,
  mariadb,
  postgresql,
  type RunningDatabase,
  sqlite,
} from './databases.ts'

const test = suiteOf('replaced data', { needs: ['root', 'restic', 'rclone', 'postgresql', 'sqlite'] })
const { signal } = new AbortController()
const DAYS = 31
/** Includes each kind of maintenance. */
const SHARED_DAYS = 7

const UPLOADS = `mkdir uploads; cd uploads; seq 2100 | xargs mkdir; for n in $(seq 2100); do echo $n >$n/file; done
  head -c 12288000 /dev/zero | split -b 4096 -a 4`
/** A day of the programs that share a volume with a database. */
const HOUSEKEEPING = `mkdir -p logs dumps; [ ! -e logs/log ] || mv logs/log logs/log.1; seq 9999 >logs/log
  rm -rf plugin cache; mkdir -p plugin/lib cache/a; head -c 8192 /dev/zero | tee plugin/lib/a plugin/b >cache/a/b
  [ ! -e dumps/new.tar ] || mv dumps/new.tar dumps/old.tar; tar -cf dumps/new.tar logs plugin
  git init -q site; cd site; date +%N >page; git add page
  git -c user.name=test -c user.email=test@example.com commit -qm edit; git gc -q`

/** A running database in a subdirectory of a volume, with a repository of its own. */
async function startVolume(database: Database, subdirectory = '.') {
  const storage = await startRestServer()
  const repository: Repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
  await restic(repository, ['init'], { signal })
  const [directory, dataDir] = [tempDir(), tempDir()]
  const history: VolumeBackup[] = []
  const startIn = (path: string, program = database): Promise<RunningDatabase> => {
    chmodSync(directory, 0o755)
    mkdirSync(join(directory, path), { recursive: true })
    return program.start(join(directory, path))
  }
  const change = (script: string): void => void execFileSync('sh', ['-ec', script], { cwd: directory })
  let running = await startIn(subdirectory)
  writeFileSync(join(directory, '.keep'), 'a stray file')
  const restart = async (script = '', path = subdirectory): Promise<void> => {
    await running.stop()
    change(script)
    running = await startIn(path)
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
  return {
    use: (day: number) => running.use(day),
    startIn,
    change,
    restart,
    backUp,
    listAlarms,
    [Symbol.asyncDispose]: dispose,
  }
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

for (const database of [postgresql, mariadb, sqlite]) {
  test(`${database.name} raises no alarm beside other programs, and is recognized among their files`, async () => {
    await using volume = await startVolume(database, 'db')
    volume.change(UPLOADS)
    for (let day = 1; day <= SHARED_DAYS; day++) {
      if (day % 4 === 0) await volume.restart()
      await volume.use(day)
      volume.change(HOUSEKEEPING)
      await volume.backUp()
    }
    await volume.restart('rm -r db/*')
    await volume.backUp()
    assert.equal(await volume.listAlarms(), [[SHARED_DAYS + 1, SHARED_DAYS]])
  })
}

test('PostgreSQL is recognized beside uploads after a single backup of a new database', async () => {
  await using volume = await startVolume(postgresql, 'db')
  volume.change('head -c 2000001 /dev/zero >upload')
  await volume.backUp()
  await volume.restart('rm -r db/*')
  await volume.backUp()
  assert.equal(await volume.listAlarms(), [[2, 1]])
})

const NEW_STARTS = [
  { name: 'after its directory was renamed', script: 'mv 17 17.old', path: '17/docker' },
  { name: 'in a new directory beside the old one', script: '', path: '18/docker' },
  { name: 'on an emptied directory', script: 'rm -r 17/docker/*', path: '17/docker' },
]
for (const database of [postgresql, mariadb])
  for (const { name, script, path } of NEW_STARTS)
    test(`${database.name} is recognized beside a second server when it starts ${name}`, async () => {
      await using volume = await startVolume(database, '17/docker')
      await volume.use(1)
      await volume.backUp()
      const second = await volume.startIn('second')
      await using _ = { [Symbol.asyncDispose]: async (): Promise<void> => void (await second.stop()) }
      await volume.use(2)
      await volume.backUp()
      await volume.restart(script, path)
      await second.use(1)
      await volume.backUp()
      assert.equal(await volume.listAlarms(), [[3, 2]])
    })

test.run()
