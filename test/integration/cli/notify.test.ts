// deadline: 180 s
/** `flotilla notify` and the server's notifier, without controllers. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { createChain, createPrivateCa, writeTempFile } from '../../support/network/private-ca.ts'
import { type Receiver, startReceiver, TOKEN } from '../../support/network/receiver.ts'
import { ingress, listOf } from '../../support/objects/workload-objects.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('notify')
const INGRESS = 'ingress/default/shop'
const INCOMPLETE_BUNDLE = /\(\w+\); the CA bundle does not complete .*the root CA and every intermediate CA/
let server: TestServer | undefined
let receiver: Receiver
let dataDir: string
let logged: string

const target = () => ({ kubeconfig: join(dataDir, 'kubeconfig') })
const flotilla = (args: string, stdin = '') => runCommand(args.split(' '), { ...target(), stdin })
const eventually = <T>(what: string, check: () => T) => until(check, { what, timeoutMs: 60_000 })

async function restart(): Promise<void> {
  await server?.close()
  server = undefined
  const log = pino({ level: 'debug' }, { write: (line) => (logged += line) })
  server = await startTestServer({ dataDir, log, store: 'embedded' })
}

test.before.each(async () => {
  ;[dataDir, logged, receiver] = [tempDir(), '', await startReceiver()]
  await restart()
})
test.after.each(async () => {
  await server?.close()
  server = undefined
  await receiver.close()
})

test('a backlog survives a restart and is delivered once, and the URL appears nowhere', async () => {
  receiver.respond = (response) => response.writeHead(500).end(receiver.url)
  await receiver.addTo(target(), 'hook', '--after', '0s')
  for (const ingressClassName of ['one', 'two'])
    await flotilla('apply -f -', listOf([ingress('shop', 'shop', { ingressClassName })]))
  const isFailing = async () => /notificationreceiver\/hook: .* 500 /.test((await flotilla('status')).stdout)
  await eventually('the receiver to be a problem', isFailing)
  await eventually('the other problems to be queued', async () => {
    const others = [...(await flotilla('status')).stdout.matchAll(/^(?:ingress|controlplane)\/\S+/gm)].map(String)
    const queued = /DeliveryFailed +(\d+) /.exec((await flotilla('notify list')).stdout)?.[1]
    return others.includes(`${INGRESS}:`) && Number(queued) >= others.length
  })
  const outputs = ['get notificationreceivers,events -A -o yaml', 'history notificationreceiver/hook', 'status -o json']
  for (const command of outputs) assert.not.match((await flotilla(command)).stdout || TOKEN, TOKEN, command)
  await flotilla('delete ingress shop')
  await restart()
  receiver.respond = (response) => response.end()
  await eventually('the resolution', () => receiver.about(INGRESS).includes('resolved'))
  assert.equal([receiver.about(INGRESS), receiver.about('controlplane/leader')], [['problem', 'resolved'], ['problem']])
  const { text = '' } = receiver.messages().find(({ object }) => object === INGRESS) ?? {}
  assert.match(text, /\ncause: .*\nlast change: ingress\/default\/shop \w+ by admin .*\nto undo it: flotilla /)
  assert.not.match(logged + readFileSync(join(dataDir, 'audit.log'), 'utf8'), TOKEN)
})

test('a test message reports a redirect or a success, and bad input changes nothing', async () => {
  for (const args of [
    `a --url ftp://a/${TOKEN}`,
    'a',
    `${receiver.url} --url ${receiver.url}`,
    `a --url ${receiver.url} --after soon`,
  ]) {
    const { code, stderr } = await flotilla(`notify add ${args}`)
    assert.equal([code, stderr.includes(TOKEN)], [1, false], stderr)
  }
  assert.is((await flotilla('notify list -o name')).stdout, '')
  await receiver.addTo(target(), 'hook', '--after', '1h')
  receiver.respond = (response) => response.writeHead(307, { location: '/elsewhere' }).end()
  assert.match((await flotilla('notify test hook')).stderr, /307 .* redirects are not followed/)
  receiver.respond = (response) => response.end()
  assert.is((await flotilla('notify test hook')).code, 0)
  assert.equal([receiver.requests.length, receiver.about('notificationreceiver/hook')], [2, ['test']])
  assert.is((await flotilla('notify remove hook')).code, 0)
  assert.match((await flotilla('get secret flotilla-receiver-hook -n kube-system')).stderr, 'not found')
})

test('a rejected message is reported and can be sent again, and every message names the fleet', async () => {
  receiver.respond = (response, body) => response.writeHead(body.includes(INGRESS) ? 400 : 200).end()
  await receiver.addTo(target(), 'hook', '--after', '0s', '--fleet-name', 'production', '--weekly-summary')
  const find = (reason: string) => eventually(reason, () => receiver.messages().find((each) => each.reason === reason))
  assert.match((await find('WeeklySummary')).text, /\nfleet: production\n.*\nbackup: controlplane\/backup /s)
  await flotilla('apply -f -', listOf([ingress('shop', 'shop', { ingressClassName: 'missing' })]))
  await find('MessageRejected')
  assert.is(receiver.requests.filter(({ isAccepted }) => !isAccepted).length, 1)
  assert.match((await flotilla('why notificationreceiver/hook')).stdout, `rejected: problem ${INGRESS}`)
  await restart()
  receiver.respond = (response) => response.end()
  await receiver.addTo(target(), 'hook', '--after', '0s')
  assert.match((await find('ClassNotFound')).fleet ?? '', /^fleet-[0-9a-f]{8}$/)
  assert.equal(receiver.about('fleet'), ['summary'])
})

test('a receiver of any format can have a private CA, which no other receiver trusts', async () => {
  const [ca, other] = [await createPrivateCa(), await createPrivateCa()]
  await using secure = await startReceiver('localhost', ca.server)
  const testWith = async (name: string, ...flags: string[]) => {
    await secure.addTo(target(), name, '--after', '1h', ...flags)
    return await flotilla(`notify test ${name}`)
  }
  const untrusted = /\(\w+\); if the server has a private CA, .*--ca-bundle/
  assert.match((await testWith('json')).stderr, untrusted)
  const fromWindows = [other.certificate, ca.server.key, ca.certificate].join('\n').replaceAll('\n', '\r\n')
  const formats = ['json', 'slack', 'ntfy', 'alertmanager']
  const bundle = writeTempFile(fromWindows)
  const results = await Promise.all(formats.map((name) => testWith(name, '--format', name, '--ca-bundle', bundle)))
  for (const { code, stderr } of results) assert.is(code, 0, stderr)
  assert.not.match((await flotilla('notify list -o yaml')).stdout, 'PRIVATE KEY')

  const wrongHost = secure.url.replace('localhost', '127.0.0.1')
  const [otherCa, removed, mismatch] = await Promise.all([
    testWith('ntfy', '--ca-bundle', other.files.ca),
    testWith('json'),
    testWith('slack', '--ca-bundle', bundle, '--url', wrongHost),
  ])
  assert.match(removed.stderr, untrusted)
  assert.match(otherCa.stderr, INCOMPLETE_BUNDLE)
  assert.match(mismatch.stderr, 'ERR_TLS_CERT_ALTNAME_INVALID')
})

test('a CA bundle with half of the chain is reported with what it must contain', async () => {
  const { root, intermediate, server } = await createChain()
  await using secure = await startReceiver('localhost', server)
  const bundles = { UNABLE_TO_VERIFY_LEAF_SIGNATURE: root, UNABLE_TO_GET_ISSUER_CERT: intermediate }
  for (const [code, bundle] of Object.entries(bundles)) {
    await secure.addTo(target(), 'hook', '--after', '1h', '--ca-bundle', writeTempFile(bundle))
    const { stderr } = await flotilla('notify test hook')
    assert.match(stderr, `(${code})`)
    assert.match(stderr, INCOMPLETE_BUNDLE)
    assert.not.match(stderr, '--ca-bundle')
  }
})

test('the command and the server reject a CA bundle that is not a list of certificates', async () => {
  const { certificate, server, files } = await createPrivateCa()
  const damaged = certificate.replace(/\n.{8}/, '\n')
  const truncated = certificate.slice(0, 200)
  for (const file of ['/missing', '/dev/zero', files.key, ...['', damaged, truncated].map(writeTempFile)]) {
    const { code, stderr } = await flotilla(`notify add hook --url ${receiver.url} --ca-bundle ${file}`)
    assert.equal([code, stderr.includes(`CA bundle ${file}`)], [1, true], stderr)
  }
  for (const caBundle of ['', btoa(certificate), damaged, certificate + truncated, certificate + server.key]) {
    const object = { apiVersion: 'flotilla.dev/v1', kind: 'NotificationReceiver', metadata: { name: 'hook' } }
    const { stderr } = await flotilla('apply -f -', JSON.stringify({ ...object, spec: { caBundle } }))
    assert.match(stderr, /spec\.caBundle.*PEM certificates/)
    assert.not.match(stderr, 'PRIVATE KEY')
  }
  assert.is((await flotilla('notify list -o name')).stdout, '')
})

test.run()
