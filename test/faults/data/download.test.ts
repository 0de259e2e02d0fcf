// deadline: 400 s
/** The download of a restore, with real restic and a storage that is watched, damaged or interrupted. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { sourceFor, sourceKey } from '../../../crds/backup/volume-backup.ts'
import { type RestoreOptions, restoreSnapshot } from '../../../lib/domain/restic/restore.ts'
import { restic } from '../../../lib/domain/restic/run.ts'
import { listSnapshots, tagOptions } from '../../../lib/domain/restic/snapshots.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { describeTree } from '../../support/backups/changing-tree.ts'
import { startStorageProxy } from '../../support/backups/storage-proxy.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('downloading a snapshot', { needs: ['root', 'restic', 'rclone'] })
const { signal } = new AbortController()
const source = sourceFor({ namespace: 'shop', name: 'data' })
const sh = (script: string, cwd: string) => execFileSync('bash', ['-ec', script], { cwd, encoding: 'utf8' })

/** Backs up the files that `script` creates. All requests pass through a proxy. */
async function backUp(script: string, directory = tempDir()) {
  const storageDirectory = tempDir()
  const storage = await startRestServer('127.0.0.1', storageDirectory)
  const proxy = await startStorageProxy(storage)
  const { url, traffic } = proxy
  const repository = { url, credentials: { ...storage.env, RESTIC_PASSWORD: 'the-password' } }

  sh(script, directory)
  await restic(repository, ['init'], { signal })
  await restic(repository, ['backup', directory, ...tagOptions({ source: sourceKey(source) })], { signal })
  const snapshotID = (await listSnapshots(repository, { signal }))[0]?.id ?? ''
  return {
    directory,
    traffic,
    largestPack: join(storageDirectory, sh('ls -S fleet/data/*/* | head -n 1', storageDirectory).trim()),
    restoreByHand: () =>
      restic(repository, ['restore', snapshotID, '--no-lock', '--target', tempDir()], { signal, cacheDir: tempDir() }),
    restore: async (options: Partial<RestoreOptions> = {}) => {
      const [entry] = await restoreSnapshot(repository, { snapshotID, source, staging: tempDir(), signal, ...options })
      return entry?.restored ?? ''
    },
    [Symbol.asyncDispose]: async () => {
      proxy[Symbol.dispose]()
      await storage[Symbol.asyncDispose]()
    },
  }
}

test('holes stay holes, and the file keeps its content and time', async () => {
  await using backup = await backUp('echo head >disk; truncate -s 60M disk; echo tail >>disk; touch -d @1.5 disk')
  const restored = await backup.restore()
  assert.is(await describeTree(restored), await describeTree(backup.directory))
  const usedKiB = Number.parseInt(sh('du -k disk', restored), 10)
  assert.ok(usedKiB < 6_000, `${usedKiB} KiB`)
})

test('a restore makes at most twice the requests of restic by hand', async () => {
  await using backup = await backUp('mkdir $(seq 300); for name in *; do echo $name >$name/file; done')
  const countRequests = async (work: () => Promise<unknown>) => {
    backup.traffic.requests = 0
    await work()
    return backup.traffic.requests
  }
  const byHand = await countRequests(backup.restoreByHand)
  const ours = await countRequests(backup.restore)
  assert.ok(ours <= 2 * byHand, `${ours} requests, and ${byHand} by hand`)
})

test('damage fails a restore, and a partial one delivers the other files and names the damaged one', async () => {
  await using backup = await backUp('for name in a b c d; do head -c 300000 /dev/urandom >$name; done')
  sh(`printf damaged | dd of=${backup.largestPack} bs=1 seek=1000 conv=notrunc status=none`, '/')
  const staging = tempDir()
  assert.match(await backup.restore({ staging }).catch(String), /cannot restore "[a-d]" .*--allow-partial/)
  assert.not.ok(existsSync(staging))

  const notes: string[] = []
  const restored = await backup.restore({ onPartial: (note) => notes.push(note) })
  const different = sh(`for name in *; do cmp -s $name ${restored}/$name || echo $name; done`, backup.directory).trim()
  assert.equal(notes, [`the restore is partial; missing or damaged: "${different}"`])
})

test('an attribute that the destination refuses is not damage', async () => {
  // tmpfs stores an attribute of this size, and ext4 does not. Only restic 0.17.1 and newer report that.
  const directory = tempDir()
  sh(`mount -t tmpfs tmpfs ${directory}`, '/')
  try {
    const attributes = `os.setxattr('a', 'trusted.large', bytes(20000)); os.setxattr('b', 'trusted.small', b'kept')`
    await using backup = await backUp(
      `echo 1 >a; echo 2 >b; ln b c; ln -s b d; chmod 640 a; python3 -c "import os; ${attributes}"`,
      directory,
    )
    const onWarning = (warning: string): void => assert.match(warning, 'extended attributes, first those of "a"')
    const restored = await backup.restore({ onWarning, onPartial: assert.unreachable })
    const script = `cat a; stat -c %a a; python3 -c "import os; print(os.listxattr('b'))"`
    assert.is(sh(script, restored), "1\n640\n['trusted.small']\n")
  } finally {
    sh(`umount ${directory}`, '/')
  }
})

test('a restore outlasts an outage that ends its first attempt, and does not take it for damage', async () => {
  await using backup = await backUp('head -c 300000 /dev/urandom >orders')
  let state = 'before'
  backup.traffic.isUnavailable = (path) => {
    if (state === 'before' && path.endsWith(backup.largestPack.slice(-64))) state = 'outage'
    // Only a new restic process reads the configuration.
    if (state === 'outage' && path.endsWith('/config')) state = 'after'
    return state === 'outage'
  }
  const restored = await backup.restore({ onPartial: assert.unreachable })
  assert.is(state, 'after')
  assert.is(await describeTree(restored), await describeTree(backup.directory))
})

test.run()
