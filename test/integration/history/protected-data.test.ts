/** What undo brings back or keeps so that data stays usable: a namespace's Secrets and rules, and a volume's annotations. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { sweepHistory } from '../../../api-server/registry/history/retention.ts'
import { CONTROLLERS_USER } from '../../../crds/access/identity.ts'
import { editableContent } from '../../../lib/domain/history/content.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, NAMESPACES, RBAC } from '../../support/api/raw-api.ts'
import { createUser, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'
import { base64, historyClient } from './client.ts'

const test = suite('undo and data')
let api: TestServer
const admin = historyClient(() => api)
const headers = { 'impersonate-user': 'flotilla:controllers', 'impersonate-group': 'system:masters' }
const controllers = historyClient(() => api, { headers })
const as = (user: string) => ({ headers: { 'impersonate-user': user } })
const flotilla = (...args: string[]) => runCommand(args, { kubeconfig: api.kubeconfigPath })

test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

async function deleteNamespace(path: string): Promise<void> {
  await admin.remove(path)
  await until(async () => (await api.request('GET', path)).code === 404, { what: 'the namespace is gone' })
}

const secret = (name: string, key: string) => ({ metadata: { name }, stringData: { key } })

test('undo of a namespace brings back the Secrets that were deleted with it', async () => {
  const namespace = await admin.create(NAMESPACES, { metadata: { name: 'keys' } })
  const secrets = `${namespace}/secrets`
  await admin.patch(await admin.create(secrets, secret('chart', 'first')), { stringData: { key: 'second' } })
  await controllers.create(secrets, secret('operator', 'generated'))
  await admin.remove(await admin.create(secrets, secret('leaked', 'known')))
  await admin.create(secrets, { ...secret('release', 'record'), type: 'helm.sh/release.v1' })
  const readKeys = async () => (await admin.get(secrets)).items.map(({ data }: Json) => data.key)
  for (const _round of [1, 2]) {
    await deleteNamespace(namespace)
    await sweepHistory(api.registry, Date.now())
    assert.match((await flotilla('undo', 'namespace/keys', '--dry-run')).stdout, 'would be restored: chart, operator.')
    assert.match((await flotilla('undo', 'namespace/keys')).stdout, 'Secrets are restored: chart, operator.')
    assert.equal(await readKeys(), [base64('second'), base64('generated')])
  }
})

test("only a reader of all Secrets finds those of a deleted namespace, and not the name's next tenant", async () => {
  const namespace = await admin.create(NAMESPACES, { metadata: { name: 'reused' } })
  const [old, regenerated] = [`${namespace}/secrets/old`, `${namespace}/secrets/regenerated`]
  for (const name of ['old', 'regenerated']) await admin.create(`${namespace}/secrets`, secret(name, 'earlier'))
  await deleteNamespace(namespace)
  const subjects = [{ kind: 'User', name: 'next' }]
  const rules = [
    { apiGroups: [''], resources: ['namespaces', 'secrets'], verbs: ['create'] },
    { apiGroups: [''], resources: ['namespaces'], verbs: ['get', 'update'] },
  ]
  await admin.create(`${RBAC}/clusterroles`, { metadata: { name: 'creator' }, rules })
  const bind = (collection: string, name: string) =>
    admin.create(collection, { metadata: { name }, subjects, roleRef: { kind: 'ClusterRole', name } })
  await bind(`${RBAC}/clusterrolebindings`, 'creator')
  const next = historyClient(() => api, as('next'))
  assert.match((await next.undo(namespace)).notes.join(), 'Its Secrets are not restored')
  await bind(`${RBAC}/namespaces/reused/rolebindings`, 'admin')
  assert.equal((await next.get(`${namespace}/secrets`)).items, [])
  await next.create(`${namespace}/secrets`, secret('regenerated', 'later'))
  assert.equal(await next.rows(regenerated), ['1 Created next'])
  assert.is((await api.request('GET', `${old}/revisions`, as('next'))).code, 404)
  for (const path of [old, regenerated]) await api.request('POST', `${path}/undo`, { ...as('next'), body: { to: 1 } })
  const readKeys = async () => (await next.get(`${namespace}/secrets`)).items.map(({ data }: Json) => data.key)
  assert.equal(await readKeys(), [base64('later')])

  assert.match((await flotilla('undo', 'namespace/reused')).stderr, /undo secret\/NAME -n reused +# old, regenerated/)
  const refusal = await api.request('POST', `${namespace}/undo`, as('next'))
  assert.is(refusal.code, 404)
  assert.not.match(JSON.stringify(refusal), 'regenerated')
  assert.is((await api.request('POST', `${regenerated}/undo`)).code, 404)
  await admin.undo(regenerated, { to: 1 })
  await admin.undo(old)
  assert.equal(await readKeys(), [base64('earlier'), base64('earlier')])
})

const POLICIES = '/apis/networking.k8s.io/v1/namespaces'
const POD_RULES = [{ apiGroups: [''], resources: ['pods'], verbs: ['list'] }]
const usersOf = (...names: string[]) => names.map((name) => ({ kind: 'User', name }))
const listNames = async (collection: string) =>
  (await admin.get(collection)).items.map(({ metadata }: Json) => metadata.name)
const addUser = (name: string, namespace: string) =>
  createUser({ kubeconfig: api.kubeconfigPath }, name, { role: 'edit', namespace })
const mayList = async (user: TestUser, namespace: string) =>
  (await runCommand(['get', 'pods', '-n', namespace], user)).code === 0

test("undo of a tenant's namespace restores its limits and access, except that of removed users", async () => {
  const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' }
  const namespace = await admin.create(NAMESPACES, { metadata: { name: 'team', labels } })
  const [roles, bindings] = [`${RBAC}/namespaces/team/roles`, `${RBAC}/namespaces/team/rolebindings`]
  const metadata = { name: 'own' }
  const account = `${namespace}/serviceaccounts/default`
  await until(async () => (await api.request('GET', account)).code === 200, { what: 'the default account' })
  await admin.patch(account, { automountServiceAccountToken: false })
  const paths = [
    account,
    await admin.create(`${namespace}/serviceaccounts`, { metadata }),
    await admin.create(`${namespace}/resourcequotas`, { metadata, spec: { hard: { pods: '2' } } }),
    await admin.create(`${namespace}/limitranges`, {
      metadata,
      spec: { limits: [{ type: 'Pod', max: { cpu: '1' } }] },
    }),
    await admin.create(`${POLICIES}/team/networkpolicies`, { metadata, spec: { podSelector: {} } }),
    await admin.create(roles, { metadata, rules: POD_RULES }),
  ]
  const subjects = usersOf('ann', 'bob', 'external')
  const shared = await admin.create(bindings, { metadata, subjects, roleRef: { kind: 'Role', name: 'own' } })
  const ann = await addUser('ann', 'team')
  await addUser('bob', 'team')
  const readAll = () => Promise.all([namespace, ...paths].map(async (path) => editableContent(await admin.get(path))))
  const before = await readAll()

  await deleteNamespace(namespace)
  assert.is((await flotilla('user', 'remove', 'bob')).code, 0)
  const namesake = await addUser('bob', 'default')
  await sweepHistory(api.registry, Date.now())
  const { stdout } = await flotilla('undo', 'namespace/team')
  assert.match(stdout, 'flotilla:user:bob is not restored: all of its users were removed (bob)')
  assert.equal(await readAll(), before)
  assert.equal(
    (await admin.get(shared)).subjects.map(({ name }: Json) => name),
    ['ann', 'external'],
  )
  assert.equal([await mayList(ann, 'team'), await mayList(namesake, 'team')], [true, false])
  assert.match((await flotilla('undo', 'rolebinding/flotilla:user:bob', '-n', 'team')).stderr, 'were removed')
})

test("undo of a namespace grants no access beyond the caller's, and none without the earlier limits", async () => {
  const rules = [
    { apiGroups: ['', 'rbac.authorization.k8s.io'], resources: ['namespaces', 'rolebindings'], verbs: ['*'] },
  ]
  const metadata = { name: 'porter' }
  await admin.create(`${RBAC}/clusterroles`, { metadata, rules })
  const grant = (name: string, user: string) => ({
    metadata: { name },
    subjects: usersOf(user),
    roleRef: { kind: 'ClusterRole', name },
  })
  await admin.create(`${RBAC}/clusterrolebindings`, grant('porter', 'porter'))
  const porter = historyClient(() => api, as('porter'))
  const namespace = await admin.create(NAMESPACES, { metadata: { name: 'guarded' } })
  const bindings = `${RBAC}/namespaces/guarded/rolebindings`
  for (const role of ['porter', 'admin']) await admin.create(bindings, grant(role, 'guest'))
  await deleteNamespace(namespace)
  assert.match((await porter.undo(namespace)).notes.join(), /RoleBinding admin is not restored: .*not currently held/)
  assert.equal(await listNames(bindings), ['porter'])

  await admin.create(`${POLICIES}/guarded/networkpolicies`, { metadata, spec: { podSelector: {} } })
  await deleteNamespace(namespace)
  assert.match((await porter.undo(namespace)).notes.join(), 'its users would have fewer limits')
  assert.equal(await listNames(bindings), [])
  assert.is((await flotilla('undo', 'networkpolicy/porter', '-n', 'guarded')).code, 0)
  assert.is((await flotilla('undo', 'rolebinding/porter', '-n', 'guarded')).code, 0)
})

test('the controller adds a copy of an earlier namespace only to the revert of another such copy', async () => {
  await admin.create(NAMESPACES, { metadata: { name: 'members' } })
  const base = '/apis/flotilla.dev/v1/namespaces/members'
  const beginTimes = { old: '2020-01-01T00:00:00Z', sibling: '2020-01-01T00:00:00Z', own: new Date().toISOString() }
  for (const [name, time] of Object.entries(beginTimes)) {
    const owner = { kind: 'PersistentVolumeClaim', namespace: 'members', name }
    const spec = { owner, machineName: 'm1', volumeName: name }
    const path = await admin.create(`${base}/datacopies`, { metadata: { name }, spec })
    await admin.patch(`${path}/status`, { status: { role: 'Kept', origin: { operation: 'Creation', time } } })
  }
  const revert = (name: string, group?: object) => ({
    metadata: { name },
    spec: { claimName: name, copyName: name, group },
  })
  const addSibling = async (name: string): Promise<number> => {
    const { metadata } = await admin.send('POST', `${base}/volumetransfers`, { body: revert(name) })
    const body = revert('sibling', { name: metadata.uid, claimNames: [name, 'sibling'] })
    return (await api.request('POST', `${base}/volumetransfers`, { ...as(CONTROLLERS_USER), body })).code
  }
  assert.equal([await addSibling('own'), await addSibling('old')], [403, 201])
})

test("undo keeps the system's annotations of a volume, also unknown ones, and restores its setting", async () => {
  const spec = { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path: '/srv/data' } }
  const metadata = { name: 'annotated', annotations: { 'flotilla.dev/pinned-to': 'm1' } }
  const path = await admin.create('/api/v1/persistentvolumes', { metadata, spec })
  await admin.patch(path, { metadata: { annotations: { 'flotilla.dev/shared-path': 'true' } } })
  const annotations = { 'flotilla.dev/pinned-to': 'm2', 'flotilla.dev/restored-from': '7@now', 'flotilla.dev/new': '1' }
  await controllers.patch(path, { metadata: { annotations } })
  await admin.undo(path, { to: 1 })
  assert.equal((await admin.get(path)).metadata.annotations, annotations)
  await controllers.patch(path, { metadata: { finalizers: null } })
  await admin.remove(path)
  await admin.undo(path, { to: 1 })
  assert.equal((await admin.get(path)).metadata.annotations, annotations)
})

test("undo keeps the record of the server's restores, without which lost data counts as deleted", async () => {
  const path = `${NAMESPACES}/kube-system`
  await admin.patch(path, { metadata: { labels: { edited: 'true' } } })
  const restores = JSON.stringify([{ time: '2026-01-01T00:00:00Z', backupRevision: 7, known: [] }])
  await controllers.patch(path, { metadata: { annotations: { 'flotilla.dev/restores': restores } } })
  await admin.undo(path, { to: 1 })
  const { labels, annotations } = (await admin.get(path)).metadata
  assert.equal([labels.edited, annotations?.['flotilla.dev/restores']], [undefined, restores])
})

test.run()
