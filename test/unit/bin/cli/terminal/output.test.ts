import { Writable } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Io } from '../../../../../bin/cli/terminal/io.ts'
import { createOutput } from '../../../../../bin/cli/terminal/output.ts'

const test = suite('command output')

test('waiting for a slow reader leaves no listeners, and concurrent writers share theirs', async () => {
  const stream = new Writable({ highWaterMark: 1, write: (_chunk, _encoding, done) => void setImmediate(done) })
  const io = { env: {}, stdout: stream, stderr: stream } as Io
  const output = createOutput(io, () => assert.unreachable())
  const countListeners = () => ['drain', 'close', 'error'].map((event) => stream.listenerCount(event))
  const before = countListeners()
  const writes = Array.from({ length: 20 }, () => output.write('data'))
  assert.is(stream.listenerCount('drain'), 1)
  await Promise.all(writes)
  await output.errorBytes(Buffer.from('data'))
  assert.equal(countListeners(), before)
})

test.run()
