import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import * as assert from 'uvu/assert'
import type { Copy } from '../../../lib/domain/data-copies/copies.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { listMounts } from '../../../lib/os/mount-points.ts'
import { createConditionRegistry } from '../../../node-agent/machine/conditions.ts'
import { diskMonitor } from '../../../node-agent/machine/disks/monitor.ts'
import { createDiskProbe, type DiskTarget, findMount } from '../../../node-agent/machine/disks/probe.ts'
import { failingDisk, smallTmpfs } from '../../support/disks/small-disk.ts'
import { log } from '../../support/log.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the disk check', { needs: ['root', 'loop devices'] })

async function startMonitor(dataDir: string, volumePaths: readonly string[] = []) {
  const stopping = new AbortController()
  const conditions = createConditionRegistry()
  const describeReported = (): string =>
    conditions
      .collect({ metadata: { name: 'm1' } })
      .flatMap((report) => report.conditions.map(({ type, reason }) => `${type} ${reason}`))
      .join()
  const running = diskMonitor({
    dataDir,
    hasSystemUnits: false,
    dockerDirectories: () => ({ data: join(dataDir, 'absent'), images: join(dataDir, 'absent') }),
    listCopies: () => [{ status: { role: 'Current', report: { paths: volumePaths } } } as unknown as Copy],
    conditions,
    intervalMs: 100,
    log,
  }).start(stopping.signal)
  await until(() => existsSync(join(dataDir, 'agent', 'disk-check')), { what: 'the sample file' })
  return {
    waitFor: (expected: string) =>
      until(() => describeReported() === expected, { what: `the conditions "${expected}"` }),
    [Symbol.asyncDispose]: () => {
      stopping.abort()
      return running
    },
  }
}

async function probe(path: string, options: Partial<DiskTarget> = {}) {
  return createDiskProbe({ path, isRequired: true, mayBeReadOnly: false, ...options })(await listMounts(), () => {})
}

async function findDevice(directory: string): Promise<string> {
  const source = findMount(directory, await listMounts())?.source ?? ''
  assert.match(source, /^\/dev\/loop\d+$/)
  return source
}

test('it writes nothing to a healthy disk', async () => {
  await using disk = await failingDisk()
  const statistics = `/sys/block/${basename(await findDevice(disk.directory))}/stat`
  const countWrittenSectors = async (): Promise<string | undefined> => {
    await runOrThrow('sync', ['--file-system', disk.directory])
    return readFileSync(statistics, 'utf8').trim().split(/\s+/)[6]
  }
  const before = await countWrittenSectors()
  assert.is(await probe(disk.directory), undefined)
  assert.is(await countWrittenSectors(), before)
})

test('neither a full disk nor a deliberately read-only one has failed', async () => {
  await using disk = await smallTmpfs(1)
  disk.fill()
  assert.is(await probe(disk.directory), undefined)
  await runOrThrow('mount', ['-o', 'remount,ro', disk.directory])
  assert.is(await probe(disk.directory, { mayBeReadOnly: true }), undefined)
  assert.is(await probe(disk.directory), 'ReadOnly')
})

test('a file system that has stopped after an error is found', async () => {
  await using disk = await failingDisk()
  await disk.turnReadOnly()
  // The error depends on the kernel's version.
  assert.match((await probe(disk.directory, { mayBeReadOnly: true })) ?? '', /^(ReadOnly|IOError)$/)
})

for (const type of ['DiskFailure', 'VolumeDiskFailure'])
  test(`a hung disk is reported as ${type} until it recovers`, async () => {
    await using disk = await failingDisk()
    const directory = join(disk.directory, 'data')
    mkdirSync(directory)
    await using monitor = await (type === 'DiskFailure'
      ? startMonitor(directory)
      : startMonitor(tempDir(), [directory]))
    await runOrThrow('fsfreeze', ['--freeze', disk.directory])
    try {
      await monitor.waitFor(`${type} Hung`)
    } finally {
      await runOrThrow('fsfreeze', ['--unfreeze', disk.directory])
    }
    await monitor.waitFor('')
  })

test.run()
