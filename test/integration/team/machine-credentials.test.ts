/** A machine reads only the records of its own work, and cannot give itself a restricted label. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { FLOTILLA_KINDS } from '../../../crds/index.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { bindRole, MACHINES, MERGE } from '../../support/api/raw-api.ts'

const test = suite('credentials of machines')
const FLOTILLA = '/apis/flotilla.dev/v1'
const IN_DEFAULT = `${FLOTILLA}/namespaces/default`
const source = { kind: 'PersistentVolumeClaim', name: 'data' }
let api: TestServer

test.before(async () => {
  api = await startTestServer()
  for (const name of ['m1', 'm2']) await create(MACHINES, name, {})
})
test.after(() => api?.[Symbol.asyncDispose]())

const headersOf = (machine: string) => ({
  'impersonate-user': `machine:${machine}`,
  'impersonate-group': MACHINES_GROUP,
})
const read = async (machine: string, path: string) =>
  (await api.request('GET', path, { headers: headersOf(machine) })).code

async function create(collection: string, name: string, spec: object, status?: object): Promise<void> {
  const { code, text } = await api.request('POST', collection, { body: { metadata: { name }, spec } })
  assert.is(code, 201, text)
  if (status) await setStatus(`${collection}/${name}`, status)
}

async function setStatus(path: string, status: object): Promise<void> {
  const { code, text } = await api.request('PATCH', `${path}/status`, { type: MERGE, body: { status } })
  assert.is(code, 200, text)
}

test('a machine lists only the kinds that every agent needs', async () => {
  const readable: string[] = []
  for (const { plural } of FLOTILLA_KINDS)
    if ((await read('m1', `${FLOTILLA}/${plural}`)) === 200) readable.push(plural)
  assert.equal(readable.toSorted(), ['dnsnames', 'loadedimages', 'machines', 'subnets', 'units', 'updatepolicies'])
})

for (const [plural, spec, field] of [
  ['restoretests', { source }, 'status'],
  ['volumebackups', { source }, 'status'],
  ['volumetransfers', { claimName: 'data' }, 'status'],
  ['datacopies', { owner: { ...source, namespace: 'default' }, machineName: 'm2', volumeName: 'record' }, 'spec'],
] as const)
  test(`a machine reads only its own ${plural}`, async () => {
    const status = field === 'status' ? { machineName: 'm2', phase: 'Failed' } : undefined
    await create(`${IN_DEFAULT}/${plural}`, 'record', spec, status)
    const object = `${IN_DEFAULT}/${plural}/record`
    const selector = `?fieldSelector=${field}.machineName`
    for (const path of [object, `${FLOTILLA}/${plural}${selector}=m2`])
      assert.equal([await read('m1', path), await read('m2', path)], [403, 200], path)
    for (const path of [`${object}/status`, `${object}${selector}=m1`, `${FLOTILLA}/${plural}${selector}!=m1`])
      assert.is(await read('m1', path), 403, path)
  })

test('a backup or restore lets its machine read its inputs until it ends', async () => {
  await create(`${FLOTILLA}/backuprepositories`, 'default', { url: 'rest:http://backup.invalid/' })
  await create(`${FLOTILLA}/backuppolicies`, 'dumps', { claims: {} })
  const group = { id: 'set', backupNames: ['first', 'deleted'] }
  const running = { machineName: 'm2', phase: 'Running', policyName: 'dumps', group }
  await create(`${IN_DEFAULT}/volumebackups`, 'first', { source }, running)
  const backup = `${IN_DEFAULT}/volumebackups/first`
  const inputs = [`${FLOTILLA}/backuprepositories/default`, `${FLOTILLA}/backuppolicies/dumps`, backup]
  const readInputs = (machine: string) => Promise.all(inputs.map((path) => read(machine, path)))
  assert.equal(await readInputs('m1'), [403, 403, 403])
  assert.equal(await readInputs('m2'), [200, 200, 200])
  assert.is(await read('m2', `${IN_DEFAULT}/volumebackups/deleted`), 404)

  await setStatus(backup, { phase: 'Completed' })
  const restore = { claimName: 'data', backupName: 'first' }
  await create(`${IN_DEFAULT}/volumetransfers`, 'restore', restore, { machineName: 'm1', phase: 'Copying' })
  assert.equal(await readInputs('m1'), [200, 403, 200])
  assert.equal(await readInputs('m2'), [403, 403, 200])
})

test('a machine cannot add, change or remove a restricted label, even if a role lets it patch its Node', async () => {
  const zone = 'node-restriction.kubernetes.io/zone'
  const label = (path: string, labels: object, headers = {}) =>
    api.request('PATCH', path, { type: MERGE, body: { metadata: { labels } }, headers })
  await bindRole(api, 'm1', 'cluster-admin', 'machine:m1')
  assert.is((await label(`${MACHINES}/m1`, { [zone]: 'public' })).code, 200)
  for (const path of [`${MACHINES}/m1`, '/api/v1/nodes/m1']) {
    for (const labels of [{ [zone]: 'secure' }, { [zone]: null }, { [`example.com.${zone}`]: '' }]) {
      assert.match((await label(path, labels, headersOf('m1'))).text, 'not allowed to modify labels')
      await label(`${path}/status`, labels, headersOf('m1'))
    }
    assert.is((await label(path, { disk: 'ssd' }, headersOf('m1'))).code, 200)
  }
  const { labels } = (await api.request('GET', `${MACHINES}/m1`)).body.metadata
  assert.equal([labels[zone], labels[`example.com.${zone}`]], ['public', undefined])
})

test.run()
