/** Cuts the power after each operation on each type of record. A new type in the catalog is covered at once. */
import { dirname } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { syncDirectory } from '../../../../lib/os/durable-file.ts'
import type { RecordTypeName } from '../../../../node-agent/records/catalog.ts'
import { TEXT } from '../../../../node-agent/records/formats.ts'
import { openRecords } from '../../../../node-agent/records/store.ts'
import { isDirectoryType, openSample, RECORD_TYPE_NAMES, SAMPLE_NAME } from '../../../support/disks/agent-records.ts'
import { trackSyncs } from '../../../support/disks/synced-state.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite("the agent's records in a power cut")

/** The records that may lose a write, and the syncs that one costs. Repeated here, so that no type joins unnoticed. */
const CACHES = new Map<RecordTypeName, number>([
  ['startedUnits', 0],
  ['discardedLogs', 1],
  ['pulledImages', 1],
])
const DURABLE_TYPES = RECORD_TYPE_NAMES.filter((type) => !CACHES.has(type))

for (const type of DURABLE_TYPES)
  test(`${type} survives its creation and replacement, and stays removed`, async () => {
    const dataDir = tempDir()
    using disk = await trackSyncs(dataDir)
    const file = openSample(dataDir, type)
    for (const text of ['first', 'second']) {
      await file.write(text)
      assert.is(disk.read(file.path), text)
    }
    await file.remove()
    assert.is(disk.read(file.path), undefined)
  })

for (const type of DURABLE_TYPES.filter(isDirectoryType))
  test(`${type} survives a write in a batch`, async () => {
    const dataDir = tempDir()
    using disk = await trackSyncs(dataDir)
    await openRecords(dataDir, type, TEXT).writeAll(new Map([[SAMPLE_NAME, 'first']]))
    assert.is(disk.read(openSample(dataDir, type).path), 'first')
  })

for (const [type, syncs] of CACHES)
  test(`${type} is a cache, whose write costs ${syncs} syncs`, async () => {
    const dataDir = tempDir()
    using disk = await trackSyncs(dataDir)
    const file = openSample(dataDir, type)
    await file.write('first')
    const syncsBefore = disk.syncCount()
    await file.write('second')
    assert.is(disk.syncCount() - syncsBefore, syncs)
    // The kernel may write the directory at any time.
    await syncDirectory(dirname(file.path))
    assert.is(disk.read(file.path), syncs === 0 ? '' : 'second')
  })

test.run()
