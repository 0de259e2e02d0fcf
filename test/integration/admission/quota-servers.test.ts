import * as assert from 'uvu/assert'
import { startTestServer } from '../../support/api/api-server.ts'
import { NAMESPACES } from '../../support/api/raw-api.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('ResourceQuota on two servers over one etcd', { needs: ['etcd'] })

test('100 concurrent creates fill the quota exactly', async () => {
  await using etcd = await startEtcd()
  const start = () => startTestServer({ store: 'etcd', etcd: { endpoints: [etcd.url] }, dataDir: tempDir() })
  await using first = await start()
  await using second = await start()
  const at = `${NAMESPACES}/default`
  await first.request('POST', `${at}/resourcequotas`, {
    body: { metadata: { name: 'q' }, spec: { hard: { 'count/leases.coordination.k8s.io': '37' } } },
  })
  await second.request('GET', `${at}/resourcequotas/q`)
  const leases = '/apis/coordination.k8s.io/v1/namespaces/default/leases'
  const create = (_: unknown, index: number) =>
    (index % 2 ? first : second).request('POST', leases, { body: { metadata: { name: `l${index}` } } })
  const codes = (await Promise.all(Array.from({ length: 100 }, create))).map(({ code }) => code)
  assert.equal(
    [201, 403].map((code) => codes.filter((one) => one === code).length),
    [37, 63],
  )
  assert.is((await second.request('GET', leases)).body.items.length, 37)
  assert.equal(Object.values((await first.request('GET', `${at}/resourcequotas/q`)).body.status.used), ['37'])
})

test.run()
