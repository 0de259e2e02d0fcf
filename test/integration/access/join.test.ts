// deadline: 90 s
/** The printed join command adds a host to the fleet, and every invalid command fails with a reason. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { CertificateSigningRequest, Lease, Secret } from '../../../crds/index.ts'
import { MACHINE_SIGNER } from '../../../crds/keys/access.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { connect } from '../../../lib/client/client.ts'
import { generatePrivateKey } from '../../../lib/pki/certificates.ts'
import { requestCertificate } from '../../../node-agent/machine/certificate.ts'
import { fetchServedCertificate } from '../../support/auth/served-certificate.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type Finished, type RunningProcess, runProcess } from '../../support/processes/process.ts'
import { BUNDLE, flotilla, type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until, untilMatches } from '../../support/until.ts'

const BRIEF_SECONDS = 15
const LONG_AGO = '2026-01-01T00:00:00Z'
const test = suite('joining')
const plainHttp = createServer()
let server: Product

test.before(async () => {
  await once(plainHttp.listen(0, '127.0.0.1'), 'listening')
  server = await startProduct(['server', '--store', 'memory'])
})
test.after(async () => {
  plainHttp.close()
  await server.stop()
})

const admin = (...args: readonly string[]) => runCommand(args, server)

/** A join command that stays valid for the whole run and is shared by all hosts. */
let lasting: Promise<string[]> | undefined
const line = () => (lasting ??= newLine())

/** Returns the command printed by `flotilla token create`, split into arguments. */
async function newLine(...options: readonly string[]): Promise<string[]> {
  const { code, stdout, stderr } = await admin('token', 'create', ...options)
  assert.is(code, 0, stderr)
  assert.match(
    stdout,
    /^flotilla join https:\/\/\S+ --token [a-z0-9]{6}\.[a-z0-9]{16} --ca-hash sha256:[0-9a-f]{64}\n$/,
  )
  return stdout.trim().split(' ').slice(1)
}

const joinAs = (name: string, words: readonly string[], configDir = tempDir()): Promise<Finished> =>
  flotilla([...words, '--name', name, '--config-dir', configDir], server)

const startAgent = (configDir: string, dataDir: string): Promise<RunningProcess> => {
  const kubeconfig = join(configDir, 'kubeconfig')
  const place = ['--data-dir', dataDir, '--driver', 'process', '--listen', '127.0.0.1:0', '--etcd-v2-listen', '']
  return startFlotilla(['agent', '--kubeconfig', kubeconfig, ...place], kubeconfig)
}

const isReady = async (name: string) => {
  const { status } = await server.admin.get(Machine, name)
  return status?.conditions?.some(({ type, status: value }) => type === 'Ready' && value === 'True')
}

test('a host that joined is Ready under its name, serves logs, and can be removed', async () => {
  const [configDir, dataDir] = [tempDir(), tempDir()]
  const { code, stdout, stderr } = await joinAs('m1', await line(), configDir)
  assert.is(code, 0, stderr)
  assert.is(stdout, `joined as m1: ${join(configDir, 'kubeconfig')}\n`)
  assert.not.match(readFileSync(join(configDir, 'kubeconfig'), 'utf8'), /PRIVATE KEY|token/)
  await using agent = await startAgent(configDir, dataDir)
  await until(() => isReady('m1'), { what: 'm1 to be Ready' })
  const { status } = await server.admin.get(Machine, 'm1')
  assert.ok(status?.agent?.port)
  const removed = await admin('machine', 'remove', 'm1', '--force')
  assert.match(removed.stdout, /^machine\/m1 removed: /)
  await agent.waitForLine(/this machine was removed from the fleet, join it again: flotilla token create/)
  const key = () => readFileSync(join(configDir, 'pki/machine.key'), 'utf8')
  const before = key()
  assert.is((await joinAs('m1', await line(), configDir)).code, 0, 'it may come back')
  assert.is.not(key(), before, 'with a key that nobody has yet')
})

test('a machine reports that the server cannot reach its agent until it can', async () => {
  const agent = { address: '127.0.0.1', port: 1 }
  const ready = { type: 'Ready', status: 'True', reason: 'AgentReady', message: '', lastTransitionTime: LONG_AGO }
  await server.admin.create(Machine, { metadata: { name: 'far' }, spec: {} })
  const tell = (status: object) =>
    server.admin.patch(Machine, 'far', { type: 'merge', subresource: 'status', body: { status } })
  const said = async (status: string) => {
    const { conditions = [] } = (await server.admin.get(Machine, 'far')).status ?? {}
    return conditions.find((condition) => condition.type === 'Reachable' && condition.status === status)?.message
  }
  await tell({ agent, conditions: [ready] })
  const why = await until(() => said('False'), { what: 'Reachable to be False' })
  assert.match(
    why,
    /^the server cannot reach 127\.0\.0\.1:1 \(.*ECONNREFUSED.*\), and the agent has opened no tunnel to it, so logs and exec fail: .*open the port/,
  )
  const configDir = tempDir()
  assert.is((await joinAs('far', await line(), configDir)).code, 0)
  await using _agent = await startAgent(configDir, tempDir())
  // The condition is also True while the server uses a tunnel instead of the old address.
  await untilMatches(async () => (await said('True')) ?? '', /^the server reaches 127\.0\.0\.1:\d+$/, {})
})

