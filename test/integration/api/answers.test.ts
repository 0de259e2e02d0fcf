/**
 * Compares successful responses with kube-apiserver's in the details that clients depend on: defaulted, normalized and
 * omitted fields, tables and discovery.
 */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, MERGE, RBAC, STRATEGIC, UNITS, unitBody } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'

const test = suite<{ api: TestServer }>('responses match kube-apiserver')

test.before(async (context) => {
  context.api = await startTestServer()
})

test.after(async ({ api }) => api[Symbol.asyncDispose]())

const IN_DEFAULT = '/api/v1/namespaces/default'
const POLICY = '/apis/policy/v1/namespaces/default'
const DISCOVERY = '/apis/discovery.k8s.io/v1/namespaces/default'
const resources = (limits: object, requests: object = limits) => ({ resources: { limits, requests } })
const pod = (container: object, spec: object = {}) => ({
  spec: { containers: [{ name: 'c', image: 'x', ...container }], ...spec },
})

/** Request fields and their expected values in the response. Undefined means absent. */
const WRITTEN: readonly (readonly [title: string, path: string, written: object, answered: Json])[] = [
  [
    'empty maps are omitted',
    `${IN_DEFAULT}/configmaps`,
    { metadata: { labels: {}, annotations: {} }, data: {}, binaryData: {} },
    { metadata: { labels: undefined, annotations: undefined }, data: undefined, binaryData: undefined },
  ],
  ['a false boolean is kept', `${IN_DEFAULT}/configmaps`, { immutable: false }, { immutable: false }],
  [
    'line breaks are removed from base64',
    `${IN_DEFAULT}/configmaps`,
    { binaryData: { a: 'eA\n==' } },
    { binaryData: { a: 'eA==' } },
  ],
  [
    'quantities are canonicalized',
    `${IN_DEFAULT}/pods`,
    pod(resources({ cpu: '0.5', memory: '1024Mi' }, { cpu: 0.25, memory: '1e3' })),
    { spec: { containers: [resources({ cpu: '500m', memory: '1Gi' }, { cpu: '250m', memory: '1e3' })] } },
  ],
  [
    'empty lists, strings and numbers are omitted',
    `${IN_DEFAULT}/pods`,
    pod(
      { command: [], env: [{ name: 'A', value: '' }], workingDir: '', stdin: false, ports: [] },
      { volumes: [], nodeSelector: {}, hostNetwork: false, nodeName: '', automountServiceAccountToken: false },
    ),
    {
      spec: {
        containers: [
          { command: undefined, env: [{ name: 'A', value: undefined }], workingDir: undefined, stdin: undefined },
        ],
        volumes: undefined,
        nodeSelector: undefined,
        hostNetwork: undefined,
        nodeName: undefined,
      },
    },
  ],
  [
    'empty structs are kept',
    `${IN_DEFAULT}/pods`,
    pod({ resources: {}, securityContext: {} }, { securityContext: {}, affinity: {} }),
    { spec: { containers: [{ resources: {}, securityContext: {} }], securityContext: {}, affinity: {} } },
  ],
  [
    'empty required fields get their defaults',
    `${IN_DEFAULT}/pods`,
    pod({ imagePullPolicy: '' }, { restartPolicy: '', dnsPolicy: '' }),
    { spec: { containers: [{ imagePullPolicy: 'Always' }], restartPolicy: 'Always', dnsPolicy: 'ClusterFirst' } },
  ],
  [
    'a port always has a name, even an empty one',
    `${DISCOVERY}/endpointslices`,
    { addressType: 'IPv4', ports: [{ port: 80 }] },
    { endpoints: [], ports: [{ name: '', port: 80, protocol: 'TCP' }] },
  ],
  [
    'a ServiceAccount subject without a namespace is stored unchanged in a RoleBinding',
    `${RBAC}/namespaces/default/rolebindings`,
    { roleRef: { kind: 'ClusterRole', name: 'view' }, subjects: [{ kind: 'ServiceAccount', name: 'a' }] },
    { subjects: [{ kind: 'ServiceAccount', name: 'a', namespace: undefined }] },
  ],
  ['an Event needs no involved object', `${IN_DEFAULT}/events`, {}, { involvedObject: {} }],
]

