import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer } from '../../support/api/api-server.ts'
import { createCaller } from '../../support/linearizability/caller.ts'
import { loadTarget } from '../../support/linearizability/target.ts'

const RESPONDED = 'http.server.response.finish'

const test = suite('clients that disconnect')

test('a connection that a partition breaks is not logged as a failed request', async () => {
  const errors: string[] = []
  const log = pino({ level: 'error' }, { write: (line) => void errors.push(line) })
  const server = await startTestServer({ log })
  for (const code of ['ETIMEDOUT', 'EPIPE', 'EHOSTUNREACH']) {
    const closed = new Promise((resolve) => {
      // The kernel would take minutes to report these errors, so the test raises them on the server's socket.
      const fail = (message: unknown) => {
        unsubscribe(RESPONDED, fail)
        const { socket } = message as { socket: Socket }
        socket.once('close', resolve).destroy(Object.assign(new Error(code), { code }))
      }
      subscribe(RESPONDED, fail)
    })
    const caller = createCaller(loadTarget(server.kubeconfigPath))
    await Promise.all([caller.call('GET', '/version'), closed])
    caller.close()
  }
  await server.close()
  assert.equal(errors, [])
})

test.run()
