// deadline: 180 s
/**
 * The ACME controller, with its own role, against Pebble. One HAProxy stands in for the machines and answers from the
 * account's thumbprint; test/faults/ingress covers the agents' proxies.
 */

import { X509Certificate } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ACCOUNT, loadAccount } from '../../../controllers/acme/account.ts'
import { ACME_ATTEMPTS, ACME_EMAIL, INGRESS_CONTROLLER, RENEW_AT } from '../../../crds/keys/ingress.ts'
import { CustomResourceDefinition, Namespace, Secret } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { readAttempts } from '../../../lib/domain/acme/attempts.ts'
import { challengeThumbprint } from '../../../lib/domain/ingress/acme.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { type RunningProcess, startProcess } from '../../support/processes/process.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { runController } from './controller.ts'
import { createCertificate, type Pebble, startPebble } from './pebble.ts'
import { type Relay, startRelay } from './relay.ts'

const test = suiteOf('automatic certificates', { needs: ['pebble', 'haproxy'] })
const SLOW = { timeoutMs: 40_000 }
const LIFETIME_SECONDS = 12
const namespace = 'default'
let fleet: TestServer
let pebble: Pebble
let relay: Relay
let proxy: RunningProcess
let httpPort = 0
let stopController: () => Promise<void>

async function startController(firstBackoffMs = 500): Promise<void> {
  stopController = await runController(fleet, { httpPort, firstBackoffMs })
}

async function changeLeader(firstBackoffMs?: number): Promise<void> {
  await stopController()
  await startController(firstBackoffMs)
}

const flotilla = (...args: string[]) => runCommand(args, { kubeconfig: fleet.kubeconfig })
const enableArgs = (directory: string) => ['acme', 'enable', '--directory', directory, '--email', 'ops@shop.example']

async function enable(directory = relay.directory): Promise<void> {
  const { code, stderr } = await flotilla(...enableArgs(directory), '--ca-bundle', pebble.caFile)
  assert.is(code, 0, stderr)
}

async function createIngress(name: string, metadata: object = {}, hosts = [`${name}.example`]): Promise<void> {
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name, port: { number: 80 } } } }]
  const rules = hosts.filter((host) => host !== 'unrouted.example').map((host) => ({ host, http: { paths } }))
  const spec = { ingressClassName: CLASS_NAME, tls: [{ hosts, secretName: name }], rules }
  const created = await fleet.admin.create(Ingress, { metadata: { name, namespace, ...metadata }, spec })
  const body = { status: { loadBalancer: { ingress: [{ ip: '127.0.0.1' }] } } }
  const call = { namespace: created.metadata.namespace ?? '', type: 'merge', subresource: 'status', body } as const
  await fleet.admin.patch(Ingress, name, call)
}

async function certificateOf(name: string): Promise<X509Certificate> {
  const { data } = await fleet.admin.get(Secret, name, { namespace })
  return new X509Certificate(Buffer.from(data?.['tls.crt'] ?? '', 'base64'))
}

const issued = (name: string) =>
  until(() => certificateOf(name), { what: `a certificate for ${name}`, ...SLOW }).catch(async (error: Error) => {
    const details = [JSON.stringify(await attemptOf(name)), ...proxy.lines, ...pebble.lines.slice(-10)]
    throw new Error([error.message, ...details].join('\n'))
  })
const attemptOf = async (name: string) =>
  readAttempts((await fleet.admin.get(Ingress, name, { namespace })).metadata).get(name)
const failed = (name: string, count = 1) =>
  until(
    async () => {
      const attempt = await attemptOf(name)
      return attempt?.error !== undefined && attempt.count >= count && attempt
    },
    { what: `failure ${count} of ${name}`, ...SLOW },
  )

/** Shows that the controller has processed everything before it. */
async function issueAnother(name: string): Promise<void> {
  await createIngress(name)
  await issued(name)
}

