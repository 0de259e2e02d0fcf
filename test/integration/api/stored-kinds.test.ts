/** The kinds of Service ranges, CSI and dynamic resource allocation, which are only stored. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createCsr, generatePrivateKey } from '../../../lib/pki/certificates.ts'
import { addStoredKindTests, STORED_KINDS, type StoredKind, sampleOf } from '../../suites/stored-kinds.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { MERGE, NAMESPACES } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'

const test = suite('kinds that are only stored')
const FLEET_RANGE = '/apis/networking.k8s.io/v1/servicecidrs/kubernetes'

let api: TestServer
test.before(async () => {
  api = await startTestServer({ serviceCidr: '172.30.0.0/20' })
})
test.after(async () => api[Symbol.asyncDispose]())

addStoredKindTests(test, () => api)

const FLOW_CONTROL = '/apis/flowcontrol.apiserver.k8s.io/v1'
const ALL_STORED_KINDS: Readonly<Record<string, Pick<StoredKind, 'path' | 'name' | 'fields'>>> = {
  ...STORED_KINDS,
  CSIDriver: { path: '/apis/storage.k8s.io/v1/csidrivers', fields: { spec: {} } },
  FlowSchema: { path: `${FLOW_CONTROL}/flowschemas`, fields: { spec: { priorityLevelConfiguration: { name: 'a' } } } },
  PriorityLevelConfiguration: {
    path: `${FLOW_CONTROL}/prioritylevelconfigurations`,
    fields: { spec: { type: 'Limited', limited: { limitResponse: { type: 'Reject' } } } },
  },
  PodTemplate: {
    path: `${NAMESPACES}/default/podtemplates`,
    fields: { template: { spec: { containers: [{ name: 'c', image: 'app:1' }] } } },
  },
}

/** The kinds in the first column of the manual's table. */
function documentedKinds(): string[] {
  const page = readFileSync(join(import.meta.dirname, '../../../docs/reference/kubernetes.md'), 'utf8')
  const section = page.split('\n## ').find((text) => text.startsWith('Stored only')) ?? ''
  const firstCells = section.split('\n').map((line) => line.split('|')[1] ?? '')
  return firstCells.join().match(/\b[A-Z]\w+/g) ?? []
}

test('creating one returns a warning', async () => {
  const documented = documentedKinds()
  assert.ok(documented.length > 0)
  for (const kind of new Set([...documented, ...Object.keys(ALL_STORED_KINDS)])) {
    const sample = ALL_STORED_KINDS[kind]
    assert.ok(sample, `${kind} needs a sample`)
    const { headers, text } = await api.request('POST', `${sample.path}?dryRun=All`, { body: sampleOf(sample) })
    assert.match(String(headers.warning), `${kind} is stored, but `, text)
  }
})

test('a request for a signer that is built into Kubernetes returns a warning, because nothing signs it', async () => {
  const request = Buffer.from(await createCsr(await generatePrivateKey(), { commonName: 'anna' })).toString('base64')
  const warningFor = async (signerName: string) => {
    const body = { metadata: { generateName: 'anna-' }, spec: { request, signerName, usages: ['client auth'] } }
    const path = '/apis/certificates.k8s.io/v1/certificatesigningrequests'
    const { code, text, headers } = await api.request('POST', path, { body })
    assert.is(code, 201, text)
    return headers.warning
  }
  assert.match(String(await warningFor('kubernetes.io/kube-apiserver-client')), 'no certificate is issued')
  assert.is(await warningFor('example.com/people'), undefined)
})

test('the ServiceCIDR "kubernetes" shows the range of the fleet, and is restored after its deletion', async () => {
  const { metadata, spec, status } = (await api.request('GET', FLEET_RANGE)).body
  assert.equal([spec.cidrs, status.conditions[0].status], [['172.30.0.0/20'], 'True'])
  await api.request('DELETE', FLEET_RANGE)
  await until(
    async () => {
      const { code, body } = await api.request('GET', FLEET_RANGE)
      return code === 200 && body.metadata.uid !== metadata.uid && body.status.conditions?.[0].status === 'True'
    },
    { what: 'a new ServiceCIDR' },
  )
})

test('a range that is added to the ServiceCIDR "kubernetes" is removed again', async () => {
  const body = { spec: { cidrs: ['172.30.0.0/20', 'fd00::/112'] } }
  assert.is((await api.request('PATCH', FLEET_RANGE, { body, type: MERGE })).code, 200)
  await until(async () => (await api.request('GET', FLEET_RANGE)).body.spec.cidrs.join() === '172.30.0.0/20', {
    what: 'the original range',
  })
})

test('deleting a namespace deletes them', async () => {
  await api.request('POST', NAMESPACES, { body: { metadata: { name: 'lab' } } })
  const namespaced = Object.values(STORED_KINDS).filter(({ path }) => path.includes('/namespaces/'))
  const inLab = (path: string) => path.replace('/default/', '/lab/')
  for (const sample of namespaced)
    assert.is((await api.request('POST', inLab(sample.path), { body: sampleOf(sample) })).code, 201)
  await api.request('DELETE', `${NAMESPACES}/lab`)
  await until(async () => (await api.request('GET', `${NAMESPACES}/lab`)).code === 404, {
    what: 'the deletion of the namespace',
  })
  for (const { path } of namespaced) assert.equal((await api.request('GET', inLab(path))).body.items, [])
})

test('the objects of a CRD that stood in for one of them are served by the built-in kind, and outlive the CRD', async () => {
  const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
  const name = 'deviceclasses.resource.k8s.io'
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } }
  const definition = {
    metadata: { name, annotations: { 'api-approved.kubernetes.io': 'unapproved' } },
    spec: {
      group: 'resource.k8s.io',
      scope: 'Cluster',
      names: { plural: 'deviceclasses', kind: 'DeviceClass' },
      versions: [{ name: 'v1beta1', served: true, storage: true, schema }],
    },
  }
  assert.is((await api.request('POST', definitions, { body: definition })).code, 201)
  const object = { apiVersion: 'resource.k8s.io/v1beta1', kind: 'DeviceClass', metadata: { name: 'old', uid: 'u' } }
  const value = Buffer.from(JSON.stringify({ ...object, spec: { suitableNodes: {} } }))
  const key = '/r/resource.k8s.io/deviceclasses/-/old'
  await api.registry.store.txn({ compare: [], operations: [{ do: 'put', key, value }] })
  const explainsConflict = async () => (await api.request('GET', `${definitions}/${name}`)).text.includes('built into')
  await until(explainsConflict, { what: 'the conflict of names' })
  await api.request('DELETE', `${definitions}/${name}`)
  await until(async () => (await api.request('GET', `${definitions}/${name}`)).code === 404, { what: 'no CRD' })

  const path = '/apis/resource.k8s.io/v1/deviceclasses/old'
  assert.is((await api.request('GET', path)).body.apiVersion, 'resource.k8s.io/v1')
  const labeled = await api.request('PATCH', path, { body: { metadata: { labels: { a: 'b' } } }, type: MERGE })
  assert.is(labeled.code, 200, labeled.text)
  assert.is((await api.request('DELETE', path)).code, 200)
})

test.run()
