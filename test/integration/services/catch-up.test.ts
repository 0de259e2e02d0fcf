/** The wait of a container's start for the Service rules of its machine. */
import { setImmediate } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createCatchUp } from '../../../node-agent/services/catch-up.ts'
import { startTestServer } from '../../support/api/api-server.ts'

const test = suite('catching up with Services')
const IN = { namespace: 'kube-public' }

for (const outcome of ['applied', 'deleted'])
  test(`a start waits until a changed EndpointSlice is ${outcome}`, async () => {
    await using server = await startTestServer()
    const { admin } = server
    const requests: Promise<unknown>[] = []
    const list: ApiClient['list'] = (kind, options) => {
      const request = admin.list(kind, options)
      requests.push(request)
      return request
    }
    const catchUp = createCatchUp({ ...admin, list })
    const metadata = { name: 'db' }
    const services = [await admin.create(Service, { metadata, spec: { ports: [{ port: 80 }] } }, IN)]
    const empty = await admin.create(EndpointSlice, { metadata, addressType: 'IPv4', endpoints: [] }, IN)
    catchUp.markApplied({ services, slices: [empty] })
    const body = { endpoints: [{ addresses: ['10.244.1.2'] }] }
    const filled = await admin.patch(EndpointSlice, 'db', { ...IN, type: 'merge', body })

    const waiting = catchUp.wait(IN.namespace, new AbortController().signal)
    await Promise.all(requests)
    assert.is(await Promise.race([waiting, setImmediate('waiting')]), 'waiting')

    if (outcome === 'deleted') await admin.delete(EndpointSlice, 'db', IN)
    catchUp.markApplied({ services, slices: outcome === 'deleted' ? [] : [filled] })
    await waiting
  })

test.run()
