// deadline: 600 s
/** Notifications to Alertmanager, ntfy and misbehaving receivers, and from three servers. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Lease, UpdatePolicy } from '../../../crds/index.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { joinServer, memberNotes, startFirst } from '../../support/etcd/managed-etcd.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { createPrivateCa, writeTempFile } from '../../support/network/private-ca.ts'
import { startReceiver, TOKEN } from '../../support/network/receiver.ts'
import { ingress, listOf } from '../../support/objects/workload-objects.ts'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const INGRESS = 'ingress/default/shop'
const eventually = <T>(what: string, check: () => T | Promise<T>) => until(check, { what, timeoutMs: 30_000 })

async function run({ kubeconfig }: Pick<Product, 'kubeconfig'>, args: string, stdin = ''): Promise<string> {
  const { code, stdout, stderr } = await runCommand(args.split(' '), { kubeconfig, stdin })
  assert.is(code, 0, stderr)
  return stdout
}

const breakIngress = (server: Product, name = 'shop') =>
  run(server, 'apply -f -', listOf([ingress(name, name, { ingressClassName: 'missing' })]))

async function expectPrivateCa(flags: string, caFile: string): Promise<void> {
  await using server = await startProduct(['server'])
  await run(server, `notify add private --after 1h ${flags}`)
  assert.match((await runCommand(['notify', 'test', 'private'], server)).stderr, '--ca-bundle')
  await run(server, `notify add private --after 1h ${flags} --ca-bundle ${caFile}`)
  await run(server, 'notify test private')
}

const alertmanager = suiteOf('Alertmanager', { needs: ['alertmanager'] })
alertmanager('an alert fires, is repeated and is resolved', async () => {
  const [directory, address] = [tempDir(), `127.0.0.1:${(await freePorts(1))[0]}`]
  writeFileSync(join(directory, 'config.yml'), 'route: {receiver: none}\nreceivers: [{name: none}]\n')
  const flags = [`--config.file=${directory}/config.yml`, `--storage.path=${directory}`, '--cluster.listen-address=']
  await using manager = await startProcess(['prometheus-alertmanager', ...flags, `--web.listen-address=${address}`])
  const alertOf = async (object: string) => {
    const alerts = await (await fetch(`http://${address}/api/v2/alerts`)).json()
    return (alerts as { labels: Record<string, string>; endsAt: string }[]).find(
      ({ labels }) => labels.object === object,
    )
  }
  await manager.waitForLine(/Listening on/)
  await eventually('Alertmanager', async () => (await fetch(`http://${address}/-/ready`)).ok)
  await using server = await startProduct(['server'])
  await run(server, `notify add am --format alertmanager --after 1s --url http://${address}`)
  await run(server, 'notify test am')
  assert.is((await alertOf('notificationreceiver/am'))?.labels.severity, 'info')
  await breakIngress(server)
  const { labels, endsAt } = await eventually('the alert', () => alertOf(INGRESS))
  assert.is(labels.alertname, 'ClassNotFound')
  assert.match(labels.fleet ?? '', /^fleet-[0-9a-f]{8}$/)
  await eventually('its repetition', async () => ((await alertOf(INGRESS))?.endsAt ?? '') > endsAt)
  await run(server, 'delete ingress shop')
  await eventually('its resolution', async () => (await alertOf(INGRESS)) === undefined)
})
alertmanager('it can have a private CA', async () => {
  const { files } = await createPrivateCa()
  const [port] = await freePorts(1)
  await using manager = await startProcess([
    'prometheus-alertmanager',
    `--config.file=${writeTempFile('route: {receiver: none}\nreceivers: [{name: none}]\n')}`,
    `--web.config.file=${writeTempFile(`tls_server_config: {cert_file: ${files.certificate}, key_file: ${files.key}}`)}`,
    `--storage.path=${tempDir()}`,
    '--cluster.listen-address=',
    `--web.listen-address=127.0.0.1:${port}`,
  ])
  await manager.waitForLine(/TLS is enabled/)
  await expectPrivateCa(`--format alertmanager --url https://localhost:${port}`, files.ca)
})
alertmanager.run()

const ntfy = suiteOf('ntfy', { needs: ['ntfy'] })
ntfy('a protected topic gets a problem and its resolution, with the password in the URL', async () => {
  const address = `127.0.0.1:${(await freePorts(1))[0]}`
  const env = { NTFY_AUTH_FILE: join(tempDir(), 'users'), NTFY_AUTH_DEFAULT_ACCESS: 'read-only', NTFY_PASSWORD: 'p@ss' }
  // The test's polling would exhaust the default rate limit.
  const flags = [`--listen-http=${address}`, '--visitor-request-limit-burst=100000']
  await using _ntfy = await startProcess(['ntfy', 'serve', ...flags], { env })
  await eventually('ntfy', async () => (await fetch(`http://${address}/v1/health`)).ok)
  assert.is((await runProcess(['ntfy', 'user', 'add', '--role=admin', 'anna'], { env })).code, 0)
  await using server = await startProduct(['server'])
  await run(server, `notify add phone --format ntfy --after 1h --url http://${address}/fleet`)
  assert.match((await runCommand(['notify', 'test', 'phone'], server)).stderr, '403 Forbidden')
  await run(server, `notify add phone --format ntfy --after 1s --url http://anna:p%40ss@${address}/fleet`)
  const find = async (type: string) => {
    const lines = (await (await fetch(`http://${address}/fleet/json?poll=1`)).text()).trim().split('\n')
    return lines.map((line) => JSON.parse(line)).find(({ title }) => title === `Flotilla ${type}: ${INGRESS}`)
  }
  await breakIngress(server)
  const { priority, message } = await eventually('the problem', () => find('problem'))
  assert.is(priority, 5)
  assert.match(message, /\ncause: .*missing does not exist/)
  await run(server, 'delete ingress shop')
  await eventually('the resolution', () => find('resolved'))
})
ntfy('it can have a private CA', async () => {
  const { files } = await createPrivateCa()
  const [plainPort, port] = await freePorts(2)
  const listeners = [`--listen-http=127.0.0.1:${plainPort}`, `--listen-https=127.0.0.1:${port}`]
  const tls = [`--cert-file=${files.certificate}`, `--key-file=${files.key}`]
  await using _ntfy = await startProcess(['ntfy', 'serve', ...listeners, ...tls])
  await eventually('ntfy', async () => (await fetch(`http://127.0.0.1:${plainPort}/v1/health`)).ok)
  await expectPrivateCa(`--format ntfy --url https://localhost:${port}/fleet`, files.ca)
})
ntfy.run()

const test = suiteOf('delivery', { needs: ['etcd'] })

test('receivers that hang or throttle delay no other, and are reported to it', async () => {
  await using server = await startProduct(['server'])
  await using hanging = await startReceiver()
  await using throttling = await startReceiver()
  await using working = await startReceiver()
  hanging.respond = () => undefined
  throttling.respond = (response) => response.writeHead(429, { 'retry-after': '600' }).end()
  for (const [name, each] of Object.entries({ hanging, throttling, working }))
    await each.addTo(server, name, '--after', '1s')
  for (const name of ['hanging', 'throttling'])
    await eventually(`the failure of ${name}`, () => working.about(`notificationreceiver/${name}`).length > 0)
  assert.is(throttling.requests.length, 1)
  await run(
    server,
    'apply -f -',
    listOf(Array.from({ length: 120 }, (_, n) => ingress(`i${n}`, `s${n}`, { ingressClassName: 'x' }))),
  )
  const ingressesAt = ({ messages }: typeof working) => messages().filter(({ object }) => object.startsWith('ingress/'))
  await eventually('every problem', () => ingressesAt(working).length === 120)
  await eventually('a full queue', async () =>
    /^hanging .* DeliveryFailed +100 /m.test(await run(server, 'notify list')),
  )
  hanging.respond = (response) => response.end()
  await eventually('the backlog', () => ingressesAt(hanging).length === 120)
  await eventually('the recovery', () => working.about('notificationreceiver/hanging').join() === 'problem,resolved')
  assert.not.match(JSON.stringify(working.messages()) + server.process.lines.join(), TOKEN)
})

test('the heartbeat needs the controllers, and only administrators configure receivers', async () => {
  await using server = await startProduct(['server'])
  await using receiver = await startReceiver()
  const ca = await createPrivateCa()
  await using heartbeat = await startReceiver('localhost', ca.server)
  heartbeat.respond = (response) => response.end('OK (not found)')
  const userWith = async (role: string) => {
    const kubeconfig = join(tempDir(), 'kubeconfig')
    writeFileSync(kubeconfig, await run(server, `user create ${role}-user --role ${role}`))
    return { kubeconfig }
  }
  const [admin, editor] = [await userWith('admin'), await userWith('edit')]
  await receiver.addTo(admin, 'hook', '--after', '1s', '--heartbeat-url', heartbeat.url, '--ca-bundle', ca.files.ca)
  await run(admin, 'notify test hook')
  for (const args of [
    ['add', 'hook', '--url', 'http://127.0.0.1:1'],
    ['test', 'hook'],
    ['remove', 'hook'],
  ])
    assert.match((await runCommand(['notify', ...args], editor)).stderr, /forbidden/i)
  await eventually('the missing leader', () => receiver.about('controlplane/leader').length > 0)
  assert.equal(heartbeat.requests, [])
  await using _controllers = await startFlotilla(['controllers', '--kubeconfig', server.kubeconfig], server.kubeconfig)
  await eventually('the unknown check', () => receiver.messages().some(({ reason }) => reason === 'HeartbeatFailed'))
  heartbeat.respond = (response) => response.end('OK')
  await eventually('the recovery', () => receiver.about('notificationreceiver/hook').includes('resolved'))
  assert.is(heartbeat.requests[0]?.method, 'GET')
})

test('the heartbeat stops while no receiver accepts problems', async () => {
  await using server = await startProduct(['server'])
  await using dead = await startReceiver()
  await using working = await startReceiver()
  await using heartbeat = await startReceiver()
  dead.respond = (response) => response.writeHead(404).end()
  const discord = ['--format', 'slack', '--url', new URL('/api/webhooks/1/token/slack', dead.url).href]
  const status = async () => (await runCommand(['status'], server)).stdout
  await eventually('the missing leader', async () => (await status()).includes('controlplane/leader'))
  await dead.addTo(server, 'dead', ...discord, '--after', '1s', '--heartbeat-url', heartbeat.url)
  await eventually('the failure', async () => (await status()).includes('create a new webhook'))
  await using _controllers = await startFlotilla(['controllers', '--kubeconfig', server.kubeconfig], server.kubeconfig)
  await eventually('the queued resolution', async () => /DeliveryFailed +2 /.test(await run(server, 'notify list')))
  assert.equal([heartbeat.requests.length, dead.requests.length], [0, 1])
  assert.match(dead.requests[0]?.headers['user-agent'] ?? '', /^DiscordBot \(https:\S+, [\d.]+\)$/)
  await working.addTo(server, 'working', '--after', '1s')
  await eventually('the heartbeat', () => heartbeat.requests.length > 0)
})

test('finished, halted and rolled-back updates are sent', async () => {
  await using server = await startProduct(['server'])
  await using receiver = await startReceiver()
  await server.admin.create(UpdatePolicy, { metadata: { name: 'os' }, spec: {} })
  await receiver.addTo(server, 'hook', '--after', '1s')
  const reasons = () =>
    receiver.messages().flatMap(({ object, reason }) => (object === 'updatepolicy/os' ? reason : []))
  // The test reports the status in the controller's place.
  const report = async (status: object, expected: readonly string[]) => {
    await server.admin.patch(UpdatePolicy, 'os', { type: 'merge', subresource: 'status', body: { status } })
    await run(server, 'notify test hook')
    await eventually(expected.join(), () => reasons().join() === expected.join())
  }
  await report({ phase: 'RollingOut', version: '2' }, [])
  await report({ phase: 'Complete' }, ['UpdateComplete'])
  await report({ phase: 'Halted', version: '3', haltedReason: 'm1: it fell back' }, ['UpdateComplete', 'UpdateHalted'])
  await report({ phase: 'RolledBack' }, ['UpdateComplete', 'UpdateHalted', 'UpdateRolledBack'])
})

test('one of three servers sends, and its successor neither drops nor repeats a message', async () => {
  await using first = await startFirst()
  await using second = await joinServer(first.kubeconfig)
  await using third = await joinServer(first.kubeconfig)
  await using receiver = await startReceiver()
  await receiver.addTo(first, 'hook', '--after', '1s')
  await breakIngress(first, 'sent')
  await eventually('the first problem', () => receiver.about('ingress/default/sent').length > 0)
  receiver.respond = (response) => response.writeHead(500).end()
  await breakIngress(first)
  await eventually('a backlog', async () => /DeliveryFailed +1 /.test(await run(first, 'notify list')))
  const { spec } = await first.admin.get(Lease, 'flotilla-notifier', { namespace: 'kube-system' })
  const leads = ({ dataDir }: Product) => spec?.holderIdentity === memberNotes(dataDir).name
  const [leader, survivor] = [first, second, third].sort((a, b) => Number(leads(b)) - Number(leads(a))) as [
    Product,
    Product,
    Product,
  ]
  assert.ok(leads(leader))
  await leader.stop('SIGKILL')
  receiver.respond = (response) => response.end()
  await eventually('the deletion', () => run(survivor, 'delete ingress shop'))
  await eventually('the resolution', () => receiver.about(INGRESS).includes('resolved'))
  assert.equal(
    [receiver.about(INGRESS), receiver.about('ingress/default/sent')],
    [['problem', 'resolved'], ['problem']],
  )
})

test.run()
