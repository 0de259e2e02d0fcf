/** The probe behind the decisions to abort connections. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { probeTcp } from '../../../lib/os/tcp-probe.ts'

const test = suite('TCP probe')

test('a process that stalls past the timeout still sees the response', async () => {
  const server = createServer((socket) => socket.destroy())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const probe = probeTcp('127.0.0.1', (server.address() as AddressInfo).port, 10)
  process.nextTick(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200))
  const result = await probe
  server.close()
  assert.is(result, 'accepted')
})

test.run()
