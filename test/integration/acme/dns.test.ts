// deadline: 180 s
/** DNS-01 and external account binding, against Pebble and Knot. No Ingress has an address, and nothing serves HTTP. */
import { X509Certificate } from 'node:crypto'
import * as assert from 'uvu/assert'
import { ACME_ORDER_TYPE, INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { Namespace, Secret } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { readAttempts } from '../../../lib/domain/acme/attempts.ts'
import { parseTsigKey } from '../../../lib/domain/acme/credentials.ts'
import { openRfc2136 } from '../../../lib/domain/dns/rfc2136.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { rateLimited, startCloudflare, TOKEN } from './cloudflare.ts'
import { runController } from './controller.ts'
import { type Knot, startKnot, startResolver, TSIG_SECRET } from './knot.ts'
import { type Pebble, startPebble } from './pebble.ts'
import { type Relay, startRelay } from './relay.ts'

const test = suiteOf('DNS-01', { needs: ['pebble', 'knot'] })
const SLOW = { timeoutMs: 20_000 }
const EAB_KEY = Buffer.from('the key of the external account binding').toString('base64url')
const TSIG_FILE = `\uFEFFkey "flotilla" {\r\n\talgorithm hmac-sha256;\r\n\tsecret "${TSIG_SECRET}";\r\n};\r\n`
const ZONES = {
  'shop.test': [
    '_acme-challenge TXT "of another client"',
    '*.apps CNAME balancer.elsewhere.test.',
    '_acme-challenge.lost CNAME lost.elsewhere.test.',
  ],
  'legacy.test': ['_acme-challenge CNAME legacy.shop.test.', '_acme-challenge.team CNAME legacy-team.shop.test.'],
  '_acme-challenge.child.test': [],
  'slow.test': [],
  'cloud.test': [],
}
const output: string[] = []
let fleet: TestServer
let pebble: Pebble
let relay: Relay
let knot: Knot
let secondary: Knot
let resolver: Awaited<ReturnType<typeof startResolver>>
let cloudflare: Awaited<ReturnType<typeof startCloudflare>>
let httpPort = 0
let stopController: () => Promise<void>

async function startController(): Promise<void> {
  stopController = await runController(fleet, { httpPort, firstBackoffMs: 600_000 }, output)
}

async function flotilla(line: string, stdin = '') {
  const run = await runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig, stdin })
  output.push(run.stdout, run.stderr)
  return run
}

async function succeed(line: string, stdin?: string) {
  const run = await flotilla(line, stdin)
  assert.is(run.code, 0, run.stderr)
  return run
}

const enable = (flags = '') =>
  succeed(`acme enable --directory ${relay.directory} --ca-bundle ${pebble.caFile}${flags}`, `${EAB_KEY}\n`)
const enableWithBinding = () => enable(' --eab-key-id kid-1 --eab-key-file -')
const setZone = (name: string, key = TSIG_FILE, nameservers = knot.address) =>
  succeed(
    `acme zone set ${name} --namespaces default --rfc2136 ${knot.address} --nameservers ${nameservers} --key-file -`,
    key,
  )

async function createIngress(name: string, hosts: string[], { namespace = 'default', routed = hosts } = {}) {
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: 80 } } } }]
  const rules = routed.map((host) => ({ host, http: { paths } }))
  const spec = { ingressClassName: CLASS_NAME, tls: [{ hosts, secretName: name }], rules }
  await fleet.admin.create(Ingress, { metadata: { name, namespace }, spec })
}

const wait = <T>(what: string, condition: () => Promise<T> | T) =>
  until(condition, { what, ...SLOW }).catch((error: Error) => {
    throw new Error([error.message, ...output.slice(-8), ...pebble.lines.slice(-5)].join('\n'))
  })

async function issuedNames(name: string, namespace = 'default') {
  const { data } = await wait(`the Secret ${name}`, () => fleet.admin.get(Secret, name, { namespace }))
  const { subjectAltName = '' } = new X509Certificate(Buffer.from(data?.['tls.crt'] ?? '', 'base64'))
  return subjectAltName.replaceAll('DNS:', '').split(', ').toSorted()
}

const failed = (name: string, pattern: RegExp, namespace = 'default') =>
  wait(`${name} to fail with ${pattern}`, async () =>
    pattern.test(readAttempts((await fleet.admin.get(Ingress, name, { namespace })).metadata).get(name)?.error ?? ''),
  )
const cleanedUp = () =>
  wait('the cleanup', async () => {
    const { items } = await fleet.admin.list(Secret, { fieldSelector: `type=${ACME_ORDER_TYPE}` })
    return items.length === 0
  })

