/** DNS responses on the wire: the names of Services, endpoints and machines, and truncation. */
import * as dnsPacket from 'dns-packet'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { EndpointSlice, Service } from '../../../../crds/kubernetes/index.ts'
import { buildZone, lookUp } from '../../../../node-agent/dns/lookup.ts'
import { readQuery, type Transport, writeReply } from '../../../../node-agent/dns/message.ts'
import { buildDnsRecords } from '../../../../node-agent/dns/records.ts'
import { parseResolvConf } from '../../../../node-agent/dns/resolv-conf.ts'

const test = suite('DNS responses')

const service = (name: string, spec: object): Service =>
  ({ apiVersion: 'v1', kind: 'Service', metadata: { name, namespace: 'default' }, spec }) as Service
const slice = (name: string, endpoints: readonly object[], ports: readonly object[] = []): EndpointSlice =>
  ({
    metadata: { name, namespace: 'default', labels: { 'kubernetes.io/service-name': name } },
    endpoints,
    ports,
  }) as never

const MANY = Array.from({ length: 60 }, (_, at) => `10.244.3.${at + 2}`)
const NAMES = buildZone(
  buildDnsRecords({
    dnsAddress: '10.96.0.53',
    services: [
      service('web', { clusterIP: '10.96.1.1', ports: [{ name: 'http', port: 80, protocol: 'TCP' }, { port: 81 }] }),
      service('db', { clusterIP: 'None' }),
      service('many', { clusterIP: 'None' }),
      service('nobody', { clusterIP: 'None' }),
      service('alias', { type: 'ExternalName', externalName: 'web.default.svc.cluster.local' }),
      service('outside', { type: 'ExternalName', externalName: 'Example.com.' }),
      service('round', { type: 'ExternalName', externalName: 'round.default.svc.cluster.local' }),
    ],
    slices: [
      slice(
        'db',
        [
          { addresses: ['10.244.1.2'], hostname: 'db-0' },
          { addresses: ['10.244.2.2'], conditions: { ready: true } },
          { addresses: ['10.244.2.3'], conditions: { ready: false } },
        ],
        [{ name: 'sql', port: 5432, protocol: 'TCP' }],
      ),
      slice(
        'many',
        [...MANY, ...MANY].map((address) => ({ addresses: [address] })),
      ),
      slice('nobody', [{ addresses: ['10.244.2.4'], conditions: { ready: false } }]),
    ],
    machines: new Map([['m1', '192.0.2.1']]),
  }),
)

const DB = 'db.default.svc.cluster.local'
const WEB = 'web.default.svc.cluster.local'

/** `CODE answers | additionals`, or `elsewhere` if the query is forwarded. */
function describe(name: string, type: string): string {
  const found = lookUp(NAMES, name, type)
  if (found === undefined) return 'elsewhere'
  const text = (record: dnsPacket.Answer) => {
    const { data } = record as { data: unknown }
    if (typeof data === 'string') return data
    const { port, target } = data as dnsPacket.SrvData
    return `${port} ${target}`
  }
  const code = ['NOERROR', '', 'SERVFAIL', 'NXDOMAIN'][found.rcode]
  const more = found.additionals?.length ? ['|', ...found.additionals.map(text)] : []
  return [code, ...found.answers.map(text), ...more, ...(found.next ? ['→', found.next] : [])].join(' ')
}

const QUESTIONS: readonly (readonly [name: string, type: string, expected: string])[] = [
  [WEB, 'A', 'NOERROR 10.96.1.1'],
  [WEB, 'AAAA', 'NOERROR'],
  [WEB, 'UNKNOWN_65', 'NOERROR'],
  [`_http._tcp.${WEB}`, 'SRV', `NOERROR 80 ${WEB} | 10.96.1.1`],
  [`_http._udp.${WEB}`, 'SRV', 'NXDOMAIN'],
  ['1.1.96.10.in-addr.arpa', 'PTR', `NOERROR ${WEB}`],
  ['9.1.96.10.in-addr.arpa', 'PTR', 'NXDOMAIN'],
  ['1.2.0.192.in-addr.arpa', 'PTR', 'elsewhere'],
  [DB, 'A', 'NOERROR 10.244.1.2 10.244.2.2'],
  [`db-0.${DB}`, 'A', 'NOERROR 10.244.1.2'],
  ['2.1.244.10.in-addr.arpa', 'PTR', `NOERROR db-0.${DB}`],
  [`_sql._tcp.${DB}`, 'SRV', `NOERROR 5432 db-0.${DB} 5432 10-244-2-2.${DB} | 10.244.1.2 10.244.2.2`],
  [DB, 'SRV', `NOERROR 5432 db-0.${DB} 5432 10-244-2-2.${DB} | 10.244.1.2 10.244.2.2`],
  [`db-0.${DB}`, 'SRV', `NOERROR 5432 db-0.${DB} | 10.244.1.2`],
  ['nobody.default.svc.cluster.local', 'A', 'NXDOMAIN'],
  ['alias.default.svc.cluster.local', 'A', `NOERROR ${WEB} 10.96.1.1`],
  ['alias.default.svc.cluster.local', 'CNAME', `NOERROR ${WEB}`],
  ['outside.default.svc.cluster.local', 'A', 'NOERROR Example.com → example.com'],
  ['round.default.svc.cluster.local', 'A', 'SERVFAIL'],
  ['default.svc.cluster.local', 'A', 'NOERROR'],
  ['cluster.local', 'NS', 'NOERROR'],
  ['web.other.svc.cluster.local', 'A', 'NXDOMAIN'],
  ['10-244-1-2.default.pod.cluster.local', 'A', 'NOERROR 10.244.1.2'],
  ['10-244-1-999.default.pod.cluster.local', 'A', 'NXDOMAIN'],
  ['dns-version.cluster.local', 'TXT', 'NOERROR 1.1.0'],
  ['m1.machines.flotilla', 'A', 'NOERROR 192.0.2.1'],
  ['m2.machines.flotilla', 'A', 'NXDOMAIN'],
  ['web', 'A', 'NXDOMAIN'],
  ['example.com', 'A', 'elsewhere'],
  ['constructor', 'A', 'NXDOMAIN'],
]

