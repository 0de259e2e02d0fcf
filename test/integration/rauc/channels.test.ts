/** Publishes real bundles to a static web server, and lets the update controller follow the channel. */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { publish } from '../../../bin/cli/update/publish.ts'
import { buildBundle } from '../../../bin/os/host/bundle.ts'
import { exampleContent } from '../../../bin/os/host/example.ts'
import { createUpdates } from '../../../controllers/update/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { firstStatus } from '../../support/fakes/simulated-update.ts'
import { releases } from '../../support/lab/rauc-host.ts'
import { log } from '../../support/log.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('release channels', { needs: ['rauc'] })
const stopping = new AbortController()
const { signal } = stopping
const [www, keys, otherKeys] = [tempDir(), tempDir(), tempDir()]
const [ours, theirs] = [releases(keys), releases(otherKeys)]
const web = createServer((request, response) => {
  readFile(join(www, request.url ?? '')).then(
    (content) => response.end(content),
    () => response.writeHead(404).end(),
  )
})
let server: TestServer
let client: ApiClient
let running: Promise<unknown>
let url = ''

test.before(async () => {
  await new Promise<void>((resolve) => web.listen(0, '127.0.0.1', resolve))
  url = `http://127.0.0.1:${(web.address() as AddressInfo).port}`
  server = await startTestServer()
  client = server.admin
  const machines = createInformer({ client, kind: Machine, log })
  const updates = createUpdates({ client, machines, events: { record: () => undefined }, log })
  running = group('controllers', [machines, updates]).start(signal)
})
test.after(async () => {
  stopping.abort()
  await running
  web.close().closeAllConnections()
  await server?.[Symbol.asyncDispose]()
})

const publishFile = (bundle: string, channel: string, keysDirectory = keys, directory = www) =>
  publish({ bundle, channel, directory, keysDirectory, onProgress: () => {}, signal })
const indexOf = (channel: string) => join(www, `${channel}.json`)

/** Creates a policy that is named after its channel. */
async function follow(name: string, base = url): Promise<void> {
  const channel = { url: base, name, keyring: (await ours.signer).authority, interval: '1s' }
  const spec = { channel, machineSelector: { matchLabels: { channel: name } } } as unknown as UpdatePolicy['spec']
  await client.create(UpdatePolicy, { metadata: { name }, spec })
}

function reports(name: string, reason: string, text: string) {
  const check = async () => {
    const { status } = await client.get(UpdatePolicy, name)
    const condition = findCondition(status?.conditions, 'ChannelReady')
    return condition?.reason === reason && condition.message?.includes(text) && status
  }
  return until(check, { what: `${name} reports ${reason}: ${text}`, timeoutMs: 20_000 })
}

test('machines get each new release, and an older index is refused', async () => {
  const machine = await client.create(Machine, { metadata: { name: 'm1', labels: { channel: 'stable' } } })
  await client.update(Machine, { ...machine, status: firstStatus('m1') }, { subresource: 'status' })
  await follow('stable')
  await reports('stable', 'Unreachable', 'returned status 404')
  const indexes: string[] = []
  for (const version of ['2.0', '2.1']) {
    await publishFile(await ours.file(version), 'stable')
    indexes.push(readFileSync(indexOf('stable'), 'utf8'))
    const isDesired = async () =>
      (await client.get(Machine, 'm1')).spec?.desiredUpdate?.url === `${url}/${version}.raucb`
    await until(isDesired, { what: `m1 should run ${version}`, timeoutMs: 20_000 })
    assert.ok(existsSync(join(www, `${version}.raucb`)))
  }
  writeFileSync(indexOf('stable'), indexes[0] ?? '')
  const status = await reports('stable', 'StaleIndex', 'is older than the last index seen')
  assert.is(status.channel?.release.version, '2.1')
})

test('an index that is unsigned, modified, foreign or meant for another channel is refused', async () => {
  await publishFile(await ours.file('2.0'), 'source')
  await publishFile(await theirs.file('9.0'), 'foreign', otherKeys)
  const text = readFileSync(indexOf('source'), 'utf8')
  writeFileSync(indexOf('unsigned'), JSON.stringify(JSON.parse(text).signed))
  writeFileSync(indexOf('modified'), text.replace('"source"', '"modified"'))
  writeFileSync(indexOf('renamed'), text)
  writeFileSync(indexOf('page'), '<html>')
  const refusals = [
    ['unsigned', 'InvalidSignature', 'is not signed'],
    ['modified', 'InvalidSignature', 'was modified'],
    ['foreign', 'InvalidSignature', 'the keyring does not trust'],
    ['renamed', 'InvalidIndex', 'was signed for channel source'],
    ['page', 'InvalidIndex', 'is not JSON'],
  ] as const
  for (const [name, reason, message] of refusals) {
    await follow(name)
    assert.is((await reports(name, reason, message)).channel, undefined)
  }
})

test('the phase of a policy explains an unreachable channel', async () => {
  // An ephemeral port could be given to a listener of another test.
  await follow('down', `http://127.0.0.1:${(await freePorts(1))[0]}`)
  const isExplained = async () => {
    const progressing = findCondition((await client.get(UpdatePolicy, 'down')).status?.conditions, 'Progressing')
    return progressing?.reason === 'NoRelease' && progressing.message?.includes('is unreachable: connect ECONNREFUSED')
  }
  await until(isExplained, { what: 'the policy names the cause', timeoutMs: 20_000 })
})

test('publishing is idempotent, and a refused bundle changes nothing', async () => {
  const directory = tempDir()
  const attempt = (bundle: string, keysDirectory = keys) =>
    publishFile(bundle, 'beta', keysDirectory, directory).catch(({ message }: Error) => message)
  const content = () => readdirSync(directory).map((name) => readFileSync(join(directory, name), 'base64'))
  assert.match(await attempt(await ours.file('2.1')), 'published 2.1 to channel beta')
  const before = content()
  const rebuilt = join(tempDir(), 'rebuilt.raucb')
  await buildBundle(rebuilt, exampleContent('2.1', { other: 'content' }), await ours.signer)
  assert.match(await attempt(await ours.file('2.1')), 'is already published')
  assert.match(await attempt(await ours.file('2.0')), 'is older than 2.1')
  assert.match(await attempt(rebuilt), 'already has a different bundle of version 2.1')
  assert.match(await attempt(await theirs.file('9.0')), 'is not a RAUC bundle signed by the key')
  assert.match(await attempt(await theirs.file('9.0'), otherKeys), 'the keyring does not trust')
  assert.match(await attempt(rebuilt, tempDir()), 'no signing key')
  assert.equal(content(), before)
})

test.run()
