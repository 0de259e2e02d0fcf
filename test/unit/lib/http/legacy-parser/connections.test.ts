import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LENIENT_PARSER_OPTIONS, manageConnections } from '../../../../../lib/http/legacy-parser/connections.ts'
import { until } from '../../../../support/until.ts'

const test = suite('connections of legacy clients')

/** Responds immediately, except on /wait. */
async function serve(max: number, idleMs: number) {
  const server = createServer(LENIENT_PARSER_OPTIONS, ({ url }, response) => {
    if (url === '/wait') response.flushHeaders()
    else response.end('x')
  })
  const connections = manageConnections(server, { max, idleMs })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const open = async (): Promise<Socket> => {
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
    await once(socket, 'connect')
    return socket
  }
  const dispose = async () => {
    connections.destroy()
    server.close()
  }
  return { open, [Symbol.asyncDispose]: dispose }
}

async function request(socket: Socket, path: string): Promise<string> {
  socket.write(`GET ${path} HTTP/1.1\r\nHost: x\r\n\r\n`)
  const [chunk] = await once(socket, 'data')
  return String(chunk)
}

test('idle connections stay open below the limit', () => {
  assert.equal([LENIENT_PARSER_OPTIONS.headersTimeout, LENIENT_PARSER_OPTIONS.keepAliveTimeout], [0, 0])
})

test('at the limit, idle connections are evicted and active responses are kept', async () => {
  await using it = await serve(3, 0)
  const [waiting, silent] = [await it.open(), await it.open()]
  assert.match(await request(waiting, '/wait'), /^HTTP\/1.1 200 /)
  const third = await it.open()
  await until(() => silent.closed, { what: 'the silent one closed' })
  third.destroy()
  const fourth = await it.open()
  assert.match(await request(fourth, '/'), /^HTTP\/1.1 200 /)
  assert.not(waiting.closed)
})

test('a recently active connection is not evicted', async () => {
  await using it = await serve(1, 60_000)
  const first = await it.open()
  assert.match(await request(first, '/'), /^HTTP\/1.1 200 /)
  const second = await it.open()
  await once(second.resume(), 'close')
  assert.match(await request(first, '/'), /^HTTP\/1.1 200 /)
})

test.run()
