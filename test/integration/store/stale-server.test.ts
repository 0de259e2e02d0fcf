import * as assert from 'uvu/assert'
import { startTestServer } from '../../support/api/api-server.ts'
import { JSON_PATCH, MERGE, NAMESPACES } from '../../support/api/raw-api.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { openFaultyNetwork } from '../../support/network/faulty-network.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('a server that is cut off from etcd', { needs: ['etcd'] })
const MAPS = `${NAMESPACES}/default/configmaps`

test('a server neither rejects nor acknowledges a write based on its stale cache', async () => {
  await using etcd = await startEtcd()
  await using network = await openFaultyNetwork(Number(new URL(etcd.url).port))
  const connection = (url: string) => ({ endpoints: [url], timeouts: { attemptMs: 2_000, callMs: 5_000 } })
  const start = (url: string) => startTestServer({ store: 'etcd', etcd: connection(url), dataDir: tempDir() })
  await using current = await start(etcd.url)
  for (const name of ['changed', 'tested'])
    await current.request('POST', MAPS, { body: { metadata: { name }, data: { value: 'old' } } })
  await current.request('POST', MAPS, { body: { metadata: { name: 'recreated', finalizers: ['example.com/hold'] } } })
  await current.request('DELETE', `${MAPS}/recreated`)
  await using stale = await start(`http://127.0.0.1:${network.port}`)
  network.swallow()
  const set = (value: string) => ({ type: MERGE, body: { data: { value } } })
  for (const name of ['changed', 'tested']) await current.request('PATCH', `${MAPS}/${name}`, set('new'))
  await current.request('PATCH', `${MAPS}/recreated`, { type: MERGE, body: { metadata: { finalizers: null } } })
  for (const name of ['recreated', 'added']) await current.request('POST', MAPS, { body: { metadata: { name } } })
  await current.request('POST', NAMESPACES, { body: { metadata: { name: 'added' } } })
  await current.request('POST', '/apis/flotilla.dev/v1/machines', { body: { metadata: { name: 'added' } } })
  const responses = await Promise.all([
    stale.request('DELETE', `${MAPS}/added`),
    stale.request('PATCH', '/api/v1/nodes/added', { type: MERGE, body: { spec: { unschedulable: true } } }),
    stale.request('POST', `${NAMESPACES}/added/configmaps`, { body: { metadata: { name: 'a' } } }),
    stale.request('PATCH', `${MAPS}/changed`, set('old')),
    stale.request('DELETE', `${MAPS}/recreated`),
    stale.request('PATCH', `${MAPS}/tested`, {
      type: JSON_PATCH,
      body: [{ op: 'test', path: '/data/value', value: 'new' }],
    }),
  ])
  await network.shut()
  assert.equal(
    responses.map(({ code }) => code),
    [503, 503, 503, 503, 503, 503],
  )
})

test.run()