test('a single URL is enough to join, and joining again changes nothing', async () => {
  const { stdout } = await admin('token', 'create', '--uses', '1', '--url')
  assert.match(stdout, /^https:\/\/127\.0\.0\.1:\d+\/#machine:[a-z0-9]{6}\.[a-z0-9]{16}:sha256:[0-9a-f]{64}\n$/)
  const configDir = tempDir()
  const certificate = () => readFileSync(join(configDir, 'pki/machine.crt'), 'utf8')
  assert.is((await joinAs('u1', ['join', stdout], configDir)).code, 0)
  const first = certificate()
  const again = await joinAs('u1', ['join', stdout], configDir)
  assert.is(again.stdout, `joined as u1: ${join(configDir, 'kubeconfig')}\n`)
  assert.is(certificate(), first)
})

test('an interrupted join resumes with the registered key', async () => {
  const configDir = tempDir()
  assert.is((await joinAs('c1', await line(), configDir)).code, 0)
  rmSync(join(configDir, 'pki/machine.crt'))
  rmSync(join(configDir, 'kubeconfig'))
  const { code, stderr } = await joinAs('c1', await line(), configDir)
  assert.is(code, 0, stderr)
})

test('clock skew is reported with both times', async () => {
  for (const hours of [-3, 3]) {
    const shift = `const now=Date.now;Date.now=()=>now()+${hours * 3_600_000}`
    const env = { NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(shift)}` }
    const argv = [process.execPath, BUNDLE, ...(await line()), '--name', 'clock', '--config-dir', tempDir()]
    const { code, stderr } = await runProcess(argv, { env, timeoutMs: 20_000 })
    assert.is(code, 1)
    assert.match(
      stderr,
      /this host's clock reads \S+Z but the server's reads \S+Z: correct the wrong one .*, then join again/,
    )
  }
})

test("a machine's certificate is renewed before it expires, and the agent uses the new one", async () => {
  const [configDir, dataDir] = [tempDir(), tempDir()]
  assert.is((await joinAs('m2', await line(), configDir)).code, 0)
  const file = join(configDir, 'pki/machine.crt')
  const pki = await openPki(server.dataDir)
  const brief = await pki.signClientKey(new X509Certificate(readFileSync(file)).publicKey, {
    commonName: 'machine:m2',
    organizations: ['flotilla:machines'],
    dnsNames: ['machine-m2'],
    days: BRIEF_SECONDS / 86_400,
  })
  writeFileSync(file, brief)
  await using _agent = await startAgent(configDir, dataDir)
  const endsMs = Date.parse(new X509Certificate(brief).validTo)
  const renewedMs = async () => {
    const { spec } = await server.admin.get(Lease, 'm2', { namespace: MACHINE_LEASES })
    return Date.parse(spec?.renewTime ?? '')
  }
  await until(async () => (await renewedMs()) > endsMs + 1_000, {
    what: 'signs of life after the first certificate',
    timeoutMs: (BRIEF_SECONDS + 30) * 1_000,
  })
  assert.ok(await isReady('m2'))
  const { status } = await server.admin.get(Machine, 'm2')
  const shown = await fetchServedCertificate(status?.agent?.port ?? 0)
  assert.ok(Date.parse(shown.validTo) > endsMs)
})

const REFUSED: readonly (readonly [why: string, words: () => Promise<string[]>, name: string, said: RegExp])[] = [
  [
    'a token that is used up',
    usedUp,
    'x2',
    /the token has already been used once, which is its limit; create another with/,
  ],
  ['a token that was deleted', deleted, 'x3', /the token \w{6} is not valid: .* create another with/],
  ['an expired token', expired, 'x4', /the token \w{6} expired at \S+; create another with/],
  [
    'a mistyped token',
    async () => (await line()).map((word) => word.replace(/\.(\w{15})\w$/, '.$1_')),
    'x5',
    /is not a valid token: copy the whole command/,
  ],
  [
    'the hash of another CA',
    async () => [...(await line()).slice(0, -1), `sha256:${'0'.repeat(64)}`],
    'x6',
    /the CA of \S+ does not match --ca-hash/,
  ],
  ['a name that is taken', line, 'x1', /a machine named x1 already exists; join with --name NAME, or remove it first/],
  ['an invalid name', line, 'Web_1', /"Web_1" is not a valid machine name: pass --name with only lowercase letters/],
  [
    'an address without a listener',
    async () => ['join', 'https://127.0.0.1:1', ...(await line()).slice(2)],
    'x7',
    /cannot reach a server at 127\.0\.0\.1:1: .*ECONNREFUSED/,
  ],
  [
    'a port without TLS',
    async () => ['join', `https://127.0.0.1:${(plainHttp.address() as AddressInfo).port}`, ...(await line()).slice(2)],
    'x8',
    /cannot reach a server at \S+: the service on this port is not a Flotilla server\. Check the port/,
  ],
  [
    'a line that a mail program changed',
    async () => (await line()).map((word) => word.replace('--token', '—token')),
    'x9',
    /unexpected argument "—token": .*flotilla token create --url/,
  ],
]

async function usedUp(): Promise<string[]> {
  const words = await newLine('--uses', '1')
  assert.is((await joinAs(`once-${words[3]?.slice(0, 6)}`, words)).code, 0)
  return words
}

async function deleted(): Promise<string[]> {
  const words = await newLine()
  assert.is((await admin('token', 'delete', words[3] ?? '')).code, 0)
  return words
}

async function expired(): Promise<string[]> {
  const words = await newLine('--ttl', '1s')
  await until(async () => (await admin('token', 'list')).stdout.includes('ended'), { what: 'the token to end' })
  return words
}

test('an invalid join command fails with advice', async () => {
  assert.is((await joinAs('x1', await line())).code, 0)
  for (const [why, words, name, said] of REFUSED) {
    const { code, stderr } = await joinAs(name, await words())
    assert.is(code, 1, why)
    assert.match(stderr, said, why)
    assert.is(stderr.trimEnd().split('\n').length, 1, `${why}: ${stderr}`)
  }
})

test('a server without a managed etcd explains how other servers can join', async () => {
  const { code, stderr } = await admin('token', 'create', '--server')
  assert.is(code, 1)
  assert.match(stderr, /runs no managed etcd.* flotilla restore FILE --store etcd --cluster-init/)
})

test('a kubeadm token admits a machine after approval', async () => {
  const stringData = {
    'token-id': 'kubead',
    'token-secret': '0123456789abcdef',
    'usage-bootstrap-authentication': 'true',
    'auth-extra-groups': 'system:bootstrappers:kubeadm:default-node-token',
  }
  const metadata = { name: 'bootstrap-token-kubead', namespace: 'kube-system' }
  await server.admin.create(Secret, { metadata, type: 'bootstrap.kubernetes.io/token', stringData })
  const words = (await line()).map((word) => word.replace(/^\w{6}\.\w{16}$/, 'kubead.0123456789abcdef'))
  await using joining = await startFlotilla(
    [...words, '--name', 'byhand', '--config-dir', tempDir()],
    server.kubeconfig,
  )
  const [, request = ''] = await joining.waitForLine(
    /waiting for an administrator to run: kubectl certificate approve (\S+)/,
  )
  const kubectl = ['kubectl', '--kubeconfig', server.kubeconfig, 'certificate', 'approve', request]
  const { code, stderr } = await runProcess(kubectl, { timeoutMs: 20_000 })
  assert.is(code, 0, stderr)
  await joining.waitForLine(/^joined as byhand: /)
})

test('a slow automatic approval does not call for an administrator', async () => {
  const words = await line()
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromFile(server.kubeconfig)
  kubeconfig.users = kubeconfig.users.map(({ name }) => ({ name, token: words[words.indexOf('--token') + 1] ?? '' }))
  const client = connect({ kubeconfig })
  let reads = 0
  // The first answer is that of a server that has not signed after several seconds.
  const get = (...args: Parameters<typeof client.get>) => (reads++ === 0 ? delay(3_500, {}) : client.get(...args))
  const awaited: string[] = []
  await requestCertificate({
    client: { create: client.create, get: get as typeof client.get },
    host: 'patient',
    signerName: MACHINE_SIGNER,
    subject: { commonName: machineUser('patient'), organizations: [MACHINES_GROUP] },
    key: await generatePrivateKey(),
    onWaiting: (request) => awaited.push(request),
    signal: AbortSignal.timeout(60_000),
  }).finally(() => client.close())
  assert.equal(awaited, [])
})

test('the server records the requester, regardless of what the request claims', async () => {
  const request = Buffer.from('-----BEGIN CERTIFICATE REQUEST-----\n-----END CERTIFICATE REQUEST-----\n').toString(
    'base64',
  )
  const spec = { request, signerName: 'example.com/other', usages: ['client auth'], username: 'machine:m9' }
  const made = await server.admin.create(CertificateSigningRequest, { metadata: { name: 'by-admin' }, spec })
  assert.is(made.spec.username, 'admin')
  assert.ok(made.spec.groups?.includes('system:masters'))
})

test.run()