function has(response: Json, expected: Json, path: string): void {
  const fields = Object.entries(expected !== null && typeof expected === 'object' ? expected : {})
  if (fields.length === 0) assert.equal(response, expected, path)
  for (const [field, value] of fields) has(response?.[field], value, `${path}.${field}`)
}

for (const [at, [title, path, written, answered]] of WRITTEN.entries())
  test(title, async ({ api }) => {
    const body = { ...written, metadata: { name: `a${at}`, ...(written as { metadata?: object }).metadata } }
    const { code, body: response, text } = await api.request('POST', path, { body })
    assert.is(code, 201, text)
    has(response, answered, '')
    const again = await api.request('PATCH', `${path}/a${at}`, { type: STRATEGIC, body: written })
    assert.equal(
      [again.code, again.body.metadata.resourceVersion],
      [200, response.metadata.resourceVersion],
      again.text,
    )
  })

test('quantities in other kinds are not normalized', async ({ api }) => {
  const requests = { cpu: '0.5', memory: '1024Mi' }
  const { body } = await api.request('POST', UNITS, { body: unitBody('sized.service', { resources: { requests } }) })
  assert.equal(body.spec.resources.requests, requests)
})

test('a generated name has at most 63 characters', async ({ api }) => {
  const body = { metadata: { generateName: 'x'.repeat(80) } }
  const { body: created } = await api.request('POST', `${IN_DEFAULT}/configmaps`, { body })
  assert.match(created.metadata.name, /^x{58}[a-z0-9]{5}$/)
})

test('a finalizer without a domain causes a warning where it is allowed', async ({ api }) => {
  const { code, headers } = await api.request('POST', UNITS, {
    body: unitBody('tidy.service', {}, { finalizers: ['tidy'] }),
  })
  assert.is(code, 201)
  assert.match(String(headers.warning), /metadata\.finalizers: \\"tidy\\": prefer a domain-qualified finalizer name/)
})

type Column = readonly [name: string, type: string, format?: string, priority?: number]
const NAME: Column = ['Name', 'string', 'name']
const AGE: Column = ['Age', 'string']
const texts = (...names: string[]): Column[] => names.map((name) => [name, 'string'])
const wide = (...names: string[]): Column[] => names.map((name) => [name, 'string', '', 1])

