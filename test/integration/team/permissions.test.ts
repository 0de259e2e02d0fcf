// deadline: 60 s
/** The checks before `apply` and `delete` accept what the server accepts, and an implied permission stays narrow. */
import { randomUUID } from 'node:crypto'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DataCopy } from '../../../crds/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { connect } from '../../../lib/client/client.ts'
import { RBAC_GROUP } from '../../../lib/domain/rbac/policy.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, createUser, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { listOf, manifest, podSpec } from '../../support/objects/workload-objects.ts'

const test = suite('narrow permissions')
const RBAC = `${RBAC_GROUP}/v1`
let server: TestServer

test.before(async () => {
  server = await startTestServer()
})
test.after(() => server?.[Symbol.asyncDispose]())

const configMap = (name: string, value = 'old') => manifest('v1', 'ConfigMap', name, { data: { value } })
const rule = (verbs: string[], resources: string[], resourceNames?: string[]) => ({
  apiGroups: ['*'],
  verbs,
  resources,
  resourceNames,
})

async function run(
  { kubeconfig }: Pick<TestUser, 'kubeconfig'>,
  verb: string,
  objects: object[],
  expected = 0,
): Promise<string> {
  const { code, stdout, stderr } = await runCommand([verb, '-f', '-'], { kubeconfig, stdin: listOf(objects) })
  assert.is(code, expected, stderr)
  return stdout
}

async function createUserWith(name: string, rules: object[]): Promise<TestUser> {
  await run(server, 'apply', [manifest(RBAC, 'ClusterRole', name, { rules })])
  return createUser(server, name, { role: name })
}

test('rules for named objects suffice, and an unchanged object needs no write', async () => {
  await run(server, 'apply', [configMap('a'), configMap('b'), configMap('c')])
  const user = await createUserWith('named', [
    rule(['get'], ['configmaps']),
    rule(['patch', 'delete'], ['configmaps'], ['a', 'b']),
  ])
  assert.is(await run(user, 'apply', [configMap('a', 'new'), configMap('c', 'new')], 1), '')
  assert.match(await run(user, 'apply', [configMap('a', 'new'), configMap('c')]), 'configmap/a configured')
  await run(user, 'delete', [configMap('a'), configMap('b')])
})

// In these tests, a Namespace makes `apply` finish the objects before it.
test('an object may depend on an earlier one for its admission', async () => {
  const user = await createUserWith('creator', [rule(['get', 'create'], ['serviceaccounts', 'namespaces', 'pods'])])
  const pod = manifest('v1', 'Pod', 'job', { spec: { ...podSpec(), serviceAccountName: 'job' } })
  await run(user, 'apply', [manifest('v1', 'ServiceAccount', 'job', {}), manifest('v1', 'Namespace', 'one', {}), pod])
})

test('a binding may grant the permissions for later objects', async () => {
  const user = await createUserWith('binder', [
    rule(['get', 'create'], ['rolebindings', 'namespaces']),
    rule(['bind'], ['clusterroles'], ['edit']),
  ])
  const binding = manifest(RBAC, 'RoleBinding', 'binder', {
    roleRef: { apiGroup: RBAC_GROUP, kind: 'ClusterRole', name: 'edit' },
    subjects: [{ apiGroup: RBAC_GROUP, kind: 'User', name: user.name }],
  })
  assert.is(await run(user, 'apply', [configMap('granted'), binding], 1), '')
  await run(user, 'apply', [binding, manifest('v1', 'Namespace', 'two', {}), configMap('granted')])
})

test('the role edit can request a report on a copy, and change nothing else through its status', async () => {
  const namespace = 'default'
  const owner = { kind: 'PersistentVolumeClaim', namespace, name: 'data' } as const
  const spec = { owner, machineName: 'm1', volumeName: 'data' }
  await server.admin.create(DataCopy, { metadata: { name: 'data', namespace }, spec })
  const isAccepted = async ({ kubeconfig }: Pick<TestUser, 'kubeconfig'>, body: object): Promise<boolean> => {
    const client = connect({ kubeconfigPath: kubeconfig })
    try {
      await client.patch(DataCopy, 'data', { namespace, type: 'merge', subresource: 'status', body })
      return true
    } catch (error) {
      if (isApiError(error, 403)) return false
      throw error
    } finally {
      await client.close()
    }
  }
  const [answered, checkID] = [randomUUID(), randomUUID()]
  assert.ok(await isAccepted(server, { status: { role: 'Current', report: { state: 'Present', checkID: answered } } }))
  const editor = await createUser(server, 'editor', { role: 'edit', namespace })
  const viewer = await createUser(server, 'viewer', { role: 'view' })
  assert.not.ok(await isAccepted(viewer, { status: { checkID } }))
  const metadata = { labels: { changed: 'true' } }
  assert.ok(await isAccepted(editor, { metadata, spec: { discard: 'Force' }, status: { checkID } }))
  const stored = await server.admin.get(DataCopy, 'data', { namespace })
  assert.equal([stored.metadata.labels, stored.spec, stored.status?.checkID], [undefined, spec, checkID])

  const forgeries = [
    null,
    { report: { state: 'Missing' } },
    { role: 'Kept' },
    { checkID: null },
    { checkID: answered },
    { checkID: '2030-01-01T00:00:00Z old' },
  ]
  for (const status of forgeries) assert.not.ok(await isAccepted(editor, { status }), JSON.stringify(status))
})

test('a tenant whose namespace is still empty gets a status report', async () => {
  const { code, stderr } = await runCommand(['status'], await createTenant(server, 'empty'))
  assert.is(code, 0, stderr)
})

test.run()