test.before(async () => {
  ;[httpPort = 0] = await freePorts(1)
  ;[fleet, knot] = await Promise.all([startTestServer(), startKnot(ZONES, { updateTypes: ['TXT'] })])
  secondary = await startKnot({ 'slow.test': [] }, { primary: knot.address })
  resolver = await startResolver(knot)
  pebble = await startPebble({ httpPort, lifetimeSeconds: 86_400, dnsServer: resolver.address, eabKey: EAB_KEY })
  ;[relay, cloudflare] = await Promise.all([startRelay(pebble), startCloudflare('cloud.test', knot)])
  await fleet.admin.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
  await enableWithBinding()
  await setZone('shop.test')
  await startController()
})

test.after.each(async () => {
  for (const { metadata } of (await fleet.admin.list(Ingress)).items)
    await fleet.admin.delete(Ingress, metadata.name, { namespace: metadata.namespace ?? '' })
  await cleanedUp()
  const visible = JSON.stringify([output, await fleet.admin.get(IngressClass, CLASS_NAME)])
  for (const secret of [TSIG_SECRET, TOKEN, EAB_KEY]) assert.not.ok(visible.includes(secret), 'a credential is visible')
})

test.after(async () => {
  await stopController()
  relay[Symbol.dispose]()
  cloudflare.stop()
  resolver.stop()
  await Promise.all([fleet[Symbol.asyncDispose](), pebble[Symbol.asyncDispose](), knot.stop(), secondary.stop()])
})

test('a CA that requires external account binding says so, and accepts the key', async () => {
  await stopController()
  await enable()
  await fleet.admin.delete(Secret, 'flotilla-acme-account', { namespace: 'kube-system' }).catch(() => {})
  await startController()
  await createIngress('bound', ['bound.shop.test'])
  await failed('bound', /--eab-key-id/)
  await enableWithBinding()
  assert.equal(await issuedNames('bound'), ['bound.shop.test'])
})

