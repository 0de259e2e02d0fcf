import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Deployment, StatefulSet } from '../../../crds/kubernetes/apps.ts'
import { Job } from '../../../crds/kubernetes/batch.ts'
import { applyPodDefaults } from '../../../crds/kubernetes/pod/pod-defaults.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, type Json, MERGE, STRATEGIC } from '../../support/api/raw-api.ts'
import { editStored, podBody, workloadBody } from './support.ts'

const test = suite('pod-only defaults in templates')

const APPS = '/apis/apps/v1/namespaces/default'
const DEPLOYMENTS = `${APPS}/deployments`
const HOST_NETWORK = { hostNetwork: true }

let api: TestServer
test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const container = (memory: string, requests?: object) => ({
  ports: [{ containerPort: 80 }],
  resources: { limits: { memory }, requests },
})
const containerIn = ({ body, text }: ApiResponse) => body.spec?.template.spec.containers[0] ?? assert.unreachable(text)
const asStoredByEarlierRelease = (name: string, kind = Deployment as Kind) =>
  editStored(api, kind, `default/${name}`, ({ spec }) => applyPodDefaults(spec.template.spec))

function serverSideApply(manifest: Json): Promise<ApiResponse> {
  const body = { apiVersion: 'apps/v1', kind: 'Deployment', ...manifest }
  return api.request('PATCH', `${DEPLOYMENTS}/${body.metadata.name}?fieldManager=me`, {
    body,
    type: 'application/apply-patch+yaml',
  })
}

/** Sends the manifest with its annotation, as kubectl does. A pod spec without hostNetwork turns it off. */
async function clientSideApply(manifest: Json): Promise<ApiResponse> {
  const body = structuredClone(manifest)
  body.metadata.annotations = { 'kubectl.kubernetes.io/last-applied-configuration': JSON.stringify(manifest) }
  body.spec.template.spec.hostNetwork ??= null
  const patched = await api.request('PATCH', `${DEPLOYMENTS}/${body.metadata.name}`, { body, type: STRATEGIC })
  return patched.code === 404 ? api.request('POST', DEPLOYMENTS, { body }) : patched
}

function patchLimit(name: string, memory: string): Promise<ApiResponse> {
  const body = { spec: { template: { spec: { containers: [{ name: 'c', resources: { limits: { memory } } }] } } } }
  return api.request('PATCH', `${DEPLOYMENTS}/${name}`, { body, type: STRATEGIC })
}

test('a pod gets the defaults and a template does not', async () => {
  const defaults = ({ enableServiceLinks, containers: [{ resources, ports }] }: Json) => [
    enableServiceLinks,
    resources.requests,
    ports[0].hostPort,
  ]
  const pod = await api.request('POST', '/api/v1/namespaces/default/pods', {
    body: podBody('p', HOST_NETWORK, container('1Gi')),
  })
  assert.equal(defaults(pod.body.spec), [true, { memory: '1Gi' }, 80])
  const { body } = await api.request('POST', DEPLOYMENTS, { body: workloadBody('new', HOST_NETWORK, container('1Gi')) })
  assert.equal(defaults(body.spec.template.spec), [undefined, undefined, undefined])
})

test('an explicit request is kept when the limit is raised, and blocks a lower limit', async () => {
  await api.request('POST', DEPLOYMENTS, { body: workloadBody('explicit', {}, container('1Gi', { memory: '1Gi' })) })
  assert.is((await patchLimit('explicit', '512Mi')).code, 422)
  assert.equal(containerIn(await patchLimit('explicit', '4Gi')).resources.requests, { memory: '1Gi' })
})

for (const [mode, apply] of Object.entries({ client: clientSideApply, server: serverSideApply })) {
  test(`a ${mode}-side apply keeps stored defaults until it changes the pods`, async () => {
    for (const limit of ['512Mi', '4Gi']) {
      const name = `${mode}-${limit.toLowerCase()}`
      const manifest = workloadBody(name, HOST_NETWORK, container('1Gi'))
      await apply(manifest)
      await asStoredByEarlierRelease(name)
      assert.is((await apply(manifest)).body.metadata.generation, 1)
      const { resources, ports } = containerIn(await apply(workloadBody(name, {}, container(limit))))
      assert.equal([resources, ports], [{ limits: { memory: limit } }, [{ containerPort: 80, protocol: 'TCP' }]])
    }
  })

  test(`a ${mode}-side apply keeps a stored request that the manifest declares`, async () => {
    const manifest = (limit: string) => workloadBody(`${mode}-declared`, {}, container(limit, { memory: '1Gi' }))
    await apply(manifest('1Gi'))
    await asStoredByEarlierRelease(`${mode}-declared`)
    assert.is((await apply(manifest('512Mi'))).code, 422)
    assert.equal(containerIn(await apply(manifest('4Gi'))).resources.requests, { memory: '1Gi' })
  })
}

test('a plain patch, as Helm sends it, can lower a stored limit', async () => {
  await api.request('POST', DEPLOYMENTS, { body: workloadBody('patched', {}, container('1Gi')) })
  await asStoredByEarlierRelease('patched')
  assert.equal(containerIn(await patchLimit('patched', '512Mi')).resources, { limits: { memory: '512Mi' } })
})

test('replacing a stored Deployment or Job with its manifest changes nothing', async () => {
  const { template } = workloadBody('same', { restartPolicy: 'Never' }, container('1Gi')).spec
  const selector = { matchLabels: { app: 'same' } }
  for (const [kind, path, body] of [
    [Deployment, DEPLOYMENTS, workloadBody('same', HOST_NETWORK, { ...container('1Gi'), env: [] })],
    [
      Job,
      '/apis/batch/v1/namespaces/default/jobs',
      { metadata: { name: 'same' }, spec: { manualSelector: true, selector, template } },
    ],
  ] as const) {
    await api.request('POST', path, { body })
    await asStoredByEarlierRelease('same', kind as Kind)
    const replaced = await api.request('PUT', `${path}/same`, { body })
    assert.equal([replaced.code, replaced.body.metadata.generation], [200, 1], replaced.text)
  }
})

test('a StatefulSet can change to OnDelete, also with a stored default partition', async () => {
  for (const name of ['fresh', 'stored']) {
    const body = workloadBody(name)
    body.spec.updateStrategy = { type: 'RollingUpdate' }
    assert.equal((await api.request('POST', `${APPS}/statefulsets`, { body })).body.spec.updateStrategy, {
      type: 'RollingUpdate',
    })
    if (name === 'stored')
      await editStored(api, StatefulSet as Kind, 'default/stored', ({ spec }) =>
        Object.assign(spec.updateStrategy, { rollingUpdate: { partition: 0 } }),
      )
    const updateStrategy = { type: 'OnDelete' }
    const changed = await api.request('PATCH', `${APPS}/statefulsets/${name}`, {
      type: MERGE,
      body: { spec: { updateStrategy } },
    })
    assert.equal(changed.body.spec?.updateStrategy, updateStrategy, changed.text)
  }
})

test.run()
