import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { compressBlocks, decompressIfGzipped } from '../../../../../lib/domain/images/compression.ts'

const MIB = 1024 * 1024

test('compressible and incompressible blocks form one gzip stream', async () => {
  const chunks = [randomBytes(MIB), Buffer.alloc(2 * MIB, 'text'), randomBytes(MIB), Buffer.from('end')]
  const compressed = await buffer(compressBlocks(Readable.from(chunks)))
  assert.ok(compressed.length < 2.1 * MIB)
  const restored = await buffer(decompressIfGzipped(compressBlocks(Readable.from(chunks))))
  assert.ok(restored.equals(Buffer.concat(chunks)))
})

test('as a stage of a pipeline, it reads no further ahead than one block', async () => {
  let readBlocks = 0
  async function* produce(): AsyncGenerator<Buffer> {
    for (readBlocks = 1; readBlocks <= 4; readBlocks++) yield Buffer.alloc(MIB)
  }
  const progress: number[] = []
  await pipeline(produce, compressBlocks, async (blocks) => {
    for await (const _ of blocks) progress.push(readBlocks)
  })
  assert.equal(progress.slice(0, 4), [1, 2, 3, 4])
})

test('the plain archive of an older agent passes unchanged', async () => {
  const plain = Buffer.alloc(2_000, 'tar')
  assert.ok((await buffer(decompressIfGzipped(Readable.from([plain])))).equals(plain))
})

test.run()
