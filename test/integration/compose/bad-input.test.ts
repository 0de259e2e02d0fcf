// deadline: 60 s
/** A Compose project that cannot be applied causes a clear error, and no write. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { writeProject } from '../../support/compose/compose.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { config, core, workload } from '../cli/atomic-manifests.ts'
import { createProject, createTenantProject, type DeployedProject } from './deployed-project.ts'

const test = suiteOf('bad input to apply -f compose.yaml', { needs: ['compose'] })
let fleet: ControlPlane

test.before(async () => {
  // Without controllers, every change is a command's.
  fleet = await startControlPlane({ controllers: false })
})
test.after(() => fleet[Symbol.asyncDispose]())

async function snapshot(): Promise<string[]> {
  const kinds = 'namespaces,deployments,statefulsets,jobs,services,networkpolicies,secrets,pvc'
  const { items } = JSON.parse((await runCommand(['get', kinds, '-A', '-o', 'json'], fleet)).stdout)
  return items.map(({ kind, metadata }: Json) => `${kind} ${metadata.name} ${metadata.resourceVersion}`)
}

async function assertRefused(project: DeployedProject, messages: readonly (string | RegExp)[], flags = '') {
  const before = await snapshot()
  const { stderr } = await project.apply(1, flags)
  for (const message of messages) assert.match(stderr, message, stderr)
  assert.equal(await snapshot(), before)
  return stderr
}

async function create(...objects: readonly object[]): Promise<void> {
  const stdin = objects.map((object) => JSON.stringify(object)).join('\n')
  const { code, stderr } = await runCommand(['apply', '-f', '-'], { ...fleet, stdin })
  assert.is(code, 0, stderr)
}

async function withMachine(status: object, work: () => Promise<void>): Promise<void> {
  await fleet.admin.create(Machine, { metadata: { name: 'm1' } })
  await fleet.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body: { status } })
  await work().finally(() => fleet.admin.delete(Machine, 'm1'))
}

test('a missing Compose, variable or file is named', async () => {
  const project = await createTenantProject(fleet, 'missing')
  // biome-ignore lint/suspicious/noTemplateCurlyInString: Compose's syntax
  project.write({ web: { environment: { A: '${NOT_SET:?}' } } })
  await assertRefused(project, ['NOT_SET'])
  project.write({ web: { env_file: 'absent.env' } })
  await assertRefused(project, ['absent.env'])
  project.write({ web: {} })
  await assertRefused(project, ['prod.env'], `--env-file ${join(project.directory, 'prod.env')}`)
  const { PATH } = process.env
  process.env.PATH = tempDir()
  await assertRefused(project, [/install/i]).finally(() => Object.assign(process.env, { PATH }))
})

test('all problems are named at once, before a build', async () => {
  await create(core('Service', 'blog', { spec: { type: 'LoadBalancer', ports: [{ port: 8080 }] } }))
  const project = createProject(fleet, 'many', { 'pg/PG_VERSION': '16', 'pg/postmaster.pid': '1' })
  const services = {
    web: { build: '.', ports: ['8080:80'], volumes: ['shared:/shared'] },
    db: { volumes: ['./pg:/var/lib/postgresql/data'] },
    a_b: {},
    'a-b': {},
  }
  project.write(services, { volumes: { shared: { external: true } } })
  const messages = [
    /the port 8080\/TCP is in use by service\/default\/blog.*\n +\(service web\)/,
    'the volume shared is external',
    'flotilla volume import pvc/dir-pg',
    /a_b.*a-b|a-b.*a_b/,
    'nothing was changed',
  ]
  assert.not.match(await assertRefused(project, messages), /build/)
})

test("the server's objection comes before the namespace is created", async () => {
  const policy = { apiVersion: 'admissionregistration.k8s.io/v1', metadata: { name: 'no-forbidden' } }
  const rule = { apiGroups: ['apps'], apiVersions: ['v1'], operations: ['CREATE'], resources: ['deployments'] }
  const validations = [{ expression: "object.metadata.name != 'forbidden'", message: 'that name is reserved' }]
  await create(
    {
      ...policy,
      kind: 'ValidatingAdmissionPolicy',
      spec: { matchConstraints: { resourceRules: [rule] }, validations },
    },
    {
      ...policy,
      kind: 'ValidatingAdmissionPolicyBinding',
      spec: { policyName: 'no-forbidden', validationActions: ['Deny'] },
    },
  )
  const project = createProject(fleet, 'objected')
  project.write({ web: {}, forbidden: {} })
  await assertRefused(project, ['that name is reserved', 'service forbidden'], '--atomic')
})

test('a port of a program or of the Ingress proxy is taken', async () => {
  const project = createProject(fleet, 'ports')
  project.write({ web: { ports: ['443:443', '2222:22', '5432:5432', '53:53'] } })
  const lastTransitionTime = new Date().toISOString()
  const status = {
    conditions: [{ type: 'IngressReady', status: 'True', reason: 'Ready', message: '', lastTransitionTime }],
    listens: [
      { port: 2222, protocol: 'TCP', address: '0.0.0.0', unit: 'ssh.service' },
      { port: 5432, protocol: 'TCP', address: '127.0.0.1' },
      { port: 53, protocol: 'TCP', address: '10.96.0.53' },
    ],
  }
  await withMachine(status, async () => {
    const messages = ['443/TCP is in use by the Ingress proxy', 'in use by ssh.service on m1']
    assert.not.match(await assertRefused(project, messages), /5432|53\/TCP/)
  })
})

test('a namespace that belongs to something else is refused, and a prepared one is used', async () => {
  const deployment = workload('Deployment', 'blog')
  await create(core('Namespace', 'taken'), { ...deployment, metadata: { name: 'blog', namespace: 'taken' } })
  const project = createProject(fleet, 'taken')
  project.write({ db: { volumes: ['data:/data'] } }, { volumes: { data: {} } })
  await assertRefused(project, ['belongs to something else: it has deployment/blog'])
  await assertRefused(project, ['belongs to the fleet'], '-n kube-system')

  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '50Gi' } } }
  await create(core('Namespace', 'my-app'), core('PersistentVolumeClaim', 'data', { spec }, 'my-app'))
  await project.apply(0, '-n my_app')
  const claim = JSON.parse((await runCommand(['get', 'pvc/data', '-n', 'my-app', '-o', 'json'], fleet)).stdout)
  assert.is(claim.spec.resources.requests.storage, '50Gi')
  await assertRefused(project, ['belongs to the Compose project my_app'], '-n my-app')
})

test('another project with the same directory name is refused, but not a copy', async () => {
  const [first, second] = [createProject(fleet, 'docker'), createProject(fleet, 'docker')]
  first.write({ app: {} })
  await first.apply(0)
  second.write({ app: {} })
  const before = await snapshot()
  await second.apply(0)
  assert.equal(await snapshot(), before)

  second.write({ app: { command: 'other' } })
  await assertRefused(second, [`belongs to the project in ${first.directory}`, '-n docker'])
  assert.match((await second.delete(1, '--volumes')).stderr, 'nothing was deleted')
  await second.apply(0, '-n docker')
  first.write({ wiki: {} })
  await assertRefused(first, ['which has none of these services'], '-n docker')
})

test('a project is not applied while one of its volumes receives data', async () => {
  const transfer = core('VolumeTransfer', 'restore', { spec: { claimName: 'data', backupName: 'nightly' } }, 'busy')
  const project = await createTenantProject(fleet, 'busy')
  await create({ ...transfer, apiVersion: 'flotilla.dev/v1' })
  project.write({ db: { volumes: ['data:/data'] } }, { volumes: { data: {} } })
  await assertRefused(project, ['pvc/data is receiving data from volumetransfer/restore'])
})

test('a directory is a project only if it has no manifests, and neither standard input nor a mixture is', async () => {
  const compose = 'services:\n  web:\n    image: busybox:1\n'
  const manifest = JSON.stringify(config('beside-compose', {}))
  const apply = (...args: string[]) => runCommand(['apply', ...args], { ...fleet, stdin: compose })
  const alone = writeProject('alone', { 'docker-compose.yml': compose, 'package.json': '{}' })
  assert.match((await apply('-f', alone, '--dry-run')).stdout, 'deployment.apps/web created (server dry run)')
  assert.match((await apply('-f', '-')).stderr, 'cannot be read from standard input')

  const mixed = writeProject('mixed', { 'compose.yaml': compose, 'map.json': manifest })
  const both = await apply('-f', join(mixed, 'compose.yaml'), '-f', join(mixed, 'map.json'))
  assert.equal([both.code, both.stdout], [1, ''])
  assert.match((await apply('-f', join(mixed, 'map.json'), '--profile', 'x')).stderr, '--profile only works with')
  const { stdout, stderr } = await apply('-f', mixed)
  assert.is(stdout, 'configmap/beside-compose created\n')
  assert.match(stderr, 'compose.yaml: this is a Compose file')
})

test.run()
