import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Kind } from '../../../crds/kind/kind.ts'
import { Namespace } from '../../../crds/kubernetes/namespace.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type ApiResponse, type Json, MERGE, NAMESPACES, STRATEGIC } from '../../support/api/raw-api.ts'
import { flotilla } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { editStored, podBody, warningsOf, workloadBody } from './support.ts'

const test = suite('Pod Security Admission')

const LABEL = 'pod-security.kubernetes.io/'
const INACTIVE = 'flotilla.dev/inactive'
const HOST_PID = { hostPID: true }
const VIOLATION = 'PodSecurity "baseline:latest": host namespaces (hostPID=true)'

let api: TestServer
test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const labelsOf = (modes: Record<string, string>) =>
  Object.fromEntries(Object.entries(modes).map(([mode, level]) => [LABEL + mode, level]))
const createNamespace = (name: string, modes: Record<string, string> = {}, on = api) =>
  on.request('POST', NAMESPACES, { body: { metadata: { name, labels: labelsOf(modes) } } })
const patchNamespace = (path: string, metadata: object, on = api) =>
  on.request('PATCH', `${NAMESPACES}/${path}`, { type: MERGE, body: { metadata } })
const createPod = (namespace: string, body: Json, on = api) =>
  on.request('POST', `${NAMESPACES}/${namespace}/pods`, { body })

function auditAnnotations({ headers }: ApiResponse): Promise<Json> {
  const read = async () => {
    const lines = readFileSync(join(api.dataDir, 'audit.log'), 'utf8').split('\n').slice(0, -1)
    return lines.map((line) => JSON.parse(line)).find(({ requestId }) => requestId === headers['audit-id'])?.annotations
  }
  return until(read, { what: 'the audit log entry' })
}

test('enforce rejects a pod that is created, applied or dry-run', async () => {
  await createNamespace('locked', { enforce: 'baseline' })
  const [pods, body] = [`${NAMESPACES}/locked/pods`, { apiVersion: 'v1', kind: 'Pod', ...podBody('p', HOST_PID) }]
  for (const response of [
    await api.request('POST', pods, { body }),
    await api.request('POST', `${pods}?dryRun=All`, { body }),
    await api.request('PATCH', `${pods}/p?fieldManager=me`, { body, type: 'application/apply-patch+yaml' }),
  ])
    assert.equal([response.code, response.body.message], [403, `pods "p" is forbidden: violates ${VIOLATION}`])
  const allowed = await createPod('locked', podBody('p'))
  assert.equal([allowed.code, warningsOf(allowed)], [201, ''])
})

test('warn and audit report a violation and admit the pod; a rejection is audited too', async () => {
  await createNamespace('watched', { warn: 'baseline', audit: 'baseline' })
  const admitted = await createPod('watched', podBody('p', HOST_PID))
  assert.equal([admitted.code, warningsOf(admitted)], [201, `299 - "would violate ${VIOLATION}"`])
  const audited = { 'audit-violations': `would violate ${VIOLATION}` }
  assert.equal(await auditAnnotations(admitted), labelsOf({ ...audited, 'enforce-policy': 'privileged:latest' }))
  await patchNamespace('watched', { labels: labelsOf({ enforce: 'baseline' }) })
  const rejected = await createPod('watched', podBody('q', HOST_PID))
  assert.equal(await auditAnnotations(rejected), labelsOf({ ...audited, 'enforce-policy': 'baseline:latest' }))
})

test('a workload whose pods would be rejected is stored with a warning', async () => {
  await createNamespace('workloads', { enforce: 'baseline' })
  const { template } = workloadBody('w', { ...HOST_PID, restartPolicy: 'Never' }).spec
  const metadata = { name: 'w' }
  const bodies = {
    'apps/v1/deployments': workloadBody('w', HOST_PID),
    'apps/v1/daemonsets': workloadBody('w', HOST_PID),
    'apps/v1/statefulsets': workloadBody('w', HOST_PID),
    'batch/v1/jobs': { metadata, spec: { template } },
    'batch/v1/cronjobs': { metadata, spec: { schedule: '* * * * *', jobTemplate: { spec: { template } } } },
  }
  for (const [resource, body] of Object.entries(bodies)) {
    const response = await api.request('POST', `/apis/${resource.replace('v1/', 'v1/namespaces/workloads/')}`, { body })
    assert.equal([response.code, warningsOf(response)], [201, `299 - "would violate ${VIOLATION}"`], resource)
  }
})

