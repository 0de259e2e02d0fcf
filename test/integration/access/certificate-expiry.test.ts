/** Every endpoint enforces client certificate expiry, including on open streams and resumed TLS sessions. */

import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { text } from 'node:stream/consumers'
import type { TLSSocket } from 'node:tls'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openTlsFiles } from '../../../api-server/legacy-tls-files.ts'
import { openPki } from '../../../api-server/pki/files.ts'
import { type AgentEndpoint, serveAgent } from '../../../node-agent/server/server.ts'
import { createMachineStats } from '../../../node-agent/stats/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type FakeUnitDriver, openFakeDriver } from '../../support/fakes/fake-driver.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { within } from '../../support/within.ts'

const test = suite('client certificate expiry')
const log = pino({ level: 'silent' })
/** A stream must be opened within this time, even if the host stalls. */
const LIFE_SECONDS = 10
const stopping = new AbortController()
let server: TestServer
let driver: FakeUnitDriver
let agentEndpoint: AgentEndpoint

test.before(async () => {
  const dataDir = tempDir()
  const any = '127.0.0.1:0'
  const pki = await openPki(dataDir)
  const own = await pki.serverCredentials(['flotilla'])
  const tls = { cert: own.certificate, key: own.key, ca: pki.caCertificate }
  server = await startTestServer({
    dataDir,
    listen: any,
    legacyListen: any,
    etcdV2: { tls: await openTlsFiles(async () => tls) },
  })
  driver = await openFakeDriver()
  await driver.install([{ name: 'a.service', content: '[Service]\nExecStart=/bin/sleep infinity\n' }])
  const load = createMachineStats({ machineName: 'm1', driver, pods: () => [], dataDir: tempDir() })
  agentEndpoint = await serveAgent({ host: '127.0.0.1', port: 0, tls, driver, load, log, signal: stopping.signal })
})
test.after(async () => {
  stopping.abort()
  await agentEndpoint.closed
  await driver.close({ stopUnits: true })
  await server.close()
})

const portOf = (url = '') => Number(new URL(url).port)

const ENDPOINTS: readonly (readonly [endpoint: string, port: () => number, stream: string, refusal: number])[] = [
  ['the API', () => portOf(server.url), '/api/v1/namespaces?watch=true', 401],
  ['etcd v2 on the same port', () => portOf(server.url), '/v2/keys/x?wait=true', 401],
  ['etcd v2 with TLS of its own', () => portOf(server.etcdV2Url), '/v2/keys/x?wait=true', 403],
  ["a machine's agent", () => agentEndpoint.port, '/units/a.service/log?follow=true', 403],
]

async function get(agent: Agent, port: number, path: string): Promise<{ response: IncomingMessage; resumed: boolean }> {
  const requested = request({ host: '127.0.0.1', port, servername: 'flotilla', agent, path }).end()
  const [response] = (await within(5_000, once(requested, 'response'), `an answer to ${path}`)) as [IncomingMessage]
  return { response, resumed: (response.socket as TLSSocket).isSessionReused() }
}

/** An identity with full permissions that expires after a few seconds. */
async function shortLived(): Promise<Agent> {
  const days = LIFE_SECONDS / 86_400
  const who = { commonName: 'flotilla:api-server', organizations: ['system:masters'], days }
  const { certificate: cert, key } = await server.pki.issueClient(who)
  return new Agent({ cert, key, ca: server.pki.caCertificate })
}

test('on every endpoint, expiry closes an open stream and prevents session resumption', async () => {
  const checks = ENDPOINTS.map(async ([endpoint, port, stream, refusal]) => {
    const agent = await shortLived()
    const { response } = await get(agent, port(), stream)
    assert.is(response.statusCode, 200, endpoint)
    await within(
      (LIFE_SECONDS + 5) * 1_000,
      text(response).catch(() => undefined),
      `${endpoint}: the end of the stream`,
    )
    const after = await get(agent, port(), stream)
    assert.ok(after.resumed, `${endpoint}: the session is resumed, so that TLS does not check the certificate again`)
    assert.is(after.response.statusCode, refusal, endpoint)
    agent.destroy()
  })
  await Promise.all(checks)
})

test.run()
