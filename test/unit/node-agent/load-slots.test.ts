import { setMaxListeners } from 'node:events'
import { PassThrough, Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { drained } from '../../../lib/async/drained.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { createLoadSlots, type LoadSlots } from '../../../node-agent/images/load-slots.ts'

const test = suite('the slots for loads of images')
const CHUNK = Buffer.alloc(2 ** 16)
const NEVER_MS = 600_000

function startLoad(slots: LoadSlots, namespace = 'shop', signal = new AbortController().signal) {
  const archive = new PassThrough()
  const done = slots({ archive, isPartial: false, namespace, signal }, async (input) => (await buffer(input)).length)
  return { archive, done }
}

test('uploads in lockstep finish, although each holds a slot that another waits for', async () => {
  const [first, second] = [createLoadSlots(50), createLoadSlots(50)]
  const onFirst = [1, 2, 3, 4].map(() => startLoad(first))
  const onSecond = [1, 2, 3, 4].map(() => startLoad(second)).reverse()
  const uploads = onFirst.map(async (load, index) => {
    const loads = [load, onSecond[index] ?? load]
    for (let count = 0; count < 100; count++)
      for (const { archive } of loads) if (!archive.write(CHUNK)) await drained(archive)
    for (const { archive } of loads) archive.end()
    return Promise.all(loads.map(({ done }) => done))
  })
  assert.equal((await Promise.all(uploads)).flat(), Array(8).fill(100 * CHUNK.length))
})

test('senders that trickle do not hold up another load', async () => {
  const slots = createLoadSlots(100)
  const slow = [startLoad(slots), startLoad(slots)]
  const trickle = setInterval(() => slow.map(({ archive }) => archive.write('.')), 5)
  const incoming = { archive: Readable.from([CHUNK]), isPartial: false, namespace: 'blog' }
  assert.equal(await slots({ ...incoming, signal: new AbortController().signal }, buffer), CHUNK)
  clearInterval(trickle)
  for (const { archive } of slow) archive.end()
  await Promise.all(slow.map(({ done }) => done))
})

test("a namespace's loads are bounded, and those that disconnect free their places", async () => {
  const slots = createLoadSlots(NEVER_MS)
  const disconnected = new AbortController()
  setMaxListeners(0, disconnected.signal)
  const open = Array.from({ length: 32 }, () => startLoad(slots, 'shop', disconnected.signal))
  assert.match(String(await startLoad(slots).done.catch(errorMessage)), 'too many loads')
  const other = startLoad(slots, 'blog')
  other.archive.end(CHUNK)
  disconnected.abort()
  for (const { archive } of open) archive.destroy()
  const results = await Promise.allSettled(open.map(({ done }) => done))
  assert.ok(results.every(({ status }) => status === 'rejected'))
  assert.is(await other.done, CHUNK.length)
})

test.run()
