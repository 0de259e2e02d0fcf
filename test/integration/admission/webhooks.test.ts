import { Readable } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { CONTROLLERS_USER, MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { ConfigMap, Lease } from '../../../crds/index.ts'
import { connect } from '../../../lib/client/client.ts'
import { DEFAULT_CONNECTIONS } from '../../../lib/client/credentials.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, MACHINES, MERGE, NAMESPACES, UNITS } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'
import { podBody, warningsOf, workloadBody } from './support.ts'
import {
  denied,
  type Handler,
  patched,
  REGISTRATION,
  ruleFor,
  startWebhookServer,
  type WebhookServer,
  webhookOf,
} from './webhook-server.ts'

const test = suite('admission webhooks')
const DEFAULT = `${NAMESPACES}/default`
const ALLOW: Handler = () => ({ allowed: true })
let api: TestServer
let server: WebhookServer

test.before(async () => {
  api = await startTestServer()
  server = await startWebhookServer(api.pki)
})
test.after.each(async () => {
  for (const type of ['mutating', 'validating'])
    assert.is((await api.request('DELETE', `${REGISTRATION}/${type}webhookconfigurations`)).code, 200)
})
test.after(async () => {
  server.close()
  await api[Symbol.asyncDispose]()
})

const hook = (name: string, rule: Json, handler: Handler, more = {}) =>
  webhookOf(name, server.serve(name, handler), rule, more)
const post = (path: string, body: Json) => api.request('POST', path, { body })
const patch = (path: string, body: Json) => api.request('PATCH', path, { body, type: MERGE })
const createMap = (metadata: Json = {}, query = '', path = DEFAULT) =>
  post(`${path}/configmaps${query}`, { metadata: { generateName: 'map-', ...metadata } })

async function register(type: 'mutating' | 'validating', ...webhooks: Json[]): Promise<void> {
  const body = { apiVersion: 'admissionregistration.k8s.io/v1', metadata: { name: 'test' }, webhooks }
  const path = `${REGISTRATION}/${type}webhookconfigurations`
  await api.request('DELETE', path)
  const response = await post(path, body)
  assert.equal([response.code, warningsOf(response)], [201, ''], response.text)
}

test('an injected container gets defaults and a token, and webhooks are reinvoked on request', async () => {
  const rule = ruleFor('pods', 'CREATE')
  const count: Handler = ({ object }) =>
    patched({ op: 'add', path: '/metadata/labels', value: { containers: String(object.spec.containers.length) } })
  const sidecar = { name: 'sidecar', image: 'proxy:1', fromNewerRelease: true }
  const inject: Handler = () =>
    patched(
      { op: 'add', path: '/spec/containers/-', value: sidecar },
      { op: 'add', path: '/metadata/uid', value: 'forged' },
    )
  await register(
    'mutating',
    hook('count', rule, count, { reinvocationPolicy: 'IfNeeded' }),
    hook('inject', rule, inject),
  )
  const { code, text, body } = await post(`${DEFAULT}/pods?fieldValidation=Strict`, podBody('injected'))
  assert.is(code, 201, text)
  const [first, second] = body.spec.containers
  assert.equal(
    [second.imagePullPolicy, second.volumeMounts, body.spec.volumes.length],
    ['IfNotPresent', first.volumeMounts, 1],
  )
  assert.equal([body.metadata.labels, server.received.get('inject')?.length], [{ containers: '2' }, 1])
  assert.is.not(body.metadata.uid, 'forged')
  assert.is((await post(`${DEFAULT}/pods?fieldValidation=Strict`, podBody('typo', { bogus: 1 }))).code, 400)
})

test('a mutation keeps the generated fields of other kinds valid', async () => {
  const annotate: Handler = () => patched({ op: 'add', path: '/metadata/annotations', value: { seen: 'yes' } })
  await register('mutating', hook('annotate', ruleFor('*'), annotate))
  const bodies = {
    '/apis/batch/v1/namespaces/default/jobs': {
      spec: { template: { spec: podBody('j', { restartPolicy: 'Never' }).spec } },
    },
    [`${DEFAULT}/services`]: { spec: { ports: [{ port: 80 }] } },
    [`${DEFAULT}/secrets`]: { stringData: { a: 'b' } },
    [NAMESPACES]: {},
  }
  for (const [path, body] of Object.entries(bodies)) {
    const created = await post(path, { metadata: { name: 'annotated' }, ...body })
    assert.equal([created.code, created.body.metadata.annotations], [201, { seen: 'yes' }], created.text)
    const updated = await patch(`${path}/annotated`, { metadata: { annotations: null } })
    assert.equal([updated.code, updated.body.metadata.annotations], [200, { seen: 'yes' }], updated.text)
  }
})

test('a validating webhook sees the user, both objects and dry runs, and its denial and warnings reach the client', async () => {
  const guard: Handler = ({ operation }) =>
    operation === 'DELETE' ? denied('keep it') : { allowed: true, warnings: ['careful'] }
  await register('validating', hook('guard', ruleFor('configmaps'), guard))
  assert.match(warningsOf(await createMap({ name: 'kept' }, '?dryRun=All')), 'careful')
  await createMap({ name: 'kept' })
  await patch(`${DEFAULT}/configmaps/kept`, { data: { a: 'b' } })
  const { code, body } = await api.request('DELETE', `${DEFAULT}/configmaps/kept`)
  assert.equal([code, body.message], [403, 'admission webhook "guard.example.com" denied the request: keep it'])
  const seen = server.received.get('guard') ?? []
  assert.equal(
    seen.map(({ operation, dryRun, object, oldObject }) => [
      operation,
      dryRun,
      object && (object.data ?? {}),
      oldObject && (oldObject.data ?? {}),
    ]),
    [
      ['CREATE', true, {}, null],
      ['CREATE', false, {}, null],
      ['UPDATE', false, { a: 'b' }, {}],
      ['DELETE', false, null, { a: 'b' }],
    ],
  )
  const [{ userInfo, kind, name, namespace }] = seen
  assert.equal([kind, name, namespace], [{ group: '', version: 'v1', kind: 'ConfigMap' }, 'kept', 'default'])
  assert.ok(userInfo.groups.includes('system:masters'))
})

test('selectors and match conditions decide whether a webhook is called', async () => {
  await post(NAMESPACES, { metadata: { name: 'selected', labels: { checked: 'yes' } } })
  const selectors = {
    namespaceSelector: { matchLabels: { checked: 'yes' } },
    objectSelector: { matchExpressions: [{ key: 'skip', operator: 'DoesNotExist' }] },
    matchConditions: [
      { name: 'named', expression: "object.metadata.name.startsWith('x') && !has(request.subResource)" },
    ],
  }
  await register(
    'validating',
    hook('selective', ruleFor('configmaps'), () => denied('no'), selectors),
  )
  const selected = `${NAMESPACES}/selected`
  const responses = [
    await createMap({ name: 'x1' }, '', selected),
    await createMap({ name: 'y' }, '', selected),
    await createMap({ name: 'x2', labels: { skip: '' } }, '', selected),
    await createMap({ name: 'x3' }),
  ]
  assert.equal(
    responses.map(({ code }) => code),
    [403, 201, 201, 201],
  )
  const broken = hook('broken', ruleFor('pods'), ALLOW, { matchConditions: [{ name: 'a', expression: '1 +' }] })
  const { code, body } = await post(`${REGISTRATION}/mutatingwebhookconfigurations`, {
    metadata: { name: 'b' },
    webhooks: [broken],
  })
  assert.equal([code, body.details.causes[0].field], [422, 'webhooks[0].matchConditions[0].expression'])
  assert.match(body.message, 'compilation failed')
})

test('subresources are admitted with their own objects, and only by rules that name them', async () => {
  const deployments = '/apis/apps/v1/namespaces/default/deployments'
  await post(deployments, workloadBody('web'))
  await post(`${DEFAULT}/pods`, podBody('target'))
  await register(
    'mutating',
    hook('cap', ruleFor('deployments/scale'), () => patched({ op: 'add', path: '/spec/replicas', value: 3 })),
  )
  const subresources = ruleFor('pods/status,pods/binding,pods/eviction,pods/exec,serviceaccounts/token')
  await register(
    'validating',
    hook('parts', subresources, () => denied('no')),
    hook('whole', ruleFor('*'), ALLOW),
  )
  assert.is((await patch(`${deployments}/web/scale`, { spec: { replicas: 50 } })).body.spec.replicas, 3)
  const pod = `${DEFAULT}/pods/target`
  const upgrade = { connection: 'Upgrade', upgrade: 'SPDY/3.1' }
  const responses = [
    await patch(`${pod}/status`, { status: { message: 'm' } }),
    await post(`${pod}/binding`, { metadata: { name: 'target' }, target: { name: 'm1' } }),
    await post(`${pod}/eviction`, { metadata: { name: 'target' } }),
    await api.request('POST', `${pod}/exec?command=sh&stdout=true`, { headers: upgrade }),
    await post(`${DEFAULT}/serviceaccounts/default/token`, {}),
  ]
  assert.equal(
    responses.map(({ code }) => code),
    [403, 403, 403, 403, 403],
  )
  assert.equal(
    server.received.get('parts')?.map(({ operation, subResource, kind }) => `${operation} ${subResource} ${kind.kind}`),
    [
      'UPDATE status Pod',
      'CREATE binding Binding',
      'CREATE eviction Eviction',
      'CONNECT exec PodExecOptions',
      'CREATE token TokenRequest',
    ],
  )
  assert.equal(server.received.get('parts')?.[3].object.command, ['sh'])
  assert.equal(server.received.get('whole'), [])
})

test('a rule for another version receives and changes the object in that version, unless it is Exact', async () => {
  const rule = ruleFor('horizontalpodautoscalers', 'CREATE', 'autoscaling', 'v1')
  await register(
    'validating',
    hook('exact', rule, () => denied('no'), { matchPolicy: 'Exact' }),
  )
  await register(
    'mutating',
    hook('old', rule, () => patched({ op: 'add', path: '/spec/targetCPUUtilizationPercentage', value: 33 })),
  )
  const spec = { maxReplicas: 2, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' } }
  const create = (version: string) =>
    post(`/apis/autoscaling/${version}/namespaces/default/horizontalpodautoscalers`, {
      metadata: { name: version },
      spec,
    })
  assert.is((await create('v2')).body.spec.metrics[0].resource.target.averageUtilization, 33)
  const { kind, requestKind } = server.received.get('old')?.[0] ?? {}
  assert.equal([kind.version, requestKind.version, (await create('v1')).code], ['v1', 'v2', 403])
})

test('Units are admitted, also through the fleet API', async () => {
  const check: Handler = ({ object }) =>
    object.spec.content.includes('User=') ? { allowed: true } : denied('set User=')
  await register('validating', hook('user', ruleFor('units', 'CREATE', 'flotilla.dev'), check))
  await register(
    'mutating',
    hook('team', ruleFor('units'), () => patched({ op: 'add', path: '/metadata/labels', value: { team: 'a' } })),
  )
  const options = [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }]
  const put = (body: Json) => api.request('PUT', '/fleet/v1/units/a.service', { body })
  const refused = await put({ options })
  assert.equal(
    [refused.code, refused.body.error.message],
    [403, 'admission webhook "user.example.com" denied the request: set User='],
  )
  assert.is((await put({ options: [...options, { section: 'Service', name: 'User', value: 'app' }] })).code, 201)
  assert.equal((await api.request('GET', `${UNITS}/a.service`)).body.metadata.labels, { team: 'a' })
  const body = {
    metadata: { name: 'instance.service' },
    spec: { content: '[Service]\nExecStart=/bin/true\nUser=app\n' },
  }
  const instance = await api.request('POST', UNITS, { body, headers: { 'impersonate-user': CONTROLLERS_USER } })
  assert.equal([instance.code, instance.body.metadata.labels], [201, undefined])
})

test('the failure policy decides when a webhook hangs, returns garbage or 100 MB, or has the wrong certificate', async () => {
  const megabyte = Buffer.alloc(1024 * 1024, ' ')
  const wrongName = await startWebhookServer(api.pki, ['other.example.com'])
  const failures: readonly (readonly [object, RegExp])[] = [
    [server.serve('hang', () => undefined), /hang\?timeout=1s": context deadline exceeded/],
    [server.serve('stall', (_, raw) => void raw.write('{')), /context deadline exceeded/],
    [server.serve('html', (_, raw) => void raw.end('<html>')), /the response is not JSON/],
    [server.serve('error', (_, raw) => void raw.writeHead(502).end()), /status 502/],
    [server.serve('empty', (_, raw) => void raw.end('{}')), /invalid webhook response/],
    [server.serve('uid', () => ({ allowed: true, uid: 'other' })), /expected response.uid/],
    [server.serve('patch', () => patched({ op: 'remove', path: '/no/such' })), /failed calling webhook/],
    [
      server.serve('moved', () => patched({ op: 'add', path: '/metadata/namespace', value: 'kube-system' })),
      /namespace/,
    ],
    [server.serve('huge', (_, raw) => void Readable.from(Array(100).fill(megabyte)).pipe(raw)), /larger than|deadline/],
    [wrongName.serve('name', ALLOW), /does not match certificate/],
    [{ url: server.serve('ca', ALLOW).url }, /certificate/],
  ]
  try {
    for (const [clientConfig, message] of failures) {
      // Only the webhooks that are expected to time out get a short timeout.
      const timeoutSeconds = message.source.includes('deadline') ? 1 : 30
      const webhook = (failurePolicy: string) =>
        webhookOf('bad', clientConfig, ruleFor('configmaps'), { failurePolicy, timeoutSeconds })
      await register('mutating', webhook('Fail'))
      const { code, body } = await createMap()
      assert.is(code, 500, String(message))
      assert.match(body.message, message)
      await register('mutating', webhook('Ignore'))
      assert.is((await createMap()).code, 201, String(message))
    }
  } finally {
    wrongName.close()
  }
})

test('a hanging webhook on everything delays neither heartbeats nor its own removal', async () => {
  const leases = `/apis/coordination.k8s.io/v1/namespaces/${MACHINE_LEASES}/leases`
  await post(MACHINES, { metadata: { name: 'm1' }, spec: {} })
  await post(leases, { metadata: { name: 'm1' }, spec: {} })
  const held: (() => void)[] = []
  const hang: Handler = (_, raw) => void held.push(() => raw.destroy())
  await register('validating', hook('all', ruleFor('*/*'), hang, { timeoutSeconds: 30 }))
  const blocked = [`${MACHINES}/m1`, `${leases}/m1`].map((path) => patch(path, { metadata: { labels: { a: 'b' } } }))
  await until(() => held.length === 2, { what: 'both edits to wait for the webhook' })
  const headers = { 'impersonate-user': machineUser('m1'), 'impersonate-group': MACHINES_GROUP }
  const asMachine = (path: string, body: Json) => api.request('PATCH', path, { body, headers, type: MERGE })
  const renewed = await asMachine(`${leases}/m1`, { spec: { renewTime: '2030-01-01T00:00:00.000000Z' } })
  const reported = await asMachine(`${MACHINES}/m1/status`, { status: { machineID: 'a'.repeat(32) } })
  const removed = await api.request('DELETE', `${REGISTRATION}/validatingwebhookconfigurations/test`)
  assert.equal(
    [renewed.code, reported.code, removed.code, held.length],
    [200, 200, 200, 2],
    renewed.text + reported.text,
  )
  server.serve('all', ALLOW)
  for (const release of held) release()
  await Promise.all(blocked)
})

test('a Lease is renewed while hanging writes occupy every connection of its client', async () => {
  const client = connect({ kubeconfigPath: api.kubeconfigPath })
  const held: (() => void)[] = []
  await register(
    'validating',
    hook('hang', ruleFor('configmaps'), (_, raw) => void held.push(() => raw.end()), { timeoutSeconds: 30 }),
  )
  const call = { namespace: 'default', timeoutMs: 30_000 }
  const blocked = Array.from({ length: DEFAULT_CONNECTIONS }, (_, at) =>
    client.create(ConfigMap, { metadata: { name: `held-${at}` } }, call).catch(() => undefined),
  )
  try {
    await until(() => held.length === DEFAULT_CONNECTIONS, { what: 'all connections to be busy' })
    await client.create(Lease, { metadata: { name: 'leader' }, spec: {} }, { namespace: 'default' })
  } finally {
    for (const release of held) release()
    await Promise.all(blocked)
    await client.close()
  }
})

test('concurrent patches of one object all pass a webhook', async () => {
  await createMap({ name: 'busy' })
  await register('validating', hook('busy', ruleFor('configmaps'), ALLOW))
  const keys = Array.from({ length: 20 }, (_, at) => `k${at}`)
  await Promise.all(keys.map((key) => patch(`${DEFAULT}/configmaps/busy`, { data: { [key]: '' } })))
  assert.equal(Object.keys((await api.request('GET', `${DEFAULT}/configmaps/busy`)).body.data).sort(), keys.sort())
})

test.run()
