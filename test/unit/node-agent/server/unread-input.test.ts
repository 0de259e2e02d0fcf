import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { waitFor } from '../../../../lib/async/wait-for.ts'
import { attach, captureOutput } from '../../../../lib/client/exec.ts'
import { handshake } from '../../../../lib/client/websocket.ts'
import { withDeadline } from '../../../../lib/time/deadline.ts'
import { exitStatus } from '../../../../node-agent/server/channels.ts'
import { acceptClient } from '../../../../node-agent/server/pods/client.ts'

const test = suite('a session with unread input')
const { signal } = new AbortController()
/** ws gives up on the close frame after 30 s. */
const TIMEOUT_MS = 25_000

test('closes at once, even if an iterator has stopped reading', async () => {
  await using server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const opening = handshake(new URL(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`), {}, signal)
  const [request, connection, head] = await once(server, 'upgrade')
  const client = await acceptClient(request, connection, head, { stdin: true, stdout: true, stderr: false, tty: false })
  assert.ok(client)
  const socket = await opening
  const stdin = Readable.from([Buffer.alloc(4_000_000)])
  const session = captureOutput((output) => attach(socket, { ...output, stdin }, signal))
  await client.stdin?.[Symbol.asyncIterator]().next()
  await waitFor(() => connection.isPaused() || undefined, { what: 'backpressure', timeoutMs: TIMEOUT_MS })
  await withDeadline(signal, TIMEOUT_MS, () => client.finish(exitStatus(1)))
  assert.is((await session).code, 1)
})

test.run()