test.before(async () => {
  fleet = await startTestServer()
  const { thumbprint } = await loadAccount(fleet.admin, '', new AbortController().signal)
  // Bound at once, before another process can take the port.
  ;[httpPort = 0] = await freePorts(1)
  const config = join(tempDir(), 'haproxy.cfg')
  const response = `http-request return status 200 content-type text/plain lf-string "%[path,field(-1,/)].${thumbprint}"`
  writeFileSync(config, `global\nmaxconn 50\nfrontend all\nmode http\nbind 127.0.0.1:${httpPort}\n${response}\n`)
  proxy = await startProcess([commandPath('haproxy') ?? '', '-db', '-f', config])
  pebble = await startPebble({ httpPort, lifetimeSeconds: LIFETIME_SECONDS })
  assert.not.match(proxy.lines.join(), 'cannot bind')
  relay = await startRelay(pebble)
  await fleet.admin.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
  await startController()
  await enable()
  await issueAnother('first')
  assert.is(challengeThumbprint(await fleet.admin.get(IngressClass, CLASS_NAME)), thumbprint)
})

test.before.each(async () => {
  await stopController()
  delete relay.renewal.window
  for (const { metadata } of (await fleet.admin.list(Ingress)).items)
    await fleet.admin.delete(Ingress, metadata.name, { namespace: metadata.namespace ?? '' })
  await enable()
  await startController()
})

test.after(async () => {
  await stopController()
  relay[Symbol.dispose]()
  await Promise.all([fleet[Symbol.asyncDispose](), pebble[Symbol.asyncDispose](), proxy.stop()])
})

test('a certificate covers the routed hosts except wildcards, and is renewed at half of a short life', async () => {
  await createIngress('shop', {}, ['shop.example', 'www.shop.example', '*.other.example', 'unrouted.example'])
  const first = await issued('shop')
  assert.equal(first.subjectAltName?.split(', ').toSorted(), ['DNS:shop.example', 'DNS:www.shop.example'])
  assert.match((await flotilla('why', 'ingress/shop')).stdout, 'no rule matches the TLS host unrouted.example')
  assert.match((await flotilla('acme', 'status')).stdout, /default\/shop \(shop.example, www.shop.example\)/)
  await until(async () => (await certificateOf('shop')).serialNumber !== first.serialNumber, {
    what: 'renewal',
    ...SLOW,
  })
  assert.ok(
    (relay.ordersOf('shop.example').at(-1)?.atMs ?? 0) >= (Date.parse(first.validFrom) + Date.parse(first.validTo)) / 2,
  )
  await until(async () => (await attemptOf('shop')) === undefined, { what: 'the attempt to be removed' })
})

test("the fleet's own CA still signs certificates once the ACME library is loaded", async () => {
  const { certificate, ca } = await createCertificate(['after.example'])
  assert.ok(new X509Certificate(certificate).verify(new X509Certificate(ca).publicKey))
})

test('a failed validation backs off across a leader change, and removing the annotation retries', async () => {
  await changeLeader(600_000)
  await pebble.resolve('lost.example', '127.0.0.2')
  await createIngress('lost')
  const attempt = await failed('lost')
  assert.match(attempt.error ?? '', /could not validate lost\.example.*refused/)
  assert.match((await flotilla('why', 'ingress/lost')).stdout, /attempt 1 failed.*could not validate/)
  await pebble.resolve('lost.example', '127.0.0.1')
  await changeLeader()
  await issueAnother('unaffected')
  assert.equal(await attemptOf('lost'), attempt)
  const body = { metadata: { annotations: { [ACME_ATTEMPTS]: null } } }
  await fleet.admin.patch(Ingress, 'lost', { namespace, type: 'merge', body })
  await issued('lost')
})

test('Retry-After on an order survives a leader change and delays no other certificate', async () => {
  relay.faults.push({ match: 'limited.example', status: 429, retryAfter: '3600' })
  await createIngress('limited')
  const attempt = await failed('limited')
  assert.match(attempt.error ?? '', 'HTTP 429: injected fault')
  await until(() => Date.now() > Date.parse(attempt.retryAt), { what: 'the backoff to end' })
  await changeLeader()
  await issueAnother('unlimited')
  assert.is(relay.ordersOf('limited.example').length, 1)
})

test('a long Retry-After on a 503 delays all requests until it ends', async () => {
  relay.faults.push({ match: 'busy.example', status: 503, retryAfter: '3600' })
  await createIngress('busy')
  await failed('busy')
  const before = relay.paths.length
  await changeLeader()
  await createIngress('queued')
  assert.match((await failed('queued')).error ?? '', 'delay of all requests')
  assert.is(relay.paths.length, before)
  const body = { metadata: { annotations: { 'flotilla.dev/acme-delayed-until': new Date().toISOString() } } }
  await fleet.admin.patch(Secret, ACCOUNT.name, { namespace: ACCOUNT.namespace, type: 'merge', body })
  await issueAnother('later')
})

