import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openEngine } from '../../../../node-agent/pods/engine.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'

/** Simulates Docker after it has sent an exit event, but before its list shows the exit. */
async function dockerWithOldList() {
  const socketPath = join(tempDir(), 'docker.sock')
  const requests: string[] = []
  let status = 'running'
  let events: ServerResponse | undefined
  const times = { StartedAt: '2026-01-01T00:00:00Z', FinishedAt: '0001-01-01T00:00:00Z' }
  const container = () => ({ Id: 'c1', Config: {}, State: { Status: status, ...times }, NetworkSettings: {} })
  const server = createServer(({ url = '' }, response) => {
    const path = url.replace(/\?.*/, '')
    requests.push(path)
    if (path === '/events') {
      events = response
      response.write(' ')
    } else response.end(JSON.stringify(path === '/containers/json' ? [{ Id: 'c1', State: 'running' }] : container()))
  })
  await once(server.listen(socketPath), 'listening')
  return {
    socketPath,
    requests,
    async end() {
      await until(() => events, { what: 'somebody listens' })
      status = 'exited'
      const line = '{"Action":"die","Actor":{"ID":"c1"}}\n'
      events?.write(line.slice(0, 10))
      events?.write(line.slice(10))
    },
    [Symbol.dispose]() {
      server.close()
      server.closeAllConnections()
    },
  }
}

const test = suite('the Docker container listing')

test('an exit is seen as soon as its event arrives, and unchanged containers are not inspected again', async () => {
  using docker = await dockerWithOldList()
  const engine = await openEngine(docker.socketPath)
  const state = async () => (await engine.containers()).map((one) => one.state).join()
  const changes = engine.changes(new AbortController().signal)[Symbol.asyncIterator]()
  const news = changes.next()
  assert.equal([await state(), await state()], ['running', 'running'])
  assert.is(docker.requests.filter((path) => path === '/containers/c1/json').length, 1)
  await docker.end()
  await news
  assert.is(await state(), 'exited')
  await changes.return?.()
})

test('a pull fails if its progress stream reports an error only in errorDetail', async () => {
  const socketPath = join(tempDir(), 'docker.sock')
  const server = createServer((_, response) =>
    response.end('{"status":"Pulling"}\n{"errorDetail":{"message":"denied"}}\n'),
  )
  await once(server.listen(socketPath), 'listening')
  const engine = await openEngine(socketPath)
  const failure = await engine.pull('web:1', undefined, new AbortController().signal).catch((error) => error.message)
  server.close()
  server.closeAllConnections()
  assert.is(failure, 'denied')
})

test.run()
