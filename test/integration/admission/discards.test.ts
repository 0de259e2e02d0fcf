/** The server refuses an unsafe discard from any client, and lets a machine only report its own copies. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINES_GROUP } from '../../../crds/access/identity.ts'
import { SWITCHED_TOGETHER } from '../../../crds/keys/volumes.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { MACHINES, MERGE } from '../../support/api/raw-api.ts'

const test = suite('requests on DataCopies')
const BASE = '/apis/flotilla.dev/v1/namespaces/kube-system'
const COPIES = `${BASE}/datacopies`
const owner = { kind: 'Unit', namespace: 'kube-system', name: 'db.service' }
const lineage = { id: 'first', operation: 'Creation' }

async function addCopy(server: TestServer, name: string, machineName: string, status: object, spec: object = {}) {
  await server.request('POST', COPIES, { body: { metadata: { name }, spec: { owner, machineName, ...spec } } })
  const body = { status: { state: 'Present', lineage, ...status } }
  assert.is((await server.request('PATCH', `${COPIES}/${name}/status`, { type: MERGE, body })).code, 200)
}

const RESTORED = { lineage: { id: 'second', operation: 'Restore' } }
const RISKS = [
  ['the current one is missing on m2', { state: 'Missing' }, {}],
  ['m2 is not ready', { state: 'Unreachable' }, {}],
  ['was rolled back', { report: { rollback: { detectionTime: '2026-01-01T00:00:00Z' } } }, {}],
  ['newer than the restored backup', RESTORED, { newerThanBackup: '2026-01-01T00:00:00Z' }],
  ['no other copy has its data', {}, { reason: 'LeftBehind' }],
] as const

for (const [refusal, current, kept] of RISKS)
  test(`only a request that names the copy deletes it: ${refusal}`, async () => {
    await using server = await startTestServer()
    await addCopy(server, 'new', 'm2', { role: 'Current', generation: 2, ...current })
    await addCopy(server, 'old', 'm1', { role: 'Kept', generation: 1, reason: 'Moved', replacedBy: 'move', ...kept })
    const move = { metadata: { name: 'move' }, spec: { unitName: owner.name } }
    await server.request('POST', `${BASE}/volumetransfers`, { body: move })
    const patch = (path: string, spec: object) => server.request('PATCH', path, { type: MERGE, body: { spec } })

    const unnamed = await patch(`${COPIES}/old`, { discard: 'IfSafe' })
    const byTransfer = await patch(`${BASE}/volumetransfers/move`, { discardReplaced: true })
    for (const response of [unnamed, byTransfer]) {
      assert.is(response.code, 403)
      assert.match(response.text, refusal)
      assert.match(response.text, 'flotilla volume discard unit/db.service --copy old')
    }
    assert.is((await patch(`${COPIES}/new`, { discard: 'Force' })).code, 403)
    assert.is((await patch(`${COPIES}/old`, { discard: 'Force' })).code, 200)
  })

test('a discard warns of the remaining copies that were switched together', async () => {
  await using server = await startTestServer()
  for (const name of ['data', 'wal']) {
    const metadata = { name, annotations: { [SWITCHED_TOGETHER]: 'data=data,wal=wal' } }
    const spec = { capacity: { storage: '1Gi' }, accessModes: ['ReadWriteOnce'], hostPath: { path: `/srv/${name}` } }
    await server.request('POST', '/api/v1/persistentvolumes', { body: { metadata, spec } })
    const claim = { ...owner, kind: 'PersistentVolumeClaim', name }
    await addCopy(server, name, 'm1', { role: 'Kept', reason: 'Moved' }, { owner: claim, volumeName: name })
  }
  const discard = async (name: string): Promise<string> => {
    const body = { spec: { discard: 'Force' } }
    const { code, headers } = await server.request('PATCH', `${COPIES}/${name}`, { type: MERGE, body })
    assert.is(code, 200)
    return String(headers.warning ?? '')
  }
  assert.match(await discard('data'), /wal was switched together.*--copy wal/)
  assert.is(await discard('wal'), '')
})

test('a machine creates and reports only its own copies, and cannot give them a role', async () => {
  await using server = await startTestServer()
  const pair = await server.pki.issueClient({ commonName: 'machine:m1', organizations: [MACHINES_GROUP] })
  await server.request('POST', MACHINES, { body: { metadata: { name: 'm1' } } })
  await server.request('PATCH', `${MACHINES}/m1/status`, {
    type: MERGE,
    body: { status: { keyHashes: [pair.keyHash] } },
  })
  await addCopy(server, 'other', 'm2', { role: 'Kept' })
  const machine = server.caller(pair)
  const create = async (name: string, spec: object) =>
    (await server.request('POST', COPIES, { as: machine, body: { metadata: { name }, spec } })).code
  const patch = async (path: string, body: object) =>
    (await server.request('PATCH', `${COPIES}/${path}`, { as: machine, type: MERGE, body })).code
  const report = { status: { report: { state: 'Present' } } }
  const claim = { ...owner, kind: 'PersistentVolumeClaim' }

  assert.is(await create('own', { owner, machineName: 'm1' }), 201)
  assert.is(await patch('own/status', report), 200)
  assert.is(await create('elsewhere', { owner, machineName: 'm2' }), 403)
  assert.is(await create('claim', { owner: claim, machineName: 'm1', volumeName: 'pv' }), 403)
  assert.is(await patch('own/status', { status: { role: 'Current' } }), 403)
  assert.is(await patch('other/status', report), 403)
  assert.is(await patch('other', { spec: { discard: 'Force' } }), 403)
})

test.run()