test('an attempt survives a fault at each step and a short Retry-After, and orders once', async () => {
  await changeLeader(600_000)
  relay.faults.push(
    { match: '/dir', status: 502 },
    { match: '/nonce-plz', status: 503 },
    { match: 'flaky.example', status: 429, retryAfter: '1' },
    { match: '/authZ' },
    { match: '/chalZ', status: 504, isExecuted: true },
    { match: '/my-order', status: 500 },
    { match: '/finalize-order', isExecuted: true },
    { match: '/certZ', status: 502 },
  )
  await issueAnother('flaky')
  assert.equal(relay.faults, [])
  const [refused, accepted] = relay.ordersOf('flaky.example')
  assert.ok((accepted?.atMs ?? 0) - (refused?.atMs ?? 0) >= 990)
})

test('a new leader downloads the certificate that the CA has already issued', async () => {
  await changeLeader(600_000)
  relay.faults.push({ match: '/certZ', status: 429, retryAfter: '3600' })
  await createIngress('resumed')
  await failed('resumed')
  await stopController()
  const before = relay.paths.length
  const body = { metadata: { annotations: { [ACME_ATTEMPTS]: null } } }
  await fleet.admin.patch(Ingress, 'resumed', { namespace, type: 'merge', body })
  await startController()
  await issued('resumed')
  const paths = relay.paths.slice(before)
  assert.not.match(
    paths
      .slice(
        0,
        paths.findIndex((path) => path.startsWith('/certZ')),
      )
      .join(),
    /order-plz|finalize/,
  )
})

test('an order for many hosts requests one nonce, and its account another', async () => {
  const before = relay.paths.length
  await createIngress(
    'many',
    {},
    Array.from({ length: 10 }, (_, index) => `many-${index}.example`),
  )
  await issued('many')
  assert.is(relay.paths.slice(before).filter((path) => path === '/nonce-plz').length, 2)
})

test('the subproblems of a refused order are reported', async () => {
  await changeLeader(600_000)
  const subproblems = ['a', 'b'].map((name) => ({ identifier: { value: `${name}.example` }, detail: 'CAA forbids it' }))
  relay.faults.push({ match: 'refused.example', status: 403, problem: { detail: 'see the subproblems', subproblems } })
  await createIngress('refused')
  assert.match((await failed('refused')).error ?? '', '(a.example: CAA forbids it; b.example: CAA forbids it)')
})

test('a renewal window in the past renews at once, and names the replaced certificate unless the CA refuses it', async () => {
  await changeLeader(600_000)
  relay.renewal.window = () => ({ start: new Date(Date.now() + 3_600_000), end: new Date(Date.now() + 7_200_000) })
  await createIngress('revoked')
  const first = await issued('revoked')
  const renewAt = async () => (await fleet.admin.get(Secret, 'revoked', { namespace })).metadata.annotations?.[RENEW_AT]
  await until(async () => (await renewAt()) && (await attemptOf('revoked')) === undefined, { what: 'the renewal time' })
  const id = relay.paths.findLast((path) => path.startsWith('/renewal/'))?.slice('/renewal/'.length) ?? ''
  assert.is(
    BigInt(`0x${Buffer.from(id.split('.')[1] ?? '', 'base64url').toString('hex')}`),
    BigInt(`0x${first.serialNumber}`),
  )
  await stopController()
  relay.renewal.window = () => ({ start: new Date(0), end: new Date(1_000) })
  relay.faults.push({ match: 'revoked.example', status: 409, problem: { detail: 'already replaced' } })
  await startController(600_000)
  await until(async () => (await certificateOf('revoked')).serialNumber !== first.serialNumber, {
    what: 'renewal',
    ...SLOW,
  })
  assert.equal(
    relay.ordersOf('revoked.example').flatMap(({ replaces }) => replaces ?? []),
    [id],
  )
  const serial = (await certificateOf('revoked')).serialNumber
  // The CA also wants the new certificate replaced, which must wait for the backoff.
  await until(async () => (await renewAt()) === new Date(1_000).toISOString(), { what: 'the next window' })
  await issueAnother('bystander')
  assert.is((await certificateOf('revoked')).serialNumber, serial)
})

