// deadline: 600 s
/** A backup restores the tree as it was during the pause, whatever changes before and after it. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Repository } from '../../../lib/domain/restic/repository.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { listSnapshots } from '../../../lib/domain/restic/snapshots.ts'
import { withScratch } from '../../../node-agent/backups/staging/scratch.ts'
import { TICK_MS } from '../../../node-agent/backups/walk.ts'
import { backUpDirectory, type JobOptions } from '../../support/backups/backup-job.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { changeTree, DESCRIBE_TREE } from '../../support/backups/changing-tree.ts'
import { createFreezerCgroup } from '../../support/backups/freezer-cgroup.ts'
import { mountLoopDisk } from '../../support/disks/loop-disk.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTempDirs, tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the local copy of a backup', { needs: ['lab', 'restic', 'rclone', 'attr', 'xfs', 'btrfs'] })
const { signal } = new AbortController()
const SEEDS = (process.env.FLOTILLA_TEST_SEEDS ?? '1').split(',').map(Number)
/** Makes a volume too large to be copied as a whole. */
const ADD_BALLAST = 'mkdir ballast; seq 600 | split -l 1 -a 3 - ballast/'
const DESCRIBE = `${DESCRIBE_TREE}; find . -print0 | sort -z | xargs -0 getfattr -h -d -m - | cat -v`
let storage: Storage
let repository: Repository

const sh = (cwd: string, script: string) => execFileSync('sh', ['-ec', script], { cwd, encoding: 'utf8' })

async function backUpAndCompare(directory: string, options: JobOptions = {}) {
  // Files from the tick in which a backup starts count as changed.
  const settledMs = Date.now() + 2 * TICK_MS
  await until(() => Date.now() > settledMs, { what: 'the next tick' })
  let expected = sh(directory, DESCRIBE)
  let pauses = 0
  const beforePause = () => {
    options.beforePause?.()
    expected = sh(directory, DESCRIBE)
    pauses++
  }
  const status = await backUpDirectory(repository, directory, { ...options, beforePause })
  const target = tempDir()
  await restic(repository, ['restore', '--no-lock', status.snapshotID ?? '', '--target', target], { signal })
  assert.fixture(sh(join(target, directory), DESCRIBE), expected)
  return { warnings: status.warnings?.join('\n') ?? '', pauses }
}

/** Runs each script once, when its step begins. */
function atSteps(directory: string, scripts: Record<string, string>) {
  const remaining = new Map(Object.entries(scripts))
  return (step: string) => {
    const script = remaining.get(step)
    remaining.delete(step)
    if (script) sh(directory, script)
  }
}

test.before(async () => {
  storage = await startRestServer()
  repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
  await restic(repository, ['init'], { signal })
})
test.after(async () => {
  await storage?.[Symbol.asyncDispose]()
  removeTempDirs()
})

for (const seed of SEEDS) {
  test(`random changes during successive backups do not affect the restore (seed ${seed})`, async () => {
    const directory = tempDir()
    const dataDir = tempDir()
    const trees = [...'abcdefgh'].map((name) => join(directory, name))
    let nextSeed = seed * 100_000
    const change = (count: number) => {
      for (const tree of trees) changeTree(tree, nextSeed++, count)
    }
    for (const tree of trees) mkdirSync(tree)
    change(150)
    for (const preparation of ['true', ADD_BALLAST, 'true']) {
      sh(directory, preparation)
      const options = { dataDir, onProgress: () => change(2), beforePause: () => change(4) }
      assert.is((await backUpAndCompare(directory, options)).warnings, '')
    }
  })
}

test('changes that keep size and mtime are saved, as are attributes and links', async () => {
  const directory = tempDir()
  sh(
    directory,
    `${ADD_BALLAST}; mkdir blue green; echo 1 >same; echo b >blue/id; echo g >green/id; ln blue/id link; mkfifo pipe
    echo >kept; touch -d @1000 same */id; setfattr -n user.note -v old . same kept blue; chown 7:8 .; chmod 2750 .`,
  )
  const onProgress = atSteps(directory, { copying: 'touch busy', uploading: 'rm -r ./*' })
  const change = 'echo 2 >same; touch -d @1000 same; setfattr -x user.note blue; mv blue x; mv green blue; mv x green'
  const result = await backUpAndCompare(directory, { onProgress, beforePause: () => sh(directory, change) })
  assert.equal(result, { warnings: '', pauses: 1 })
})

for (const [when, step, methods] of [
  ['after the first pass needs no further pass', 'preparing the local copy', ['Freeze', 'FirstPass']],
  ['during the first pass cancels the waiting restic cleanly', 'copying', ['Freeze', 'FirstPass', 'FirstPass']],
] as const) {
  test(`a write ${when}`, async () => {
    const directory = tempDir()
    sh(directory, ADD_BALLAST)
    const onProgress = atSteps(directory, { copying: 'mkdir busy', [step]: 'sleep 0.05; echo new >log' })
    assert.equal(await backUpAndCompare(directory, { onProgress }), { warnings: '', pauses: 1 })
    const snapshots = await listSnapshots(repository, { signal })
    const saved = snapshots.filter(({ paths }) => paths.includes(directory)).map(({ method }) => method)
    assert.equal(saved, methods)
    assert.is(await restic(repository, ['list', 'locks', '--no-lock', '--quiet'], { signal }), '')
  })
}

