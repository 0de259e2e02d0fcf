import { execFileSync } from 'node:child_process'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { BackupStatus, VolumeBackup } from '../../../../crds/backup/volume-backup.ts'
import { ACCEPT_EMPTY } from '../../../../crds/keys/backups.ts'
import type { CopyStatus } from '../../../../crds/machine/data-copy.ts'
import { CLOCK_SKEW_MS, planBaseline } from '../../../../lib/domain/backups/baseline.ts'
import { findSuddenlyEmpty } from '../../../../lib/domain/backups/empty-backups.ts'
import { listPagedFiles } from '../../../../node-agent/backups/paged-files.ts'
import { compareFiles } from '../../../../node-agent/backups/replaced-files.ts'
import { listTopFiles } from '../../../../node-agent/backups/top-files.ts'
import { completedBackup, recordedCopy, takenFrom } from '../../../support/backups/backup-records.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'

const test = suite('replaced files')
const { signal } = new AbortController()
const FILL = 'fill() { head -c $2 /dev/zero >new; mv new $1; }'
const INITIALIZE = 'rm -rf *; mkdir system; fill log 100001; fill system/users 16384'
/** `db` creates files that look as if they had been updated in place, and `copy` files that do not. */
const DATABASE_TOOLS = `copy() { size=$1; shift; for f; do mkdir -p $(dirname $f); fill $f $size; done; }
  db() { copy "$@"; shift; touch -d '2 seconds' "$@"; }
  tree() { $1 8192 $2/control $2/global/1 $2/base/1 $2/base/2; }`
const UPLOADS = 'mkdir uploads; fill uploads/a 2000001; fill uploads/b 8192'
const COPY = 'cp -a . "$OTHER"; rm -rf *; mv "$OTHER"/* .'

type Operation = NonNullable<CopyStatus['origin']>['operation']

/** File times lag behind the clock by up to a tick. */
async function passTime(): Promise<string> {
  const endMs = Date.now() + 15
  await until(() => Date.now() > endMs, { what: 'the next tick' })
  return new Date().toISOString()
}

function createVolume(hasBirthTimes = true) {
  const directory = tempDir()
  const history: VolumeBackup[] = []
  let current = recordedCopy('first')
  const change = async (script: string): Promise<void> => {
    await passTime()
    execFileSync('sh', ['-ec', `${FILL}; ${DATABASE_TOOLS}; ${script}`], {
      cwd: directory,
      env: { ...process.env, OTHER: tempDir() },
    })
  }
  const transfer = async (operation: Operation, script = COPY): Promise<void> => {
    await change(script)
    const time = await passTime()
    const lineage = operation === 'Move' ? current.status?.lineage : { id: time, operation }
    // Saves waiting for the skew that the baseline allows.
    const origin = { operation, time: new Date(Date.parse(time) - CLOCK_SKEW_MS).toISOString() }
    current = recordedCopy(time, { origin, lineage })
  }
  /** Resolves with whether the backup is reported. */
  const backUpAfter = async (script: string, overrides: BackupStatus = {}): Promise<boolean> => {
    await change(script)
    const snapshotTime = await passTime()
    const planned = planBaseline(history, { isDump: false, current, nowMs: Date.now() })
    const files = await listTopFiles([directory], signal)
    const entries = files.entries.map((entry) => (hasBirthTimes ? entry : { ...entry, birthMs: undefined }))
    const totalBytes = entries.reduce((sum, { bytes }) => sum + bytes, 0)
    const found = await listPagedFiles([directory], signal)
    const pagedFiles = found.map((file) => (hasBirthTimes ? file : { ...file, birthMs: undefined }))
    const { isReplaced, fileSample } = compareFiles({ ...files, entries }, pagedFiles, totalBytes, planned.baseline)
    const replacedTime = planned.replacedTime ?? (isReplaced ? snapshotTime : undefined)
    const copy = takenFrom(current.status?.lineage?.id ?? '')
    const backup = completedBackup('01T00', {
      ...copy,
      snapshotTime,
      totalBytes,
      fileSample,
      replacedTime,
      ...overrides,
    })
    history.unshift(backup)
    return findSuddenlyEmpty(history).has(backup)
  }
  const accept = (): void => void Object.assign(history[0]?.metadata ?? {}, { annotations: { [ACCEPT_EMPTY]: 'true' } })
  return { transfer, backUpAfter, accept }
}