/** As in Kubernetes' pkg/printers/internalversion. */
const TABLES: Readonly<Record<string, readonly Column[]>> = {
  '/api/v1/namespaces': [NAME, ...texts('Status'), AGE],
  '/api/v1/configmaps': [NAME, ...texts('Data'), AGE],
  '/api/v1/secrets': [NAME, ...texts('Type', 'Data'), AGE],
  '/api/v1/serviceaccounts': [NAME, ...texts('Secrets'), AGE],
  '/api/v1/services': [NAME, ...texts('Type', 'Cluster-IP', 'External-IP', 'Port(s)'), AGE, ...wide('Selector')],
  '/api/v1/pods': [
    NAME,
    ...texts('Ready', 'Status', 'Restarts'),
    AGE,
    ...wide('IP', 'Node', 'Nominated Node', 'Readiness Gates'),
  ],
  '/api/v1/nodes': [
    NAME,
    ...texts('Status', 'Roles'),
    AGE,
    ...texts('Version'),
    ...wide('Internal-IP', 'External-IP', 'OS-Image', 'Kernel-Version', 'Container-Runtime'),
  ],
  '/api/v1/events': [
    ...texts('Last Seen', 'Type', 'Reason', 'Object'),
    ...wide('Subobject', 'Source'),
    ...texts('Message'),
    ...wide('First Seen', 'Count'),
    ['Name', 'string', 'name', 1],
  ],
  '/apis/coordination.k8s.io/v1/leases': [NAME, ...texts('Holder'), AGE],
  '/apis/discovery.k8s.io/v1/endpointslices': [NAME, ...texts('AddressType', 'Ports', 'Endpoints'), AGE],
  '/apis/policy/v1/poddisruptionbudgets': [
    NAME,
    ...texts('Min Available', 'Max Unavailable'),
    ['Allowed Disruptions', 'integer'],
    AGE,
  ],
  [`${RBAC}/roles`]: [NAME, ['Created At', 'date']],
  [`${RBAC}/clusterroles`]: [NAME, ['Created At', 'date']],
  [`${RBAC}/rolebindings`]: [NAME, ...texts('Role'), AGE, ...wide('Users', 'Groups', 'ServiceAccounts')],
  '/apis/apiextensions.k8s.io/v1/customresourcedefinitions': [NAME, ['Created At', 'date']],
}
const AS_TABLE = { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' }

for (const [path, columns] of Object.entries(TABLES))
  test(`the columns of ${path} have the same types as in Kubernetes`, async ({ api }) => {
    const { body } = await api.request('GET', path, { headers: AS_TABLE })
    const shown = body.columnDefinitions.map((one: Json) => [one.name, one.type, one.format, one.priority])
    assert.equal(
      shown,
      columns.map(([name, type, format = '', priority = 0]) => [name, type, format, priority]),
    )
  })

const READERS: readonly (readonly [query: string, agent: string, isIndented: boolean])[] = [
  ['?pretty=true', 'kubectl/v1.32.0', true],
  ['', 'kubectl/v1.32.0', false],
  ['', 'curl/7.88.1', true],
  ['?pretty=false', 'curl/7.88.1', false],
]

for (const [query, agent, isIndented] of READERS)
  test(`${agent} gets ${isIndented ? 'indented' : 'compact'} JSON for "${query}"`, async ({ api }) => {
    const headers = { 'user-agent': agent }
    for (const path of ['/api/v1/namespaces/default', '/api/v1/namespaces', '/api/v1/namespaces/none', '/version'])
      assert.is((await api.request('GET', path + query, { headers })).text.startsWith('{\n  "'), isIndented, path)
  })

test('the kubernetes Service is recreated after deletion', async ({ api }) => {
  const port = Number(new URL(api.url).port)
  const paths = [`${DISCOVERY}/endpointslices/kubernetes`, `${IN_DEFAULT}/services/kubernetes`]
  const poll = () => Promise.all(paths.map((path) => api.request('GET', path)))
  const check = async () => {
    const [slice, service] = (await poll()).map(({ body }) => body)
    assert.equal(service.metadata.labels, { component: 'apiserver', provider: 'kubernetes' })
    assert.equal(service.spec.ports, [{ name: 'https', protocol: 'TCP', port: 443, targetPort: port }])
    assert.equal(slice.endpoints, [{ addresses: ['127.0.0.1'], conditions: { ready: true } }])
    assert.equal(slice.ports, [{ name: 'https', protocol: 'TCP', port }])
  }
  await check()
  for (const path of paths) assert.is((await api.request('DELETE', path)).code, 200)
  await until(async () => (await poll()).every(({ code }) => code === 200), { what: 'both to be there again' })
  await check()
})

test('the Table row of an Event has no null cells', async ({ api }) => {
  const body = { metadata: { name: 'bare' }, involvedObject: { kind: 'Pod', namespace: 'default' } }
  await api.request('POST', `${IN_DEFAULT}/events`, { body })
  const { body: table } = await api.request('GET', `${IN_DEFAULT}/events/bare`, { headers: AS_TABLE })
  assert.equal(table.rows[0].cells.slice(1, 7), ['', '', 'pod', '', '', ''])
  assert.equal(table.rows[0].cells.slice(8), [1, 'bare'])
})

/** kube-apiserver's storage version hashes, which clients use to detect a change of storage version. */
const HASHES: Readonly<Record<string, string>> = {
  pods: 'xPOwRZ+Yhw8=',
  namespaces: 'Q3oi5N2YM8M=',
  configmaps: 'qFsyl6wFWjQ=',
}

test('discovery reports the storage version', async ({ api }) => {
  const { body } = await api.request('GET', '/api/v1')
  for (const [plural, hash] of Object.entries(HASHES))
    assert.is(body.resources.find(({ name }: Json) => name === plural).storageVersionHash, hash)
  assert.is(body.resources.find(({ name }: Json) => name === 'pods/status').storageVersionHash, undefined)
})

const NOT_ALLOWED = [
  ['DELETE', '/api/v1/configmaps'],
  ['PUT', `${IN_DEFAULT}/configmaps`],
  ['POST', '/api/v1/configmaps'],
  ['POST', `${IN_DEFAULT}/configmaps/x`],
] as const

for (const [method, path] of NOT_ALLOWED)
  test(`${method} ${path} is not allowed`, async ({ api }) => {
    assert.is((await api.request(method, path, { body: {} })).code, 405)
  })

test('an object cannot be sent as a patch', async ({ api }) => {
  const { code } = await api.request('POST', `${IN_DEFAULT}/configmaps`, {
    type: MERGE,
    body: { metadata: { name: 'x' } },
  })
  assert.is(code, 415)
})

const INCOMPLETE: readonly (readonly [path: string, body: object, fields: readonly string[]])[] = [
  [`${IN_DEFAULT}/pods`, {}, ['spec.containers']],
  [
    `${IN_DEFAULT}/pods`,
    { spec: { containers: [{ env: [{}], ports: [{}] }], restartPolicy: 'Maybe', volumes: [{}] } },
    [
      'spec.volumes[0].name',
      'spec.containers[0].name',
      'spec.containers[0].image',
      'spec.containers[0].ports[0].containerPort',
      'spec.containers[0].env[0].name',
      'spec.restartPolicy',
    ],
  ],
  [`${IN_DEFAULT}/services`, {}, ['spec.ports']],
  [`${RBAC}/clusterrolebindings`, {}, ['roleRef.kind', 'roleRef.name']],
  [`${RBAC}/clusterroles`, { rules: [{}] }, ['rules[0].verbs', 'rules[0].apiGroups', 'rules[0].resources']],
  [`${DISCOVERY}/endpointslices`, {}, ['addressType']],
  [
    `${DISCOVERY}/endpointslices`,
    { addressType: 'IPv4', endpoints: [{}, { addresses: ['::1'] }], ports: [{ protocol: 'X', port: 99_999 }, {}] },
    ['endpoints[0].addresses', 'endpoints[1].addresses[0]', 'ports[0].protocol', 'ports[0].port', 'ports[1].name'],
  ],
  [
    `${POLICY}/poddisruptionbudgets`,
    { spec: { minAvailable: 'x', maxUnavailable: -1, unhealthyPodEvictionPolicy: 'x' } },
    ['spec.unhealthyPodEvictionPolicy', 'spec', 'spec.minAvailable', 'spec.maxUnavailable'],
  ],
  [
    '/apis/coordination.k8s.io/v1/namespaces/default/leases',
    { spec: { leaseDurationSeconds: 0, leaseTransitions: -1 } },
    ['spec.leaseDurationSeconds', 'spec.leaseTransitions'],
  ],
]

for (const [path, body, fields] of INCOMPLETE)
  test(`all validation errors are reported together: ${path} ${JSON.stringify(body)}`, async ({ api }) => {
    const response = await api.request('POST', path, { body: { ...body, metadata: { name: 'Not_a.name?' } } })
    const reported = response.body.details.causes.map(({ field }: Json) => field)
    const named = path.startsWith(RBAC) ? [] : ['metadata.name']
    assert.equal([response.code, reported], [422, [...named, ...fields]])
  })

test.run()