test('Secrets of users, objects of cert-manager and hosts of other namespaces are left alone', async () => {
  const own = await createCertificate(['own.example'])
  const stringData = { 'tls.crt': own.certificate, 'tls.key': own.key }
  await fleet.admin.create(Secret, { metadata: { name: 'own', namespace }, type: 'kubernetes.io/tls', stringData })
  await createIngress('own', {}, ['uncovered.example'])
  await createIngress('annotated', { annotations: { 'cert-manager.io/cluster-issuer': 'ca' } })
  await fleet.admin.create(Namespace, { metadata: { name: 'other' } })
  await createIngress('thief', { namespace: 'other' }, ['uncovered.example'])
  await createCertManagerCertificate('claimed')
  assert.match((await flotilla('why', 'ingress/annotated')).stdout, 'cert-manager is responsible for it')
  await createIngress('claimed')
  await issueAnother('replaced')
  const body = { stringData }
  await fleet.admin.patch(Secret, 'replaced', { namespace, type: 'merge', body })
  await issueAnother('last')
  for (const host of ['uncovered', 'annotated', 'claimed']) assert.equal(relay.ordersOf(`${host}.example`), [], host)
  for (const name of ['own', 'replaced']) assert.is((await certificateOf(name)).subjectAltName, 'DNS:own.example')
  await fleet.admin.delete(Secret, 'own', { namespace })
  assert.is((await issued('own')).subjectAltName, 'DNS:uncovered.example')
})

async function createCertManagerCertificate(secretName: string): Promise<void> {
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } }
  const spec = {
    group: 'cert-manager.io',
    scope: 'Namespaced',
    names: { kind: 'Certificate', plural: 'certificates' },
    versions: [{ name: 'v1', served: true, storage: true, schema }],
  }
  await fleet.admin.create(CustomResourceDefinition, {
    metadata: { name: 'certificates.cert-manager.io' },
    spec,
  } as never)
  const object = {
    apiVersion: 'cert-manager.io/v1',
    kind: 'Certificate',
    metadata: { name: 'a' },
    spec: { secretName },
  }
  const apply = () => runCommand(['apply', '-f', '-'], { kubeconfig: fleet.kubeconfig, stdin: JSON.stringify(object) })
  await until(async () => (await apply()).code === 0, { what: 'the Certificate' })
}

test('nothing is ordered while disabled, and an untrusted CA is reported', async () => {
  await stopController()
  assert.is((await flotilla('acme', 'disable')).code, 0)
  await createIngress('waiting')
  await startController()
  assert.match((await flotilla('why', 'ingress/waiting')).stdout, 'automatic certificates are disabled')
  assert.is((await flotilla(...enableArgs(relay.directory))).code, 0)
  assert.match((await failed('waiting')).error ?? '', /cannot reach the CA at .*certificate/)
  assert.equal(relay.ordersOf('waiting.example'), [])
  await enable()
  await issued('waiting')
})

test('an existing account keeps working without an email address', async () => {
  const body = { metadata: { annotations: { [ACME_EMAIL]: null } } }
  await fleet.admin.patch(IngressClass, CLASS_NAME, { type: 'merge', body })
  await changeLeader()
  await issueAnother('anonymous')
})

test('invalid settings are rejected, and only an administrator can change them', async () => {
  assert.match((await flotilla(...enableArgs('http://127.0.0.1/dir'))).stderr, 'is not an https:// URL')
  const notPem = await flotilla(...enableArgs(relay.directory), '--ca-bundle', join(import.meta.dirname, 'relay.ts'))
  assert.match(notPem.stderr, 'not a list of PEM certificates')
  for (const role of ['view', 'edit']) {
    const kubeconfig = join(tempDir(), 'kubeconfig')
    writeFileSync(kubeconfig, (await flotilla('user', 'create', role, '--role', role)).stdout)
    await until(async () => (await runCommand(['get', 'ingresses'], { kubeconfig })).code === 0, { what: 'the role' })
    assert.match((await runCommand(['acme', 'disable'], { kubeconfig })).stderr, 'forbidden')
    const key = await runCommand(['get', 'secret', ACCOUNT.name, '-n', ACCOUNT.namespace], { kubeconfig })
    if (role === 'view') assert.match(key.stderr, 'forbidden')
  }
})

test.run()