test('recreated files are reported despite a stray file, their growth and a move, until they are accepted', async () => {
  const volume = createVolume()
  assert.not.ok(await volume.backUpAfter(`${INITIALIZE}; fill .healthcheck 100`))
  assert.ok(await volume.backUpAfter(INITIALIZE))
  await volume.transfer('Move')
  assert.ok(await volume.backUpAfter('fill table 900001'))
  volume.accept()
  assert.not.ok(await volume.backUpAfter('true'))
})

test('a backup of the empty volume does not hide the initialization that follows', async () => {
  const volume = createVolume()
  await volume.backUpAfter(INITIALIZE)
  assert.ok(await volume.backUpAfter('rm -r *'))
  assert.ok(await volume.backUpAfter(INITIALIZE))
  await volume.transfer('Restore')
  assert.not.ok(await volume.backUpAfter('true'))
})

for (const operation of ['Move', 'Restore', 'Revert', 'Import'] as const)
  test(`the files of a ${operation} are not reported, unlike their replacement before the next backup`, async () => {
    const volume = createVolume()
    await volume.backUpAfter(INITIALIZE)
    await volume.transfer(operation)
    assert.not.ok(await volume.backUpAfter('true'))
    await volume.transfer(operation)
    assert.ok(await volume.backUpAfter(INITIALIZE))
  })

const SEQUENCES: [name: string, isReported: boolean, ...scripts: string[]][] = [
  ['a first initialization', false, 'true', INITIALIZE],
  ['a snapshot that was idle', false, 'fill dump 9001', 'true', 'true', 'fill dump 3001'],
  ['directories that rotate', false, 'mkdir 1; fill 1/a 9001', 'true', 'rm -r 1; mkdir 2; fill 2/a 9001'],
  ['a cache beside old data', false, 'mkdir c d; fill d/a 9001', 'rm -r c; mkdir c; fill c/a 90001'],
  [
    'a cache before old data',
    false,
    'mkdir c d; cd d; seq 2100 | xargs mkdir; cd ..; fill x 9',
    'rmdir c; mkdir c; fill x 9',
  ],
  ['an archive that is written daily', false, 'fill a 10240', 'fill a 10240', 'fill a 10240'],
  ['a paged file that has outlived a backup', true, 'fill db 8192', 'true', 'fill db 16384'],
  ['a paged file that has shrunk by half', true, 'fill db 32768', 'fill db 8192'],
  [
    'many files that have outlived a backup',
    true,
    'for f in a b c d; do fill $f 999; done',
    'true',
    'for f in *; do fill $f 999; done',
  ],
  ['the content of two directories', true, `mkdir a b; cd a; ${INITIALIZE}`, `cd a; ${INITIALIZE}`],
  ['a database beside uploads', true, `${UPLOADS}; tree db pg`, 'rm -r pg/*; tree db pg'],
  ['a database around uploads', true, `${UPLOADS}; tree db .`, 'rm -r control global base; tree db .'],
  ['a database beside another', true, 'db 8192 app.db; tree db a; tree db b', 'rm -r b; tree copy b'],
  ['a database that was set aside', true, 'tree db pg', 'mv pg pg.old; tree copy pg'],
  [
    'a database behind thousands of database files',
    true,
    `mkdir a; cd a; seq 2100 | xargs mkdir; seq 2100 | sed 'p; s,$,/f,' | sed 's/$/.db/' >../list
      xargs truncate -s 4096 <../list; xargs touch -d '9 seconds' <../list; cd ..; tree db z/z/z`,
    'rm -r z; tree db z/z/z',
  ],
  ['a database file beside uploads', true, `${UPLOADS}; db 32768 app.db`, 'copy 8192 app.db'],
  ['a database file that was set aside', true, 'db 32768 app.db', 'mv app.db old.db; copy 8192 app.db'],
  ['tables that are rebuilt', false, 'db 32768 s/log s/wiki/a s/wiki/b', 'true', 'db 8192 s/wiki/a s/wiki/b'],
  ['a schema that is loaded again', false, 'db 32768 log wiki/a wiki/b', 'rm -r wiki; db 8192 wiki/a wiki/b'],
  ['a cache beside a database', false, 'db 32768 data/app.db cache/c.db', 'rm -r cache; db 8192 cache/c.db'],
  ['a plugin that is replaced', false, `${UPLOADS}; tree copy plugin`, 'true', 'rm -r plugin; tree copy plugin'],
  ['slow dumps', false, `${UPLOADS}; db 20480 d/a d/b`, 'true', 'mkdir uploads/new; db 20480 d/a d/b'],
  ['copies of a database', false, 'tree db pg; cp -r pg d', 'true', 'rm -r d; cp -r pg d'],
  ['a second database beside one in use', false, 'tree db a', 'tree db b; touch a/control'],
  ['a second schema with the same tables', false, 'db 8192 log a/1 a/2 a/3 a/4', 'db 8192 b/1 b/2 b/3 b/4'],
]
for (const [name, isReported, ...scripts] of SEQUENCES)
  test(`${name}: ${isReported ? 'reported' : 'not reported'}`, async () => {
    const volume = createVolume()
    const reports: boolean[] = []
    for (const script of scripts) reports.push(await volume.backUpAfter(script))
    assert.equal(reports, [...scripts.slice(1).map(() => false), isReported])
  })

