import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findLowDisk } from '../../../../node-agent/pods/pressure/low-disk.ts'
import { parseThresholds } from '../../../../node-agent/pods/pressure/thresholds.ts'

const test = suite('low disk warning')

/** Sizes are in GiB. */
function check({ size = 200, free = 100, reserved = 0, files = 1_000, ffree = 900, eviction = '', wasLow = false }) {
  const stats = { bsize: 2 ** 30, blocks: size, bavail: free, bfree: free + reserved, files, ffree }
  return findLowDisk([{ path: '/data', role: 'nodefs', stats }], parseThresholds(eviction), wasLow)?.reason
}

const CASES: readonly (readonly [string, Parameters<typeof check>[0], string | undefined])[] = [
  ['a disk that is 89% full is healthy', { free: 21 }, undefined],
  ['a disk that is 91% full is low', { free: 18 }, 'DiskSpaceLow'],
  ['a warning outlasts a slight recovery', { free: 21, wasLow: true }, 'DiskSpaceLow'],
  ['reserved blocks do not count as used', { free: 15, reserved: 150 }, undefined],
  ['5% of a very large disk is enough', { size: 8_000, free: 400 }, undefined],
  ['a small disk warns before evictions', { size: 8, free: 1 }, 'DiskSpaceLow'],
  ['a custom eviction threshold moves the warning', { free: 50, eviction: 'nodefs.available<20%' }, 'DiskSpaceLow'],
  ['inodes run out too', { ffree: 80 }, 'InodesLow'],
  ['a file system without an inode limit is healthy', { files: 0, ffree: 0 }, undefined],
]
for (const [title, disk, reason] of CASES) test(title, () => assert.is(check(disk), reason))

test.run()
