import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, get, type ServerResponse } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../../../crds/keys/containers.ts'
import { createContainerRoutes } from '../../../../../node-agent/server/pods/index.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite('the source of a followed log')
const LOG_URL = new URL(`http://agent/containers/${'a'.repeat(64)}/log?follow=true`)
const RECORD = { log: 'file\r\n', stream: 'stdout', time: '2026-01-01T00:00:00Z' }

/** Follows a TTY container's log. One socket serves as the agent and as Docker. */
async function follow(inspected: object, onWait = (response: ServerResponse): unknown => response.end('{}')) {
  const directory = tempDir()
  const [socketPath, LogPath] = [join(directory, 's'), join(directory, 'json.log')]
  writeFileSync(LogPath, `${JSON.stringify(RECORD)}\n`)
  const container = { Config: { Tty: true, Labels: { [LABEL.uid]: 'uid' } }, LogPath, ...inspected }
  const sendLog = createContainerRoutes(socketPath).logHandler(LOG_URL)
  assert.ok(sendLog)
  await using server = createServer(({ url = '' }, response) => {
    if (url === '/agent') sendLog(response, new AbortController().signal).catch(() => response.end('failed'))
    else if (url.includes('/wait')) onWait(response)
    else response.end(url.includes('/logs') ? 'API' : JSON.stringify(container))
  })
  await once(server.listen(socketPath), 'listening')
  const [response] = await once(get({ socketPath, path: '/agent', agent: false }), 'response')
  return await text(response).finally(() => server.closeAllConnections())
}

test('the files are read until the container exits or is removed', async () => {
  assert.is(await follow({}), RECORD.log)
  assert.is(await follow({}, (response) => response.writeHead(404).end('{}')), RECORD.log)
})

test('the stream fails if Docker stops, so that the client can reconnect', async () => {
  assert.is(await follow({}, (response) => response.write(' ', () => response.destroy())), `${RECORD.log}failed`)
})

test('Docker serves a log whose files are absent, unreadable or compressed', async () => {
  assert.is(await follow({ LogPath: '' }), 'API')
  assert.is(await follow({ LogPath: join(tempDir(), 'absent', 'json.log') }), 'API')
  assert.is(await follow({ HostConfig: { LogConfig: { Config: { compress: 'true' } } } }), 'API')
})

test.run()
