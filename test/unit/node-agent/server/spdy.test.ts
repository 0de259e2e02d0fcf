import { once } from 'node:events'
import { Duplex } from 'node:stream'
import * as fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { acceptSpdy, type SpdyStream } from '../../../../node-agent/server/spdy/connection.ts'
import { propertyRuns } from '../../../support/inputs/input-counts.ts'
import {
  controlFrame,
  dataFrame,
  FIN,
  type Frame,
  framesIn,
  numbers,
  streamOpener,
} from '../../../support/pods/spdy-client.ts'
import { until } from '../../../support/until.ts'

const test = suite('SPDY, the server side')

interface Connection {
  readonly transport: Duplex
  readonly streams: SpdyStream[]
  readonly ended: Promise<void>
  /** The output of the server. */
  sent(): readonly Frame[]
}

function connection(): Connection {
  const streams: SpdyStream[] = []
  const written: Buffer[] = []
  const transport = new Duplex({
    read: () => undefined,
    write: (chunk, _encoding, done) => {
      written.push(chunk)
      done()
    },
  })
  const ended = acceptSpdy(transport, (stream) => streams.push(stream))
  return { transport, streams, ended, sent: () => framesIn(Buffer.concat(written)) }
}

/** Iterating over it would also end its other direction. */
async function textOf(stream: SpdyStream | undefined): Promise<string> {
  let text = ''
  stream?.on('data', (chunk) => {
    text += String(chunk)
  })
  if (stream) await once(stream, 'end')
  return text
}

test('streams have headers, receive data until the client closes them, and respond', async () => {
  const { transport, streams, sent, ended } = connection()
  const open = streamOpener()
  const frames = [await open(1, { streamtype: 'error' }), await open(3, { streamtype: 'data', port: '80' })]
  const bytes = Buffer.concat([...frames, dataFrame(3, 'one '), dataFrame(3, 'two', FIN)])
  // Chunk boundaries must not matter.
  for (let at = 0; at < bytes.length; at += 7) transport.push(bytes.subarray(at, at + 7))
  await until(() => streams.length === 2, { what: 'both streams' })
  assert.equal(
    streams.map(({ headers }) => Object.fromEntries(headers)),
    [{ streamtype: 'error' }, { streamtype: 'data', port: '80' }],
  )
  assert.is(await textOf(streams[1]), 'one two')
  streams[0]?.end('nothing is wrong')
  const data = await until(() => sent().filter(({ type }) => type === undefined).length === 2 && sent(), {
    what: 'the answer',
  })
  assert.equal(
    data.map(({ type, id, flags }) => [type, id, flags]),
    [
      [2, 1, 0],
      [2, 3, 0],
      [undefined, 1, 0],
      [undefined, 1, FIN],
    ],
  )
  transport.push(null)
  await ended
})

test('a ping is echoed', async () => {
  const { transport, sent, ended } = connection()
  transport.push(controlFrame(6, numbers(5)))
  await until(() => sent().some(({ type, id }) => type === 6 && id === 5), { what: 'the ping' })
  transport.push(null)
  await ended
})

test('an unread stream applies backpressure and loses no data', async () => {
  const { transport, streams, ended } = connection()
  transport.push(await streamOpener()(1, { streamtype: 'stdin' }))
  const piece = Buffer.alloc(64 * 1024, 'x')
  let pushed = 0
  while (transport.push(dataFrame(1, piece)) || transport.readableLength < 2 ** 21) pushed++
  transport.push(dataFrame(1, '', FIN))
  const [stream] = await until(() => streams[0]?.readableLength && streams, { what: 'the stream' })
  assert.ok((stream?.readableLength ?? 0) < 2 ** 21)
  assert.is((await textOf(stream)).length, (pushed + 1) * piece.length)
  transport.push(null)
  await ended
})

test('closing the connection closes its streams', async () => {
  const { transport, streams, ended } = connection()
  transport.push(await streamOpener()(1, { streamtype: 'stdin' }))
  await until(() => streams.length === 1, { what: 'the stream' })
  transport.destroy()
  await ended
  assert.ok(streams[0]?.destroyed)
})

test('malformed input at worst closes the connection', async () => {
  const good = Buffer.concat([
    await streamOpener()(1, { streamtype: 'data' }),
    dataFrame(1, 'text'),
    controlFrame(3, numbers(1, 5)),
  ])
  const spoilt = fc
    .tuple(fc.nat(good.length - 1), fc.nat(255))
    .map(([at, value]) => Buffer.from(good.map((byte, index) => (index === at ? value : byte))))
  const noise = fc.uint8Array({ maxLength: 200 }).map((bytes) => Buffer.from(bytes))
  const property = fc.asyncProperty(fc.oneof(spoilt, noise), async (bytes) => {
    const { transport, ended } = connection()
    transport.push(bytes)
    transport.push(null)
    await ended
  })
  await fc.assert(property, propertyRuns(300))
})

test.run()
