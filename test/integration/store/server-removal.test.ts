// extended, deadline: 280 s
/** `machine remove` for servers with a managed etcd. The Machines have no agents. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ClusterRole, ClusterRoleBinding, Machine } from '../../../crds/index.ts'
import type { MemberReport } from '../../../lib/domain/server-api/control-plane.ts'
import { createUser } from '../../support/auth/team.ts'
import { type CommandResult, runCommand } from '../../support/clients/cli.ts'
import { recentKubectl } from '../../support/clients/kubectl.ts'
import { memberNotes } from '../../support/etcd/managed-etcd.ts'
import { machine } from '../../support/objects/objects.ts'
import type { RunningProcess } from '../../support/processes/process.ts'
import { flotilla, type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'

const test = suiteOf('removing servers', { needs: ['etcd', 'kubectl 1.34'] })
const step = scenario(test)
const RBAC = 'rbac.authorization.k8s.io'
const EXIT_REMOVED = 78
const servers: Product[] = []
const controllers: RunningProcess[] = []

const server = (index: number): Product => servers[index] as Product
const address = (index: number): string => `127.0.0.${index + 11}`
const run = (command: string, { kubeconfig }: { kubeconfig: string }): Promise<CommandResult> =>
  runCommand(command.split(' '), { kubeconfig })

async function createMachine(index: number): Promise<void> {
  const { admin } = server(index)
  const name = `m${index}`
  await admin.create(Machine, { metadata: { name } })
  const status = {
    conditions: machine(name).status?.conditions,
    addresses: [{ type: 'InternalIP', address: address(index) }],
  }
  await admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status } })
}

async function addServer(): Promise<void> {
  const index = servers.length
  const bootstrap = index === 0 ? ['--cluster-init'] : ['--join', server(0).kubeconfig]
  const listen = ['--etcd-listen-client', `${address(index)}:0`, '--etcd-listen-peer', `${address(index)}:0`]
  servers.push(await startProduct(['server', '--store', 'etcd', ...bootstrap, ...listen], { timeoutMs: 90_000 }))
  await createMachine(index)
}

async function startControllers({ dataDir }: Product): Promise<RunningProcess> {
  const kubeconfig = join(dataDir, 'controllers.kubeconfig')
  const flags = ['--kubeconfig', kubeconfig, '--data-dir', dataDir, '--lease-duration', '30s']
  const started = await startFlotilla(['controllers', ...flags], kubeconfig)
  controllers.push(started)
  return started
}

async function listMembers(through: Product): Promise<MemberReport[]> {
  return JSON.parse((await run('cluster members -o json', through)).stdout)
}

async function countMembers(through: Product): Promise<number> {
  return (await listMembers(through)).length
}

test.after(async () => {
  for (const running of [...controllers, ...servers]) await running[Symbol.asyncDispose]()
})

step('the only server keeps running without its Machine', async () => {
  await addServer()
  const { code, stderr } = await run('machine remove m0 --force', server(0))
  assert.is(code, 0, stderr)
  assert.match(stderr, 'only server keeps running')
  await createMachine(0)
})

step('neither kubectl nor the CLI removes a server that the quorum needs', async () => {
  for (let added = 0; added < 2; added++) await addServer()
  const { admin, kubeconfig, dataDir } = server(0)
  const members = await listMembers(server(0))
  const etcdMember = members.find(({ name }) => name === memberNotes(dataDir).name)?.id
  const patch = JSON.stringify({ spec: { unschedulable: true, drain: { id: 'test', remove: true, etcdMember } } })
  await server(2).process.crash()
  await until(async () => (await listMembers(server(0))).some(({ answers }) => !answers), { what: 'a dead member' })
  const results = [
    await recentKubectl().run(['patch', 'machine', 'm0', '--type=merge', '-p', patch], { kubeconfig }),
    await run('machine remove m0', server(0)),
    await run('machine remove m0 --force', server(0)),
  ]
  for (const { code, stderr } of results) {
    assert.is(code, 1, stderr)
    assert.match(stderr, 'a quorum of 2 must respond', stderr)
  }
  assert.not.ok((await admin.get(Machine, 'm0')).spec?.unschedulable)

  const { code, stderr } = await run('machine remove m2 --force', server(0))
  assert.is(code, 0, stderr)
  await servers.pop()?.[Symbol.asyncDispose]()
})

step('--keep-server removes only the Machine', async () => {
  for (let added = 0; added < 2; added++) await addServer()
  assert.is((await run('machine remove m1 --force --keep-server', server(0))).code, 0)
  assert.is(await countMembers(server(0)), 4)
  await createMachine(1)
})

step('a join fails while a member is dead, and --force removes that member without controllers', async () => {
  await server(3).process.crash()
  const joinLine = (await run('token create --server', server(0))).stdout.trim().split(' ').slice(1)
  const refused = await flotilla([...joinLine, '--config-dir', tempDir()], server(0))
  assert.is(refused.code, 1)
  assert.match(refused.stderr, 'flotilla machine remove m3')
  const admin = await createUser(server(0), 'carla', { role: 'admin' })
  const { stdout, stderr } = await run('machine remove m3 --force', admin)
  assert.match(stdout, `etcd member ${memberNotes(server(3).dataDir).name} removed`, stderr)
  assert.is(await countMembers(server(0)), 3)
})

step('a user who may only delete Machines removes no member, and is warned', async () => {
  await startControllers(server(0))
  const anna = { kubeconfig: join(tempDir(), 'kubeconfig') }
  writeFileSync(anna.kubeconfig, (await run('user create anna --role view', server(0))).stdout)
  const metadata = { name: 'remover' }
  const rules = [
    { apiGroups: ['*'], resources: ['*'], verbs: ['get', 'list', 'patch', 'delete'] },
    { nonResourceURLs: ['*'], verbs: ['get'] },
  ]
  await server(0).admin.create(ClusterRole, { metadata, rules })
  const subjects = [{ apiGroup: RBAC, kind: 'User', name: 'anna' }]
  await server(0).admin.create(ClusterRoleBinding, {
    metadata,
    subjects,
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', ...metadata },
  })
  const { code, stderr } = await run('machine remove m1', anna)
  assert.is(code, 0, stderr)
  assert.match(stderr, 'm1 stays an etcd member')
  assert.is(await countMembers(server(0)), 3)
  await createMachine(1)
})

step(
  'the role admin removes the server that created the cluster, leads the controllers and serves the command',
  async () => {
    for (const index of [1, 2]) await startControllers(server(index))
    const admin = await createUser(server(0), 'ben', { role: 'admin' })
    const { code, stderr } = await run('machine remove m0 --timeout 2m', admin)
    assert.is(code, 0, stderr)
    for (const { exited } of [server(0).process, ...controllers.slice(0, 1)])
      assert.is((await within(60_000, exited, 'the exit of the removed server')).code, EXIT_REMOVED)
    assert.is(await countMembers(server(1)), 2)
  },
)

step('of two simultaneous removals of the last two servers, one is refused before its drain', async () => {
  const results = await Promise.all([1, 2].map((index) => run(`machine remove m${index} --timeout 2m`, server(index))))
  assert.equal(results.map(({ code }) => code).toSorted(), [0, 1], JSON.stringify(results))
  const survivor = results[0]?.code === 0 ? 2 : 1
  await until(async () => (await countMembers(server(survivor))) === 1, { what: 'one member' })
  assert.equal((await server(survivor).admin.get(Machine, `m${survivor}`)).spec?.taints ?? [], [])
})

test.run()
