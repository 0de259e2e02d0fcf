import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Metadata } from '../../../../crds/kind/kind.ts'
import { addressesOf } from '../../../../lib/client/known-servers.ts'
import { createServerList, raceServers } from '../../../../lib/client/server-list.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('order of the API servers')
const [a, b, c] = ['a', 'b', 'c'].map((host) => ({ host, port: 6443 })) as [Server, Server, Server]
type Server = { readonly host: string; readonly port: number }
const order = (list: { inOrder(): readonly Server[] }) =>
  list
    .inOrder()
    .map(({ host }) => host)
    .join('')

test('the last server that responded is tried first, and a failed one last', async () => {
  const clock = createFakeClock()
  const list = createServerList([a, b, c], clock)
  assert.is(order(list), 'abc')
  list.recordSuccess(c)
  assert.is(order(list), 'cab')
  list.recordFailure(c)
  assert.is(order(list), 'abc')
  await clock.advance(5_000)
  assert.is(order(list), 'cab', 'after a while it is as good as before')
})

test('the next server is dialed later while handshakes are slow', () => {
  const list = createServerList([a, b], createFakeClock())
  const after = (tookMs: number) => {
    list.recordSuccess(a, tookMs)
    return list.fallbackDelayMs(a)
  }
  assert.equal([5, 400, 2_900, 5].map(after), [300, 800, 2_000, 300])
})

test('slow handshakes do not prolong the wait for a server that was unreachable', async () => {
  const clock = createFakeClock()
  const list = createServerList([a, b], clock)
  await raceServers(list, (server) => (server === a ? Promise.reject(new Error('EHOSTUNREACH')) : Promise.resolve()))
  list.recordSuccess(b, 1_000)
  await clock.advance(5_000)
  list.recordFailure(b)
  assert.is(order(list), 'ab', 'a timeout on the slow server puts the dead one first')
  assert.equal([a, b].map(list.fallbackDelayMs), [300, 2_000])

  await raceServers(list, () => Promise.resolve())
  list.recordSuccess(b, 1_000)
  assert.is(list.fallbackDelayMs(a), 2_000, 'it is reachable again')
})

test('servers are still tried when all have failed', () => {
  const list = createServerList([a, b], createFakeClock())
  list.recordFailure(a)
  list.recordFailure(b)
  assert.is(order(list), 'ab')
})

test('a new list keeps the state of remaining servers and has no duplicates', () => {
  const list = createServerList([a, b], createFakeClock())
  list.recordFailure(a)
  list.replace([a, c, c, b])
  assert.is(order(list), 'cba')
})

test('addresses come from the EndpointSlice, those that are not ready last', () => {
  const endpoints = [{ addresses: ['10.0.0.1'], conditions: { ready: false } }, { addresses: ['10.0.0.2', '10.0.0.3'] }]
  const metadata = { name: 'flotilla', namespace: 'default' } as Metadata
  const slice = { metadata, endpoints, ports: [{ name: 'https', protocol: 'TCP' as const, port: 7443 }] }
  const ofOthers = { ...slice, metadata: { ...metadata, name: 'web' } }
  const found = addressesOf([ofOthers, slice])
  assert.equal(
    found.map(({ host, port, serverName }) => `${host}:${port} ${serverName}`),
    ['10.0.0.2:7443 flotilla', '10.0.0.3:7443 flotilla', '10.0.0.1:7443 flotilla'],
  )
})

test("a user's Service named flotilla provides no API servers", () => {
  const slice = (name: string, labels: Readonly<Record<string, string>>, host: string) => {
    const metadata = { name, namespace: 'default', labels } as unknown as Metadata
    return {
      metadata,
      endpoints: [{ addresses: [host] }],
      ports: [{ name: 'https', protocol: 'TCP' as const, port: 7443 }],
    }
  }
  const by = (who: string, more = {}) => ({ 'endpointslice.kubernetes.io/managed-by': who, ...more })
  const ofService = { 'kubernetes.io/service-name': 'flotilla' }
  const found = addressesOf([
    slice('flotilla', by('api-server.flotilla.dev'), '10.0.0.1'),
    slice('flotilla-ipv4-7443', by('api-server.flotilla.dev'), '10.0.0.2'),
    slice('flotilla-ipv6-7443', by('api-server.flotilla.dev', ofService), '10.0.0.3'),
    slice('flotilla-x7k2q', by('endpointslice-controller.k8s.io', ofService), '10.244.1.2'),
    slice('by-hand', ofService, '192.0.2.1'),
    slice('kubernetes', by('api-server.flotilla.dev'), '10.0.0.4'),
  ])
  assert.equal(
    found.map(({ host }) => host),
    ['10.0.0.1', '10.0.0.2', '10.0.0.3'],
  )
})

test.run()
