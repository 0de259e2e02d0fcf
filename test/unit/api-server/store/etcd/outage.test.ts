import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Endpoints } from '../../../../../api-server/store/etcd/endpoints.ts'

const test = suite('etcd endpoints during an outage')

test('an outage is logged once, and its end wakes the waiting watches', async () => {
  let warnings = 0
  const log = { info: () => {}, warn: () => void warnings++ }
  const endpoints = new Endpoints({ urls: ['http://127.0.0.1:1', 'http://127.0.0.1:2'], log })
  for (const outage of [1, 2]) {
    for (let n = 0; n < 5; n++) endpoints.failOver(endpoints.current, 'etcdserver: no leader')
    assert.is(warnings, outage)
    const recovered = endpoints.recovered(600_000).then(() => 'recovered')
    assert.is(await Promise.race([recovered, new Promise((resolve) => setImmediate(resolve, 'waiting'))]), 'waiting')
    endpoints.check(endpoints.current, { header: { cluster_id: '1', revision: '1' } })
    await recovered
  }
  endpoints.close()
})

test('without a recent poll, a failover skips a member that has no connection', () => {
  const urls = [1, 2, 3].map((port) => `http://127.0.0.1:${port}`)
  const endpoints = new Endpoints({ urls: urls.slice(2) })
  Object.defineProperty(endpoints.current, 'connected', { value: true })
  endpoints.update(urls)
  for (const expected of [urls[0], urls[2]]) {
    endpoints.failOver(endpoints.current, 'Deadline exceeded')
    assert.is(endpoints.current.url, expected)
  }
  endpoints.close()
})

test.run()
