// deadline: 90 s
/** `-o json` of every read command: all of standard output parses, and has the fleet's data. */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import packageFile from '../../../package.json' with { type: 'json' }
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { READ_COMMANDS } from '../../support/commands/classes.ts'
import { startFirst } from '../../support/etcd/managed-etcd.ts'
import type { Product } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('JSON output', { needs: ['etcd'] })
const BACKUP_KEY = randomBytes(32).toString('hex')
const CONTENT = "[Service]\nExecStart=/bin/sh -c 'echo hello; exec sleep 1000'\n"
const MANIFESTS = `
apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: web.service}
spec: {content: ${JSON.stringify(CONTENT)}}
---
apiVersion: flotilla.dev/v1
kind: UpdatePolicy
metadata: {name: all}
spec: {}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  tls: [{hosts: [shop.example], secretName: shop-tls}]
  defaultBackend: {service: {name: shop, port: {number: 80}}}
`
let fleet: ControlPlane
/** Has what the in-process fleet lacks: managed etcd, certificates in a data directory, and a backup key. */
let server: Product

/** A command, its arguments, and values that the output must have at these paths. */
type Case = readonly [command: string, args: string, expected: Readonly<Record<string, unknown>>]

const FLEET_CASES: readonly Case[] = [
  ['get', 'units', { 'items.0.metadata.name': 'web.service' }],
  ['history', 'web.service', { 'revisions.0.action': 'Created' }],
  ['status', '', { 'machines.total': 1 }],
  ['status', 'web', { 'unit.metadata.name': 'web.service' }],
  ['why', 'web', { 'object.name': 'web.service' }],
  ['journal', 'web --tail 1', { machine: 'm1' }],
  ['top', '', { '0.name': 'm1' }],
  ['volume list', '', { '0.volume': 'pvc/default/data' }],
  ['volume files', 'pvc/files', { '0.path': 'backup.key', '0.files': 1 }],
  ['version', '', { 'client.version': packageFile.version, 'server.version': packageFile.version }],
  ['version', '--client', { 'client.version': packageFile.version, server: null }],
  ['cat', 'web', { '0.name': 'web.service', '0.content': CONTENT, '0.dropIns': [] }],
  ['machine list', '', { 'items.0.metadata.name': 'm1' }],
  ['image list', '', { length: 0 }],
  ['token list', '', { '0.maxUses': 3, '0.used': 0, '0.admits': 'machines', '0.expired': false }],
  ['user list', '', { '0.name': 'anna', '0.role': 'view' }],
  ['notify list', '', { items: [] }],
  ['ca status', '', { inProgress: false }],
  ['secrets status', '', { unencrypted: 0 }],
  ['network status', '', { cidr: '10.244.0.0/16', 'backend.type': 'vxlan', 'machines.0.name': 'm1' }],
  ['update status', '', { '0.name': 'all' }],
  ['legacy-clients status', '', { allowed: true }],
  ['acme status', '', { enabled: true, 'certificates.0.hosts': ['shop.example'], 'certificates.0.expiresAt': null }],
  ['acme zone list', '', { '0.name': 'blog.example', '0.provider': 'delegated' }],
  ['ingress dns status', '', { length: 0 }],
  ['ingress trust', '', { forwardedHeaders: ['10.0.0.0/8'], proxyProtocol: [] }],
  ['simulate failure', 'm1', { 'results.0.machines': ['m1'] }],
  ['simulate update', '', { 'results.0.machines': ['m1'] }],
  ['cloud-config validate', '-', { valid: false, 'findings.0.line': 2 }],
]

const SERVER_CASES: readonly Case[] = [
  ['etcd members', '', { '0.role': 'leader' }],
  ['etcd status', '', { 'conditions.0.type': 'Available' }],
  ['backups key', '', { key: BACKUP_KEY, isBase64: false }],
  ['certs', '--data-dir DATA_DIR --config-dir DATA_DIR/none', { '0.subject': 'admin' }],
]

const wordsOf = (line: string): string[] => line.split(' ').filter((word) => word !== '')

async function succeed(line: string, stdin = ''): Promise<string> {
  const { code, stdout, stderr } = await runCommand(wordsOf(line), { kubeconfig: fleet.kubeconfig, stdin })
  assert.is(code, 0, stderr)
  return stdout
}