test('a wildcard and its apex share a record name, whose other records are kept', async () => {
  const hosts = ['*.shop.test', 'shop.test', 'www.shop.test']
  await createIngress('shop', hosts, { routed: ['shop.test', 'www.shop.test', 'api.shop.test'] })
  assert.equal(await issuedNames('shop'), ['*.shop.test', 'shop.test'])
  await cleanedUp()
  assert.equal(await knot.txt('_acme-challenge.shop.test'), ['of another client'])
  assert.match(
    (await succeed('acme status')).stdout,
    /DNS zone: +shop.test \(rfc2136 .*\(\*.shop.test, shop.test\)\n +valid/s,
  )
  assert.is(relay.ordersOf('*.shop.test').length, 1)
})

test('challenges can be delegated with CNAME or NS records, and a wildcard CNAME is not a delegation', async () => {
  await succeed(`acme zone set legacy.test --namespaces default --delegated --nameservers ${knot.address}`)
  await setZone('_acme-challenge.child.test')
  await setZone('apps.shop.test')
  const hosts = ['*.apps.shop.test', '*.child.test', '*.legacy.test', 'legacy.test']
  await createIngress('delegated', hosts)
  await createIngress('undelegated', ['a.b.legacy.test'])
  await createIngress('lost', ['lost.shop.test'])
  assert.equal(await issuedNames('delegated'), hosts)
  await failed('undelegated', /no CNAME record for _acme-challenge.a.b.legacy.test/)
  await failed('lost', /delegated to lost.elsewhere.test; add its zone/)
  await wait('the removal', async () => (await knot.txt('legacy.shop.test')).length === 0)
})

test('only the listed namespaces order in a zone, also through a CNAME', async () => {
  await fleet.admin.create(Namespace, { metadata: { name: 'team' } })
  await succeed(`acme zone set legacy.test --namespaces team --delegated --nameservers ${knot.address}`)
  await createIngress('direct', ['*.team.shop.test'], { namespace: 'team' })
  // No other test may validate this name: if the CA reuses an authorization, no record is written to shop.test.
  await createIngress('indirect', ['team.legacy.test'], { namespace: 'team' })
  for (const name of ['direct', 'indirect']) await failed(name, /team may not order .* zone shop.test/, 'team')
  assert.equal(relay.ordersOf('*.team.shop.test'), [])
  assert.match((await flotilla('why ingress/team/direct')).stdout, 'flotilla acme zone set shop.test')
  assert.match((await setZone('shop.test')).stderr, 'cannot order or renew Secret team/direct')
  await succeed('acme zone set shop.test --namespaces default,team')
  assert.equal(await issuedNames('direct', 'team'), ['*.team.shop.test'])
  assert.equal(await issuedNames('indirect', 'team'), ['team.legacy.test'])
})

test('validation waits for a secondary, and a restart resumes the order or removes its records', async () => {
  await setZone('slow.test', TSIG_FILE, `${knot.address},${secondary.address}`)
  const before = relay.paths.length
  for (const name of ['kept', 'deleted']) await createIngress(name, [`${name}.slow.test`])
  for (const name of ['kept', 'deleted'])
    await wait('the record', async () => (await knot.txt(`_acme-challenge.${name}.slow.test`)).length === 1)
  await stopController()
  await fleet.admin.delete(Ingress, 'deleted', { namespace: 'default' })
  await startController()
  await wait('the removal', async () => (await knot.txt('_acme-challenge.deleted.slow.test')).length === 0)
  await createIngress('meanwhile', ['meanwhile.shop.test'])
  await issuedNames('meanwhile')
  assert.is(new Set(relay.paths.slice(before).filter((path) => path.startsWith('/chalZ'))).size, 1)
  await secondary.control('zone-refresh', 'slow.test')
  assert.equal(await issuedNames('kept'), ['kept.slow.test'])
  assert.is(relay.ordersOf('kept.slow.test').length, 1)
})

test('a wrong TSIG key is reported, and the right one resumes the order at once', async () => {
  await setZone('key.shop.test', 'hmac-sha256:flotilla:d3Jvbmc=')
  await createIngress('key', ['key.shop.test'])
  await failed('key', /refused to update _acme-challenge.key.shop.test: BADSIG/)
  await setZone('key.shop.test', `hmac-sha256:unknown:${TSIG_SECRET}`)
  await failed('key', /BADKEY/)
  await setZone('key.shop.test')
  await issuedNames('key')
  assert.is(relay.ordersOf('key.shop.test').length, 1)
})

test('the default name servers of an RFC 2136 zone are its primary and its NS records', async () => {
  const zone = { name: 'sub.shop.test', namespaces: [], provider: 'rfc2136' as const, server: knot.address }
  const provider = await openRfc2136(zone, parseTsigKey(TSIG_FILE), new AbortController().signal)
  assert.equal(provider.nameservers, [knot.address, 'ns.shop.test'])
})

test('Cloudflare publishes the records, and a failed removal does not delay the certificate', async () => {
  const set = `acme zone set eu.cloud.test --namespaces * --cloudflare --cloudflare-api ${cloudflare.url} --key-file -`
  await succeed(set, 'revoked')
  await createIngress('cloud', ['*.eu.cloud.test', 'eu.cloud.test'])
  await failed('cloud', /Cloudflare .* HTTP 403: Invalid access token/)
  cloudflare.state.fault = (method) => (method === 'DELETE' ? rateLimited(300) : undefined)
  await succeed(set, `${TOKEN}\r\n`)
  assert.equal(await issuedNames('cloud'), ['*.eu.cloud.test', 'eu.cloud.test'])
  assert.equal([cloudflare.records.size, cloudflare.state.created], [2, 2])
  await wait('the warning', () => output.join().includes('ChallengeCleanupFailed'))
  await stopController()
  cloudflare.state.fault = undefined
  await startController()
  await cleanedUp()
  assert.is(cloudflare.records.size, 0)
})

test('invalid zones are rejected before anything is stored, and removing a zone removes its key', async () => {
  const server = `--rfc2136 ${knot.address}`
  const rejected = {
    [`set *.bad.test --namespaces a ${server} --key-file -`]: 'is not a DNS zone',
    [`set bad.test ${server} --key-file -`]: 'with --namespaces',
    [`set bad.test --namespaces A_ ${server} --key-file -`]: 'not the name of a namespace',
    [`set bad.test --namespaces a ${server}`]: 'with --key-file',
    [`set bad.test --namespaces a ${server} --key-file -`]: 'expected an HMAC-SHA key',
    [`set bad.test --namespaces a ${server} --key-file ${TOKEN}`]: 'cannot read the key file',
    'set bad.test --namespaces a --rfc2136 127.0.0.1:70000 --key-file -': 'is not a DNS server',
    'set bad.test --namespaces a --cloudflare-api http://api.test --key-file -': 'must be an https:// URL',
    'set bad.test --namespaces a': 'specify --rfc2136, --cloudflare or --delegated',
    'remove bad.test': 'is not configured',
  }
  for (const [line, message] of Object.entries(rejected)) {
    const { code, stderr } = await flotilla(`acme zone ${line}`, TSIG_SECRET)
    assert.is(code, 1, line)
    assert.match(stderr, message)
  }
  const stored = async () =>
    (await fleet.admin.get(Secret, 'flotilla-acme-credentials', { namespace: 'kube-system' })).data ?? {}
  assert.not.ok('bad.test' in (await stored()))
  await setZone('Gone.test.')
  assert.ok('gone.test' in (await stored()))
  await succeed('acme zone remove gone.test')
  assert.not.ok('gone.test' in (await stored()))
})

test.run()
