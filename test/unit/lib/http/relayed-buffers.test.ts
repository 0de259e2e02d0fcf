import { Readable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { GCProfiler } from 'node:v8'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { collectRelayedBuffers } from '../../../../lib/http/relayed-buffers.ts'

const test = suite('relayed buffers')

test('a bulk stream collects the young generation every few megabytes', async () => {
  const stream = Readable.from(Array(64).fill(Buffer.alloc(2 ** 20)))
  const profiler = new GCProfiler()
  profiler.start()
  collectRelayedBuffers(stream)
  await finished(stream)
  const count = profiler.stop().statistics.filter(({ gcType }) => gcType === 'Scavenge').length
  assert.ok(count >= 16, `${count} collections`)
})

test.run()