async function checkOutput([command, args, expected]: Case, kubeconfig: string): Promise<void> {
  const words = wordsOf(`${command} ${args} -o json`).map((word) => word.replace('DATA_DIR', server.dataDir))
  const { stdout, stderr } = await runCommand(words, { kubeconfig, stdin: '#cloud-config\nhostname: "a b"\n' })
  assert.is.not(stdout, '', stderr)
  const output = JSON.parse(stdout)
  const valueAt = (path: string): unknown => path.split('.').reduce((value, key) => value?.[key], output)
  assert.equal(Object.keys(expected).map(valueAt), Object.values(expected), stdout)
}

test.before(async () => {
  const keyFile = join(tempDir(), 'backup.key')
  writeFileSync(keyFile, BACKUP_KEY)
  fleet = await startControlPlane()
  server = await startFirst(['--backup-dir', tempDir(), '--backup-key-file', keyFile])
  await fleet.startMachine('m1')
  await succeed('apply -f -', MANIFESTS)
  await succeed(`volume import pvc/files --from ${dirname(keyFile)} --machine m1`)
  await until(() => succeed('get ingressclass flotilla'), { what: 'the IngressClass' })
  // These also use the verbs that the groups do not list first.
  await succeed('token add --uses 3')
  await succeed('user add anna --role view')
  await succeed('network set vxlan --cidr 10.244.0.0/16 --no-wait')
  await succeed('acme enable --directory https://127.0.0.1:1/directory')
  await succeed('acme zone create blog.example --namespaces blog --delegated')
  await succeed('ingress trust --forwarded-headers 10.0.0.0/8')
  await until(async () => (await succeed('logs web')).includes('hello'), { what: 'the log', timeoutMs: 20_000 })
})

test.after(async () => {
  await server?.stop()
  await fleet?.[Symbol.asyncDispose]()
})

test('every read command has a case', () => {
  // These need containers; see compose/commands.test.ts.
  const ofProjects = ['compose ps', 'compose logs']
  const covered = new Set(['watch', ...ofProjects, ...[...FLEET_CASES, ...SERVER_CASES].map(([command]) => command)])
  assert.equal([...covered].toSorted(), READ_COMMANDS.toSorted())
})

for (const each of FLEET_CASES) test(`${each[0]} ${each[1]}`, () => checkOutput(each, fleet.kubeconfig))
for (const each of SERVER_CASES) test(`${each[0]} ${each[1]}`, () => checkOutput(each, server.kubeconfig))

test('watch prints each object as a document', async () => {
  const watching = startCommand(wordsOf('watch pvc data -o json'), fleet)
  const [first] = await watching.waitForOutput(/^\{.*?^\}$/ms).finally(watching.interrupt)
  assert.is(JSON.parse(first).metadata.name, 'data')
})

test('version shows the release of the server to a user who is limited to a namespace', async () => {
  const kubeconfig = join(tempDir(), 'ci.kubeconfig')
  writeFileSync(kubeconfig, await succeed('user create ci --role view -n default'))
  await checkOutput(['version', '', { 'server.version': packageFile.version }], kubeconfig)
})

test('an empty list is an empty array', async () => {
  for (const command of ['token list', 'user list', 'acme zone list'])
    await checkOutput([command, '', { length: 0 }], server.kubeconfig)
})

test('ca status reports a rotation in progress', async () => {
  await succeed('ca rotate')
  const expected = { inProgress: true, stage: 'signing', 'servers.0.upToDate': true, 'machines.0.name': 'm1' }
  await checkOutput(['ca status', '', expected], fleet.kubeconfig)
})

test('version prints the client without a fleet, and fails if the configured server is down', async () => {
  const client = `Client:          ${packageFile.version}\n`
  const alone = await runCommand(['version', '--data-dir', tempDir()], {})
  assert.equal([alone.code, alone.stdout], [0, client])
  assert.match(await succeed('version'), /^Client: .+\nServer: +\d\S+ \(https:.+\)\nKubernetes API: +v1\.\d+/)
  await using stopped = await startFirst()
  await stopped.stop()
  const down = await runCommand(['version'], stopped)
  assert.equal([down.code, down.stdout], [1, client])
  assert.match(down.stderr, '127.0.0.1')
})

test.run()
