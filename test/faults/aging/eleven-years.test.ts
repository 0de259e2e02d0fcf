// deadline: 600 s
/**
 * Three servers and a machine pass through eleven years, and no server is restarted. libfaketime steps the wall clock of
 * the servers, the controllers, the agent and the CLI.
 *
 * etcd keeps the real time, so it would accept expired certificates. The test therefore checks what etcd would: the
 * certificates that it serves and is shown, and the CA file as it was when each member started. No pod runs; a client
 * with the CA from `kube-root-ca.crt` stands in for one.
 */
import { execFileSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { copyFileSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { ConfigMap, Lease, Machine, Unit } from '../../../crds/index.ts'
import { ServerStatusJson } from '../../../crds/keys/json/server.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { isActive } from '../../../lib/domain/workloads/unit-state.ts'
import { fetchServedCertificate } from '../../support/auth/served-certificate.ts'
import { joinArguments, memberNotes, startFirst } from '../../support/etcd/managed-etcd.ts'
import { type Receiver, startReceiver } from '../../support/network/receiver.ts'
import { fakeClock } from '../../support/processes/fake-clock.ts'
import { type RunningProcess, runProcess } from '../../support/processes/process.ts'
import { BUNDLE, type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('eleven years', { needs: ['root', 'etcd', 'libfaketime'] })
const step = scenario(test)

const DAY_MS = 86_400_000
const LEASE = ['--lease-duration', '20s']

let clock: ReturnType<typeof fakeClock>
let today = 0
let directory: string
let first: Product
const servers: Product[] = []
let controllers: RunningProcess
let agent: RunningProcess | undefined
let receiver: Receiver
/** Uses a token and the real time, so it works throughout. */
let observer: ApiClient
/** By data directory. */
const etcdCas = new Map<string, X509Certificate>()

const file = (name: string) => join(directory, name)
const eventually = <T>(what: string, check: () => T | Promise<T>) =>
  until(check, { what: `day ${today}: ${what}`, timeoutMs: 90_000 })
const readCertificate = (path: string) => new X509Certificate(readFileSync(path))
const daysLeft = ({ validTo }: Pick<X509Certificate, 'validTo'>) => (Date.parse(validTo) - Date.now()) / DAY_MS - today
const fetchCertificate = (url = '') => fetchServedCertificate(Number(new URL(url).port))
const sentProblems = () => receiver.messages().filter(({ type, repeat }) => type === 'problem' && repeat !== 'reminder')
const waitForMessage = (pattern: RegExp) =>
  eventually(`the message ${pattern}`, () => sentProblems().some(({ text }) => pattern.test(text)))

function tryCommand(kubeconfig: string, command: string) {
  const env = { ...clock.env, KUBECONFIG: kubeconfig, HOME: directory }
  return runProcess([process.execPath, BUNDLE, ...command.split(' ')], { env, timeoutMs: 60_000 })
}

async function run(kubeconfig: string, command: string): Promise<string> {
  const { code, stdout, stderr } = await tryCommand(kubeconfig, command)
  assert.is(code, 0, `day ${today}: ${command}: ${stdout}${stderr}`)
  return stdout
}

async function writeLegacyCertificate(days: number): Promise<void> {
  const { certificate, key } = await (await openPki(tempDir())).issueClient({ commonName: 'etcd', days })
  writeFileSync(file('legacy.crt'), certificate)
  writeFileSync(file('legacy.key'), key)
}

async function startAgent(): Promise<void> {
  const files = ['--kubeconfig', file('m1/kubeconfig'), '--data-dir', file('agent'), '--manifests', tempDir()]
  const flags = ['--driver', 'process', '--listen', '127.0.0.1:0', '--etcd-v2-listen', '', ...LEASE]
  agent = await startFlotilla(['agent', ...files, ...flags], file('m1/kubeconfig'), clock.env)
}

async function checkServer({ dataDir, endpoints }: Product): Promise<void> {
  const { clientUrl, peerUrl } = memberNotes(dataDir)
  const clients = ['etcd-client', 'api-server', 'controllers', 'admin'].map((name) => join(dataDir, `pki/${name}.crt`))
  await eventually('renewals', () => clients.every((path) => daysLeft(readCertificate(path)) > 120))
  for (const url of [endpoints.api, clientUrl, peerUrl])
    await eventually(`a renewal at ${url}`, async () => daysLeft(await fetchCertificate(url)) > 120)
  const caFile = join(dataDir, 'pki/ca.crt')
  const hasEtcdReadCa = statSync(join(dataDir, 'etcd.pid')).mtimeMs > statSync(caFile).mtimeMs
  if (hasEtcdReadCa) etcdCas.set(dataDir, readCertificate(caFile))
  const etcdCa = etcdCas.get(dataDir)
  assert.ok(etcdCa && daysLeft(etcdCa) > 0, `day ${today}: the CA that etcd trusts has expired`)
}

/** The controllers schedule a new unit, the machine runs it, and every server reaches the machine. */
async function checkMachine(): Promise<void> {
  const name = `day-${today}.service`
  await observer.create(Unit, { metadata: { name }, spec: { content: '[Service]\nExecStart=/bin/sleep 600\n' } })
  await eventually('the unit to run', async () => isActive(await observer.get(Unit, name)))
  await observer.delete(Unit, name)
  for (const { kubeconfig } of servers) await eventually('exec', () => run(kubeconfig, 'exec m1 -- echo ok'))
}

async function checkPodCa(): Promise<void> {
  const { data } = await observer.get(ConfigMap, 'kube-root-ca.crt', { namespace: 'default' })
  const kubeconfig = readFileSync(file('observer'), 'utf8')
  writeFileSync(file('pod'), kubeconfig.replace(/(?<=certificate-authority-data: ).*/, btoa(data?.['ca.crt'] ?? '')))
  await run(file('pod'), 'get namespace default')
}

/** Otherwise the next step of the clock would make the certificates in a server's status expire. */
async function areRenewalsPublished(): Promise<boolean> {
  const { items } = await observer.list(Lease, { namespace: 'kube-system' })
  const statuses = items.flatMap(({ metadata }) => ServerStatusJson.read({ metadata }) ?? [])
  const own = statuses.flatMap(({ certificates }) => certificates).filter(({ isProvided }) => !isProvided)
  return own.length === servers.length && own.every((certificate) => daysLeft(certificate) > 120)
}

async function advance(...days: number[]): Promise<void> {
  for (const day of days) {
    today = day
    clock.set(`+${day}d`)
    await Promise.all(servers.map(checkServer))
    if (agent) await checkMachine()
    await checkPodCa()
    await run(file('admin'), 'get machines')
    await eventually('the published renewals', areRenewalsPublished)
  }
}

test.before(async () => {
  clock = fakeClock('+0')
  directory = tempDir()
  receiver = await startReceiver()
  await writeLegacyCertificate(315)
  first = await startFirst(LEASE, clock)
  servers.push(first)
  const legacyTls = ['--legacy-tls-cert', file('legacy.crt'), '--legacy-tls-key', file('legacy.key')]
  for (const flags of [legacyTls, []])
    servers.push(await startProduct([...joinArguments(first.kubeconfig), ...LEASE, ...flags], clock))
  const kubeconfig = join(first.dataDir, 'controllers.kubeconfig')
  controllers = await startFlotilla(['controllers', '--kubeconfig', kubeconfig, ...LEASE], kubeconfig, clock.env)
  copyFileSync(first.kubeconfig, file('admin'))
  writeFileSync(file('observer'), await run(first.kubeconfig, 'user create observer --role cluster-admin'))
  observer = connect({ kubeconfigPath: file('observer') })
  const url = (await run(first.kubeconfig, 'token create --url')).trim()
  await run(first.kubeconfig, `join ${url} --name m1 --config-dir ${file('m1')} --no-start`)
  await startAgent()
  await advance(0)
  await receiver.addTo(first, 'owner', '--after', '10s')
})

test.after(async () => {
  await Promise.all([observer?.close(), agent?.stop(), controllers?.stop()])
  await Promise.all(servers.map((server) => server.stop()))
  await receiver.close()
})

step("the owner's certificate is announced two weeks ahead, and its replacement is served", async () => {
  await advance(300)
  await waitForMessage(/--legacy-tls-cert of server \S+ expires in 1[45]d/)
  await writeLegacyCertificate(5_000)
  await eventually('the reload', async () => daysLeft(await fetchCertificate(servers[1]?.endpoints.etcdV2)) > 4_000)
})

step("a machine's failing renewal is announced two months ahead, and succeeds after the repair", async () => {
  const certificate = file('m1/pki/machine.crt')
  await eventually('the first renewal', () => daysLeft(readCertificate(certificate)) > 360)
  // A mount point cannot be replaced, even by root.
  execFileSync('mount', ['--bind', certificate, certificate])
  try {
    await advance(600)
    await waitForMessage(/its certificate expires at .* fails to renew it/)
  } finally {
    execFileSync('umount', [certificate])
  }
  await eventually('the renewal', () => daysLeft(readCertificate(certificate)) > 360)
})

step('a machine that was off for 20 months returns by itself', async () => {
  await agent?.stop()
  agent = undefined
  await advance(900, 1_200)
  await eventually('the machine to be missed', async () => !isMachineReady(await observer.get(Machine, 'm1')))
  assert.ok(daysLeft(readCertificate(file('m1/pki/machine.crt'))) < 0)
  await startAgent()
  await checkMachine()
})

step('everything works into the tenth year, and no problem is sent', async () => {
  await eventually('a healthy fleet', () => run(first.kubeconfig, 'status'))
  const earlier = sentProblems().length
  await advance(1_500, 1_800, 2_100, 2_400, 2_700, 3_000, 3_300, 3_600)
  assert.equal(sentProblems().slice(earlier), [])
})

step("a user's kubeconfig with the first CA certificate is announced while it still works", async () => {
  await advance(3_635)
  await waitForMessage(/kubeconfig of user observer expires at/)
  copyFileSync(file('observer'), file('updated'))
  await tryCommand(file('updated'), 'status')
})

step('in the eleventh year, only a copy whose user ignored the advice fails', async () => {
  await advance(3_660, 3_900, 4_020)
  await run(file('updated'), 'get machines')
  assert.match((await tryCommand(file('observer'), 'get machines')).stderr, 'the CA certificate in this kubeconfig')
  await run(file('admin'), 'user remove observer')
  writeFileSync(file('renewed'), await run(file('admin'), 'user create observer --role cluster-admin'))
  await eventually('a healthy fleet', () => run(file('renewed'), 'status'))
})

test.run()
