import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ListenAddress, listenFleetV1 } from '../../../../../api-server/legacy/fleet-v1/listen.ts'
import { tempDir } from '../../../../support/temp-dir.ts'
import { until } from '../../../../support/until.ts'

const test = suite("the listener of fleet's API")

/** Echoes the request. */
const api: Parameters<typeof listenFleetV1>[0] = {
  handle: (request, response) => {
    const chunks: Buffer[] = []
    request.on('data', (chunk: Buffer) => chunks.push(chunk))
    request.once('end', () => response.end(`${request.method} ${request.url} ${Buffer.concat(chunks)};`))
  },
}

async function responseTo(at: ListenAddress, sent: string, wanted: RegExp): Promise<void> {
  const listener = await listenFleetV1(api, at)
  const { port, hostname } = new URL(listener.url)
  const socket = 'socket' in at ? connect(at.socket) : connect(Number(port), hostname)
  let text = ''
  socket.on('data', (chunk) => {
    text += chunk
  })
  await once(socket, 'connect')
  socket.write(sent)
  await until(() => wanted.test(text) || socket.closed, { what: `the answer to ${JSON.stringify(sent)}` })
  assert.match(text, wanted, sent)
  await listener.close()
}

const HOST = 'Host: 127.0.0.1'
const SLOPPY: Readonly<Record<string, readonly [sent: string, wanted: RegExp]>> = {
  'lines that end in LF alone': [`GET /fleet/v1/units HTTP/1.1\n${HOST}\n\n`, /200 OK.*GET \/fleet\/v1\/units ;/s],
  'raw UTF-8 in the path': [
    `GET /fleet/v1/units/é.service HTTP/1.1\r\n${HOST}\r\n\r\n`,
    /GET \/fleet\/v1\/units\/%C3%A9.service ;/,
  ],
  'a header that is folded': [`GET /a HTTP/1.1\r\n${HOST}\r\nX-A: b\r\n c\r\n\r\n`, /GET \/a ;/],
  'a repeated Content-Length': [
    `PUT /a HTTP/1.1\r\n${HOST}\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\n{}`,
    /PUT \/a \{\};/,
  ],
  'an empty line after a body': [
    `PUT /a HTTP/1.1\r\n${HOST}\r\nContent-Length: 2\r\n\r\n{}\r\nGET /b HTTP/1.1\r\n${HOST}\r\n\r\n`,
    /PUT \/a \{\};.*GET \/b ;/s,
  ],
}

for (const [what, [sent, wanted]] of Object.entries(SLOPPY))
  test(`legacy clients may send ${what}`, async () => {
    await responseTo({ host: '127.0.0.1', port: 0 }, sent, wanted)
    await responseTo({ socket: join(tempDir(), 'fleet.sock') }, sent, wanted)
  })

test.run()