test('an invalid label is rejected, but one that is already stored blocks no update', async () => {
  for (const modes of [{ audit: 'restrictd' }, { 'enforce-version': '1.30' }])
    assert.is((await createNamespace('typo', modes)).code, 422)
  await createNamespace('typo')
  assert.is((await patchNamespace('typo', { labels: labelsOf({ enforce: 'Baseline' }) })).code, 422)
  await editStored(api, Namespace as Kind, 'typo', ({ metadata }) =>
    Object.assign(metadata.labels, labelsOf({ warn: 'x' })),
  )
  assert.is((await patchNamespace('typo', { labels: labelsOf({ enforce: 'baseline' }) })).code, 200)
})

test('a stricter label warns about existing pods, which can be managed but cannot start new containers', async () => {
  await createNamespace('tightened')
  for (const body of [podBody('a', HOST_PID), podBody('b', HOST_PID), podBody('c')]) await createPod('tightened', body)
  for (const path of ['tightened?dryRun=All', 'tightened']) {
    const warnings = warningsOf(await patchNamespace(path, { labels: labelsOf({ enforce: 'baseline' }) }))
    assert.match(
      warnings,
      'existing pods in namespace "tightened" violate the new PodSecurity enforce level "baseline:latest"',
    )
    assert.match(warnings, '"a (and 1 other pod): host namespaces"')
  }
  const pods = `${NAMESPACES}/tightened/pods`
  const patch = async (path: string, body: object) =>
    (await api.request('PATCH', `${pods}/${path}`, { type: STRATEGIC, body })).code
  const debug = (privileged: boolean) => ({
    spec: { ephemeralContainers: [{ name: 'e', image: 'app:1', securityContext: { privileged } }] },
  })
  assert.is((await api.request('POST', `${pods}/a/binding`, { body: { target: { name: 'm1' } } })).code, 201)
  assert.is(await patch('a', { metadata: { labels: { a: 'b' } }, spec: { activeDeadlineSeconds: 60 } }), 200)
  assert.is(await patch('a/status', { status: { phase: 'Running' } }), 200)
  assert.is(await patch('a', { spec: { containers: [{ name: 'c', image: 'app:2' }] } }), 403)
  assert.is(await patch('a/ephemeralcontainers', debug(false)), 403)
  assert.is(await patch('c/ephemeralcontainers', debug(true)), 403)
  assert.is(await patch('c/ephemeralcontainers', debug(false)), 200)
})

test('namespaces labeled before the upgrade only warn, and are listed, until their annotation is removed', async () => {
  const dataDir = tempDir()
  {
    await using earlier = await startTestServer({ store: 'embedded', dataDir })
    await createNamespace('old', { enforce: 'baseline' }, earlier)
    await createNamespace('unenforced', { warn: 'baseline' }, earlier)
    // Neither the store nor a backup of an earlier release has this key.
    const operations = [{ do: 'delete', key: '/once/pod-security-namespaces-inactive' } as const]
    await earlier.registry.store.txn({ compare: [], operations })
  }
  {
    await using upgraded = await startTestServer({ store: 'embedded', dataDir })
    await createNamespace('new', { enforce: 'baseline' }, upgraded)
    const { items } = (await upgraded.request('GET', NAMESPACES)).body
    const marked = items.filter(({ metadata }: Json) => metadata.annotations?.[INACTIVE] === 'true')
    assert.equal(
      marked.map(({ metadata }: Json) => metadata.name),
      ['old'],
    )
    const admitted = await createPod('old', podBody('p', HOST_PID), upgraded)
    assert.is(admitted.code, 201)
    assert.match(warningsOf(admitted), `would violate ${VIOLATION}`)
    const command = `kubectl annotate namespace/old ${INACTIVE}-`
    assert.match(warningsOf(admitted), command)
    assert.match((await flotilla(['status'], { kubeconfig: upgraded.kubeconfigPath })).stdout, command)
    const activated = await patchNamespace('old', { annotations: { [INACTIVE]: null } }, upgraded)
    assert.match(warningsOf(activated), '"p: host namespaces"')
  }
  await using restarted = await startTestServer({ store: 'embedded', dataDir })
  for (const namespace of ['old', 'new'])
    assert.is((await createPod(namespace, podBody('q', HOST_PID), restarted)).code, 403)
})

test.run()