test('Services, their endpoints and machines have the names that Kubernetes gives them', () => {
  for (const [name, type, expected] of QUESTIONS) assert.is(describe(name, type), expected, `${name} ${type}`)
})

test('answers are rotated', () => {
  const first = (turn: number) => lookUp(NAMES, DB, 'A', turn)?.answers[0] as dnsPacket.StringAnswer
  assert.equal(
    [0, 1, 2].map((turn) => first(turn).data),
    ['10.244.1.2', '10.244.2.2', '10.244.1.2'],
  )
})

interface QueryOptions {
  readonly name?: string
  readonly transport?: Transport
  readonly ednsBytes?: number
  readonly flags?: number
}

function sendQuery({ name = WEB, transport = 'udp', ednsBytes, flags = dnsPacket.RECURSION_DESIRED }: QueryOptions) {
  const edns = {
    type: 'OPT',
    name: '.',
    udpPayloadSize: ednsBytes,
    flags: 0,
    options: [],
  } as unknown as dnsPacket.Answer
  const additionals = ednsBytes === undefined ? [] : [edns]
  const packet = dnsPacket.encode({ type: 'query', id: 7, flags, questions: [{ name, type: 'A' }], additionals })
  const query = readQuery(packet, transport)
  const found = query && lookUp(NAMES, query.name, query.type)
  if (query === undefined || found === undefined) throw new Error('no answer')
  const bytes = writeReply(query, found)
  return { bytes, ...dnsPacket.decode(bytes) }
}

test('a response fits the size that the client accepts, and is marked if truncated', () => {
  const name = 'many.default.svc.cluster.local'
  const cases: readonly (readonly [request: QueryOptions, count: number, isCut: boolean, maxBytes: number])[] = [
    [{}, 29, true, 512],
    [{ ednsBytes: 100 }, 28, true, 512],
    [{ ednsBytes: 1_232 }, 60, false, 1_232],
    [{ ednsBytes: 65_535 }, 60, false, 1_232],
    [{ transport: 'tcp' }, 60, false, 65_535],
  ]
  for (const [request, count, isCut, maxBytes] of cases) {
    const { answers = [], flag_tc, bytes } = sendQuery({ ...request, name })
    assert.equal([answers.length, flag_tc], [count, isCut], JSON.stringify(request))
    assert.ok(bytes.length <= maxBytes, `${bytes.length} bytes`)
  }
})

test('the question and ID are echoed unchanged', () => {
  const { id, questions, answers = [] } = sendQuery({ name: 'WeB.default.SVC.cluster.local' })
  assert.equal([id, questions?.[0]?.name], [7, 'WeB.default.SVC.cluster.local'])
  assert.equal(
    answers.map((answer) => [answer.name, 'ttl' in answer && answer.ttl]),
    [['WeB.default.SVC.cluster.local', 5]],
  )
})

test('an invalid query gets an error, and a packet that is not a query gets no response', () => {
  const good = dnsPacket.encode({ type: 'query', id: 7, questions: [{ name: 'a.b', type: 'A' }] })
  const changed = (at: number, value: number) => Buffer.from(good).fill(value, at, at + 1)
  const rcode = (packet: Buffer) => {
    const query = readQuery(packet, 'udp')
    return query && writeReply(query, { rcode: query.rcode, answers: [] }).readUInt8(3) & 0xf
  }
  const transfer = dnsPacket.encode({ type: 'query', questions: [{ name: 'cluster.local', type: 'AXFR' }] })
  assert.equal(
    [good, changed(2, 0x80), changed(2, 0x20), changed(5, 2), changed(12, 60), changed(12, 0xc0), good.subarray(0, 14)]
      .concat(good.subarray(0, 5), transfer)
      .map(rcode),
    [0, undefined, 4, 1, 1, 1, 1, undefined, 5],
  )
})

test('name servers are parsed from resolv.conf', () => {
  const text =
    '# nameserver 192.0.2.9\nnameserver 192.0.2.1\n nameserver\t2001:db8::1 \nnameserver 192.0.2.1\nnameserver host\n'
  assert.equal(parseResolvConf(text).nameservers, ['192.0.2.1', '2001:db8::1'])
  const { searches, options } = parseResolvConf('domain a\nsearch b. . c # d\noptions ndots:2 rotate\noptions ndots:3')
  assert.equal(searches, ['b', 'c'])
  assert.equal(Object.fromEntries(options), { ndots: '3', rotate: '' })
})

test.run()
