import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ArchiveFile } from '../../../../node-agent/logs/archive-files.ts'
import { ANY_WORKLOAD, mergeDiscards, planRemovals, sizeLimit } from '../../../../node-agent/logs/retention.ts'

const test = suite('log retention')

const MIB = 2 ** 20
const WEEK_MS = 7 * 86_400_000

function file(namespaceUid: string, workload: string, lastMs: number): ArchiveFile {
  return { name: '', id: '', namespaceUid, workload, firstMs: lastMs, lastMs, bytes: MIB }
}

test('logs expire after seven days', () => {
  const files = [file('a', 'web', 0), file('a', 'web', 1)]
  assert.equal(planRemovals(files, 9 * MIB, WEEK_MS + 1), files.slice(0, 1))
})

test('a noisy workload loses its own oldest logs', () => {
  const noisy = Array.from({ length: 20 }, (_, index) => file('a', 'noisy', 10 + index))
  const quiet = [file('a', 'web', 0), file('b', 'web', 0)]
  assert.equal(planRemovals([...quiet, ...noisy], 10 * MIB, 0), noisy.slice(0, 12))
})

test("many workloads do not enlarge a namespace's share of the bytes or the files", () => {
  const many = Array.from({ length: 12_000 }, (_, index) => file('a', `pod-${index}`, 10 + index))
  const quiet = [0, 1, 2].map((lastMs) => file('b', 'web', lastMs))
  assert.equal(planRemovals([...quiet, ...many], 6 * MIB, 0), many.slice(0, -3))
  assert.equal(planRemovals([...quiet, ...many], Number.POSITIVE_INFINITY, 0), many.slice(0, 3))
})

test('the limit shrinks with the disk and its free space', () => {
  const limit = (blocks: number, bavail: number) =>
    sizeLimit([file('a', 'web', 0)], { bsize: MIB, blocks, bavail }) / MIB
  assert.equal([limit(100_000, 50_000), limit(2_000, 1_000), limit(100_000, 1_540)], [1_024, 100, 5])
})

test("a namespace's discards are bounded", () => {
  const many = Array.from({ length: 100 }, (_, index) => file('a', `pod-${index}`, index))
  const merged = mergeDiscards(many, 0)
  assert.equal(merged.slice(20), [{ namespaceUid: 'a', workload: ANY_WORKLOAD, lastMs: 79 }])
  assert.equal(mergeDiscards(merged, 0), merged)
})

test.run()
