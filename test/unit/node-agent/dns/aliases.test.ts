/** The DNS records of Service aliases. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { SERVICE_ALIASES } from '../../../../crds/keys/network.ts'
import type { EndpointSlice, Service } from '../../../../crds/kubernetes/index.ts'
import { buildZone, type LookupResult, lookUp, lookUpInNamespace, RCODE } from '../../../../node-agent/dns/lookup.ts'
import { buildDnsRecords, qualifiedName } from '../../../../node-agent/dns/records.ts'

const test = suite('Service aliases')

function service(name: string, spec: object, aliases: string): Service {
  return {
    metadata: { name, namespace: 'shop', annotations: { [SERVICE_ALIASES]: aliases } },
    spec,
  } as unknown as Service
}

const slice = {
  metadata: { name: 'db', namespace: 'shop', labels: { 'kubernetes.io/service-name': 'db' } },
  endpoints: [{ addresses: ['10.244.1.2'], hostname: 'db-0' }],
} as unknown as EndpointSlice

const ZONE = buildZone(
  buildDnsRecords({
    dnsAddress: '10.96.0.53',
    machines: new Map(),
    slices: [slice],
    services: [
      service('mail', { type: 'ExternalName', externalName: 'smtp.example' }, 'mail_relay,shared'),
      service('web', { clusterIP: '10.96.1.1', ports: [{ port: 80 }] }, 'API.example.com,shared,db,idle,db-0.db,a b'),
      service('db', { clusterIP: 'None' }, 'Shop_DB, shared'),
      service('idle', { clusterIP: 'None' }, 'idle_alias'),
    ],
  }),
)

function summarize(result: LookupResult | undefined): string {
  if (result === undefined) return 'unknown'
  if (result.rcode === RCODE.NXDOMAIN) return 'NXDOMAIN'
  return result.answers.map((answer) => ('data' in answer ? answer.data : '')).join(' ')
}

const resolve = (name: string, type = 'A') => summarize(lookUp(ZONE, qualifiedName(name, 'shop'), type))

test('an alias has the addresses of every Service that lists it', () => {
  assert.is(resolve('shop_db'), '10.244.1.2')
  assert.is(resolve('api.example.com'), '10.96.1.1')
  assert.is(resolve('shared'), '10.96.1.1 10.244.1.2')
  assert.is(resolve('mail_relay'), 'smtp.example')
  assert.is(resolve('shop_db', 'AAAA'), '')
  assert.is(resolve('idle_alias'), 'NXDOMAIN')
})

test('an alias never changes the name of a Service or endpoint, and an invalid one is skipped', () => {
  assert.equal(
    ['db', 'db-0.db', 'idle', 'a b'].map((name) => resolve(name)),
    ['10.244.1.2', '10.244.1.2', 'NXDOMAIN', 'NXDOMAIN'],
  )
})

test("an alias does not end a resolver's search for its parent domains", () => {
  assert.equal([resolve('example.com'), resolve('com')], ['NXDOMAIN', 'NXDOMAIN'])
  assert.is(lookUp(ZONE, 'shop.svc.cluster.local', 'A')?.rcode, RCODE.NOERROR)
})

test('a name without a search domain resolves only within the namespace', () => {
  const query = { name: 'shop_db', type: 'A' }
  assert.equal(lookUpInNamespace(ZONE, 'shop', query)?.answers, [{ ...query, ttl: 5, data: '10.244.1.2' }])
  assert.is(lookUpInNamespace(ZONE, 'other', query), undefined)
  assert.is(lookUpInNamespace(ZONE, 'shop', { name: 'example.com', type: 'A' }), undefined)
})

test.run()