const AFTER_SHUTDOWN: [name: string, isReported: boolean, script: string][] = [
  ['a database in a new directory', true, 'tree db 18/docker'],
  ['a database further down', true, 'tree db 17/docker/data'],
  ['a copy', false, 'cp -r 17 copy'],
  ['a schema', false, 'db 8192 other/1 other/2'],
]
for (const [name, isReported, script] of AFTER_SHUTDOWN)
  test(`${name} after the last write to a database: ${isReported ? 'reported' : 'not reported'}`, async () => {
    const volume = createVolume()
    await volume.backUpAfter(`${UPLOADS}; tree db 17/docker`)
    assert.is(await volume.backUpAfter(`find 17 -type f | xargs touch; ${script}`), isReported)
  })

test('a database beside uploads is not reported after a move, unlike its later replacement', async () => {
  const volume = createVolume()
  await volume.backUpAfter(`${UPLOADS}; tree db pg`)
  await volume.transfer('Move', `find pg -type f | xargs touch; ${COPY}`)
  assert.not.ok(await volume.backUpAfter('true'))
  assert.ok(await volume.backUpAfter('rm -r pg; tree db pg'))
})

test('a sample without database files raises no alarm, and is followed by one that has them', async () => {
  const volume = createVolume()
  await volume.backUpAfter(`${UPLOADS}; tree db pg`, { fileSample: 'AAAAAbbbbb+ CCCCCddddd?' })
  assert.not.ok(await volume.backUpAfter('db 4096 pg/base/1 pg/base/2'))
  assert.ok(await volume.backUpAfter('rm -r pg; tree db pg'))
})

test('a directory that is recreated before every backup is reported once', async () => {
  const volume = createVolume()
  await volume.backUpAfter(INITIALIZE)
  assert.ok(await volume.backUpAfter(INITIALIZE))
  volume.accept()
  for (let day = 0; day < 2; day++) assert.not.ok(await volume.backUpAfter(INITIALIZE))
})

test('a backup of an earlier release is compared by birth times', async () => {
  for (const script of ['fill log 99001', INITIALIZE]) {
    const volume = createVolume()
    await volume.backUpAfter(INITIALIZE, { fileSample: undefined })
    assert.is(await volume.backUpAfter(script), script === INITIALIZE)
  }
})

test('without birth times, inode numbers tell an update from a replacement', async () => {
  const volume = createVolume(false)
  const update = 'head -c 4096 /dev/zero >>db'
  for (let day = 0; day < 2; day++) assert.not.ok(await volume.backUpAfter(update))
  await volume.transfer('Move')
  assert.not.ok(await volume.backUpAfter(update))
  assert.ok(await volume.backUpAfter('fill db 8192'))
})

test('a symlink is not followed', async () => {
  const directory = tempDir()
  execFileSync('sh', ['-ec', 'mkdir a; touch a/file; ln -s a link'], { cwd: directory })
  const { entries } = await listTopFiles([directory], signal)
  assert.equal(
    entries.map(({ path }) => path),
    ['0/a', '0/a/file'],
  )
})

test.run()