test('large files that change after the rehearsal are saved as they are during the pause', async () => {
  const directory = tempDir()
  sh(directory, 'mkdir d; for f in same grown cut emptied moved gone replaced; do head -c 6M /dev/urandom >d/$f; done')
  sh(directory, 'for f in punched regrown hollow; do cp d/same d/$f; done')
  const dataDir = tempDir()
  const onProgress = atSteps(directory, { copying: 'touch -d @1000 d/* small', uploading: 'rm -r d' })
  const change = `cd d; echo new 1<>same; touch -d @1000 same; ln same link; echo >>grown; truncate -s 2000001 cut
    : >emptied; mv moved "../$(printf 'new\\nname')"; rm gone replaced; yes | head -c 6M >replaced
    fallocate -p -o 1M -l 1M punched; truncate -s 4000001 regrown; truncate -s 7M regrown; truncate -s 20M hollow
    chown 7:8 grown; chmod 4750 grown; setfattr -n user.note -v new cut`
  const beforePause = () => {
    assert.is(sh(dataDir, 'find . -path "*/mirrors/*" | wc -l'), '10\n')
    sh(directory, change)
  }
  assert.equal(await backUpAndCompare(directory, { dataDir, onProgress, beforePause }), { warnings: '', pauses: 1 })
})

test('a pause that cannot fit is refused before the freeze, and the suggested limit works', async () => {
  await using cgroup = await createFreezerCgroup()
  const directory = tempDir()
  sh(directory, 'yes | head -c 200M >db')
  const backUpWithin = (maxPauseSeconds: number) => {
    const onProgress = atSteps(directory, { copying: 'echo >>db' })
    return backUpAndCompare(directory, { onProgress, freezerFiles: [cgroup.freezerFile], policy: { maxPauseSeconds } })
  }
  const refusal = String(await backUpWithin(0.001).catch(String))
  assert.match(refusal, 'the application was not paused')
  assert.is((await backUpWithin(Number(/maxPauseSeconds: (\d+)/.exec(refusal)?.[1]))).warnings, '')
})

test('a pause that stalls after a good rehearsal is repeated within the backup', async () => {
  await using cgroup = await createFreezerCgroup()
  const directory = tempDir()
  const dataDir = tempDir()
  sh(directory, 'yes | head -c 40M >db')
  const onProgress = (step: string) => step === 'copying' && sh(directory, 'echo >>db')
  // The first pause blocks when it writes this listing.
  const stalls = ['cd agent/backup-staging/.flotilla-*; rm changed; mkfifo changed']
  const beforePause = () => sh(dataDir, stalls.pop() ?? 'true')
  const limited = { freezerFiles: [cgroup.freezerFile], policy: { maxPauseSeconds: 10 } }
  const result = await backUpAndCompare(directory, { ...limited, dataDir, onProgress, beforePause })
  assert.equal(result, { warnings: '', pauses: 2 })
})

test('a directory that is absent only during the first pass is not saved as zeros', async () => {
  const directory = tempDir()
  sh(directory, `${ADD_BALLAST}; mkdir away; echo data >away/file`)
  const scripts = { copying: 'mv away aside', 'preparing the local copy': 'mv aside away; touch away/new' }
  assert.is((await backUpAndCompare(directory, { onProgress: atSteps(directory, scripts) })).warnings, '')
})

test('an idle volume is not paused, and a file system inside it is reported', async () => {
  const directory = tempDir()
  sh(directory, `${ADD_BALLAST}; mkdir disk; mount -t tmpfs tmpfs disk`)
  const { warnings, pauses } = await backUpAndCompare(directory).finally(() => sh(directory, 'umount disk'))
  assert.match(warnings, '/disk" is another file system')
  assert.is(pauses, 0)
})

test('only changed files need room, and without room the backup completes with a warning', async () => {
  await using disk = await smallTmpfs(56)
  const directory = join(disk.directory, 'volume')
  sh(disk.directory, 'mkdir volume; yes | head -c 40M >volume/large')
  const backUpWith = (copying: string, options: JobOptions = {}) =>
    backUpAndCompare(directory, { ...options, dataDir: disk.directory, onProgress: atSteps(directory, { copying }) })
  assert.is((await backUpWith('echo >>small')).warnings, '')
  assert.match((await backUpWith('echo >>large')).warnings, /the upload ran during the pause.*no room/)
  await using cgroup = await createFreezerCgroup()
  const limited = { freezerFiles: [cgroup.freezerFile], policy: { maxPauseSeconds: 0.001 } }
  assert.match(String(await backUpWith('echo >>large', limited).catch(String)), /was not paused.*no room/)
  assert.equal(readdirSync(join(disk.directory, 'agent', 'backup-staging')), [])
})

for (const [type, path, layout, cloning] of [
  ['btrfs', 'volume', 'on', 'direct'],
  ['xfs', '.', 'that is all of', 'anonymous'],
] as const) {
  test(`a volume ${layout} a disk with ${type} is cloned, and nothing stays behind`, async () => {
    await using disk = await mountLoopDisk(type, 320)
    const directory = join(disk.directory, path)
    mkdirSync(directory, { recursive: true })
    sh(directory, 'yes | head -c 9M >db; ln db link; echo >wal; chown 7:8 db; setfattr -n user.note -v kept db')
    const before = readdirSync(disk.directory)
    const options = { directories: [directory], entries: 1, dataDir: tempDir(), signal }
    assert.is(await withScratch(options, async ([scratch]) => scratch?.cloning), cloning)
    const onProgress = atSteps(directory, { uploading: 'echo later 1<>db' })
    assert.is((await backUpAndCompare(directory, { onProgress })).warnings, '')
    assert.equal(readdirSync(disk.directory), before)
  })
}

test.run()
