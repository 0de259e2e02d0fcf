/** The frontends, nftables elements and stale connections of Services on one machine. */

import { deepStrictEqual } from 'node:assert'
import * as fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { PORT_CLAIMS } from '../../../../crds/keys/network.ts'
import type { EndpointSlice, Service } from '../../../../crds/kubernetes/index.ts'
import { parseRange } from '../../../../crds/subnet/ipv4-range.ts'
import { recordPortClaims } from '../../../../lib/domain/ports/claims.ts'
import { diffElements, type Elements, formatChanges, readListing } from '../../../../node-agent/network/listing.ts'
import { TABLE } from '../../../../node-agent/network/rules.ts'
import { changedEndpoints, parseConntrack, staleFlows } from '../../../../node-agent/services/connections.ts'
import { buildElements } from '../../../../node-agent/services/elements.ts'
import { type ListensAt, type ServiceState, statesOf } from '../../../../node-agent/services/endpoints.ts'
import { createFrontendIndex } from '../../../../node-agent/services/frontend-index.ts'
import { type Frontend, frontendKey } from '../../../../node-agent/services/frontends.ts'
import { propertyRuns } from '../../../support/inputs/input-counts.ts'
import { SERVICE_NETWORK } from '../../../support/network/service-network.ts'

const test = suite('Services on a machine')

type Spec = Partial<Service['spec']>
type Endpoint = EndpointSlice['endpoints'][number]

const LISTENS: Readonly<Record<string, string>> = {
  'tcp 7001': '127.0.0.1',
  'tcp 4001': '127.0.0.1',
  'tcp 22': '0.0.0.0',
  'tcp 7003': '0.0.0.0',
}
const MACHINE = {
  machineName: 'm1',
  services: { ...SERVICE_NETWORK, remoteHosts: ['10.96.200.2'] },
  gateway: '10.244.1.1',
  addresses: ['192.0.2.1'],
  range: parseRange('10.244.1.0/24') ?? { first: 0, length: 0 },
  fleet: { ranges: [parseRange('10.244.0.0/16') ?? { first: 0, length: 0 }], addresses: new Set(['192.0.2.2']) },
}
const DECLARED = [7001, 7003].map((port) => ({ protocol: 'tcp' as const, port }))
const listensAt: ListensAt = (protocol, port) => LISTENS[`${protocol} ${port}`]
const FACTS = { machine: MACHINE, unitPorts: DECLARED, listensAt }
const [NEAR, FAR] = ['10.244.1.2', '10.244.2.2']

function service(name: string, spec: Spec, at = 1): Service {
  const metadata = { name, namespace: 'default', creationTimestamp: `2020-01-01T00:00:0${at}Z` }
  return { apiVersion: 'v1', kind: 'Service', metadata, spec: spec as Service['spec'] }
}

function slice(name: string, endpoints: readonly (string | Endpoint)[], port: object = { port: 8080 }): EndpointSlice {
  const metadata = { name, namespace: 'default', labels: { 'kubernetes.io/service-name': name } }
  const all = endpoints.map((each) => (typeof each === 'string' ? { addresses: [each] } : each))
  const ports = [{ name: '', protocol: 'TCP', ...port }]
  return {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata,
    addressType: 'IPv4',
    endpoints: all,
    ports,
  }
}

/** `ADDRESS:PORT → ENDPOINT…`, with ` | ` before those for callers from inside; `~` marks masquerading. */
function shown(services: readonly Service[], slices: readonly EndpointSlice[]): string[] {
  const text = ({ address, port, protocol, endpoints, internalEndpoints, isMasqueraded }: Frontend) => {
    const at = `${address}:${port}${protocol === 'udp' ? '/udp' : ''}`
    const others = internalEndpoints ? ` | ${internalEndpoints.join(' ')}` : ''
    return `${at} ${isMasqueraded ? '~>' : '->'} ${endpoints.join(' ')}${others}`.replaceAll(' . ', ':')
  }
  const { frontends } = createFrontendIndex()(statesOf(services, slices), FACTS)
  return [...frontends.values()].map(text)
}

const CLUSTER = '10.96.1.1'
const ports: NonNullable<Service['spec']['ports']> = [{ port: 80, protocol: 'TCP' }]
const notReady = { ready: false }

const FRONTS: readonly (readonly [
  what: string,
  spec: Spec,
  slices: readonly EndpointSlice[],
  expected: readonly string[],
])[] = [
  [
    'one address',
    { clusterIP: CLUSTER, ports },
    [slice('web', [NEAR, FAR])],
    [`${CLUSTER}:80 -> ${NEAR}:8080 ${FAR}:8080`],
  ],
  [
    'a preferred unit on loopback leaves external clients the other endpoints',
    { clusterIP: CLUSTER, type: 'NodePort', ports: [{ port: 80, protocol: 'TCP', nodePort: 30_080 }] },
    [slice('web', [{ addresses: [MACHINE.gateway], hints: { forNodes: [{ name: 'm1' }] } }, FAR], { port: 7001 })],
    [
      `${MACHINE.gateway}:7001 -> 127.0.0.1:7001`,
      `${CLUSTER}:80 -> 127.0.0.1:7001`,
      `192.0.2.1:30080 ~> ${FAR}:7001 | 127.0.0.1:7001`,
    ],
  ],
  ['no endpoints', { clusterIP: CLUSTER, ports }, [], [`${CLUSTER}:80 -> `]],
  ['headless', { clusterIP: 'None', ports }, [slice('web', [NEAR])], []],
  [
    'only ready endpoints',
    { clusterIP: CLUSTER, ports },
    [slice('web', [NEAR, { addresses: [FAR], conditions: notReady }])],
    [`${CLUSTER}:80 -> ${NEAR}:8080`],
  ],
  [
    'terminating endpoints when none is ready',
    { clusterIP: CLUSTER, ports },
    [slice('web', [{ addresses: [FAR], conditions: { ready: false, serving: true, terminating: true } }])],
    [`${CLUSTER}:80 -> ${FAR}:8080`],
  ],
  [
    'node port',
    { clusterIP: CLUSTER, type: 'NodePort', ports: [{ port: 80, protocol: 'TCP', nodePort: 30_080 }] },
    [slice('web', [FAR])],
    [`${CLUSTER}:80 -> ${FAR}:8080`, `192.0.2.1:30080 ~> ${FAR}:8080`],
  ],
  [
    'balanced',
    { clusterIP: CLUSTER, type: 'LoadBalancer', ports },
    [slice('web', [FAR])],
    [`${CLUSTER}:80 -> ${FAR}:8080`, `192.0.2.1:80 ~> ${FAR}:8080`],
  ],
  ['another load balancer class', { type: 'LoadBalancer', loadBalancerClass: 'x/y', ports }, [slice('web', [FAR])], []],
  [
    'a load balancer with source ranges',
    { type: 'LoadBalancer', loadBalancerSourceRanges: ['192.0.2.0/24'], ports },
    [slice('web', [FAR])],
    [],
  ],
  [
    'a port of the machine itself',
    { type: 'LoadBalancer', ports: [{ port: 22, protocol: 'TCP' }] },
    [slice('web', [FAR])],
    [],
  ],
  [
    'external, of this machine alone',
    { externalIPs: ['198.51.100.1'], externalTrafficPolicy: 'Local', ports },
    [slice('web', [NEAR, FAR])],
    [`198.51.100.1:80 -> ${NEAR}:8080 | ${NEAR}:8080 ${FAR}:8080`],
  ],
  [
    'a local unit',
    { clusterIP: CLUSTER, ports },
    [slice('web', ['10.244.1.1'], { port: 7001 })],
    ['10.244.1.1:7001 -> 127.0.0.1:7001', `${CLUSTER}:80 -> 127.0.0.1:7001`],
  ],
  [
    'a local unit, from outside',
    { externalIPs: ['198.51.100.1'], ports },
    [slice('web', ['10.244.1.1'], { port: 7001 })],
    ['10.244.1.1:7001 -> 127.0.0.1:7001', '198.51.100.1:80 ~>  | 127.0.0.1:7001'],
  ],
  [
    'a remote unit',
    { clusterIP: CLUSTER, ports },
    [slice('web', ['10.244.2.1'], { port: 7001 })],
    [`${CLUSTER}:80 -> 10.244.2.1:7001`],
  ],
  [
    'a loopback port that no unit declares',
    { clusterIP: CLUSTER, ports },
    [slice('web', ['10.244.1.1'], { port: 4001 })],
    [`${CLUSTER}:80 -> `],
  ],
  [
    'a declared port with another protocol',
    { clusterIP: CLUSTER, ports: [{ port: 80, protocol: 'UDP' }] },
    [slice('web', ['10.244.1.1'], { port: 7001, protocol: 'UDP' })],
    [`${CLUSTER}:80/udp -> `],
  ],
  [
    'loopback, link-local, unspecified and Service addresses as endpoints',
    { clusterIP: CLUSTER, ports },
    [slice('web', ['127.0.0.1', '127.8.8.8', '169.254.7.7', '0.0.0.0', '10.96.0.53', '224.0.0.1'])],
    [`${CLUSTER}:80 -> `],
  ],
  [
    'external IPs of pods, of other machines and of the link',
    { externalIPs: [FAR, '10.244.1.1', '192.0.2.2', '169.254.7.7'], ports },
    [slice('web', [NEAR])],
    [],
  ],
  [
    'a port of the machine, although a slice lists it',
    { type: 'LoadBalancer', externalIPs: ['192.0.2.1'], ports: [{ port: 22, protocol: 'TCP' }] },
    [slice('web', [FAR, '192.0.2.1', '10.244.1.1'], { port: 22 })],
    [],
  ],
  [
    'the port of a unit, for a Service that leads to it',
    { type: 'LoadBalancer', ports: [{ port: 7003, protocol: 'TCP' }] },
    [slice('web', ['10.244.1.1'], { port: 7003 })],
    ['10.244.1.1:7003 -> 192.0.2.1:7003', '192.0.2.1:7003 ~> 192.0.2.1:7003'],
  ],
  [
    'the port of a unit, for a Service that leads elsewhere',
    { type: 'LoadBalancer', ports: [{ port: 7003, protocol: 'TCP' }] },
    [slice('web', [FAR]), slice('other', ['10.244.1.1'], { port: 7003 })],
    ['10.244.1.1:7003 -> 192.0.2.1:7003'],
  ],
  [
    'SCTP',
    { clusterIP: CLUSTER, ports: [{ port: 80, protocol: 'SCTP' }] },
    [slice('web', [NEAR], { protocol: 'SCTP', port: 1 })],
    [],
  ],
]

for (const [what, spec, slices, expected] of FRONTS)
  test(`frontends: ${what}`, () => assert.equal(shown([service('web', spec)], slices), expected))

test("invalid addresses and ports are not written, nor are the fleet's own addresses", () => {
  const externalIPs = [
    'localhost',
    '1.2.3',
    '127.0.0.1',
    '0.0.0.0',
    '255.255.255.255',
    '10.96.0.1',
    '::1',
    '1.2.3.4 ; flush',
  ]
  const wrong = [
    service('a', { clusterIP: '10.96.1.1; x', externalIPs, ports }),
    service('b', { clusterIP: '10.96.0.1', ports }),
    service('other-machine', { clusterIP: '10.96.200.2', externalIPs: ['10.96.200.2'], ports }),
    service('c', { clusterIP: '192.0.2.77', ports }),
    service('d', {
      clusterIP: CLUSTER,
      ports: [
        { port: 99_999, protocol: 'TCP' },
        { port: 1.5, protocol: 'TCP' },
      ],
    }),
    service('e', { externalIPs: ['203.0.113.1'], ports: [{ port: 6443, protocol: 'TCP' }] }),
    service('f', { clusterIP: '10.96.1.6', ports }),
  ]
  const slices = [
    slice('flotilla', ['203.0.113.1'], { name: 'https', port: 6443 }),
    slice('f', ['example.org', '300.1.1.1', 'fe80::1']),
  ]
  assert.equal(shown(wrong, slices), ['10.96.1.6:80 -> '])
})

test('the older of two conflicting Services gets the address and port', () => {
  const wanted = { externalIPs: ['198.51.100.1'], ports }
  const both = [service('new', wanted, 2), service('old', wanted, 1)]
  assert.equal(shown(both, [slice('old', [NEAR]), slice('new', [FAR])]), [`198.51.100.1:80 ~> ${NEAR}:8080`])
})

test('an older Service that adds an address keeps its own port, and does not take the new one', () => {
  const wanted = { externalIPs: ['198.51.100.1'], ports }
  const edited = service('old', { ...wanted, type: 'LoadBalancer' }, 1)
  const claims = recordPortClaims(edited, service('old', { type: 'LoadBalancer', ports }, 1), new Date())
  edited.metadata.annotations = { [PORT_CLAIMS]: claims ?? '' }
  const both = [edited, service('new', { ...wanted, type: 'LoadBalancer' }, 2)]
  const frontends = shown(both, [slice('old', [NEAR]), slice('new', [FAR])])
  assert.equal(frontends, [`198.51.100.1:80 ~> ${FAR}:8080`, `192.0.2.1:80 ~> ${NEAR}:8080`])
})

const front = (endpoints: readonly string[], more: Partial<Frontend> = {}): Frontend => ({
  address: CLUSTER,
  protocol: 'tcp' as const,
  port: 80,
  isMasqueraded: false,
  containers: [],
  endpoints: endpoints.map((address) => `${address} . 80`),
  ...more,
})
const NONE: Elements = new Map()
const elements = (endpoints: readonly string[], before = NONE, more: Partial<Frontend> = {}) =>
  buildElements(new Map([front(endpoints, more)].map((each) => [frontendKey(each), each])), before)
const flat = (all: Elements) => [...all.values()].flatMap((group) => [...group])

test('removing an endpoint renumbers only the last one', () => {
  const before = elements(['10.0.0.1', '10.0.0.2', '10.0.0.3'])
  assert.equal(formatChanges(diffElements(before, elements(['10.0.0.3', '10.0.0.1'], before)), TABLE), [
    `delete element ip flotilla vip { ${CLUSTER} . tcp . 80 }`,
    `delete element ip flotilla eps { ${CLUSTER} . tcp . 80 . 1, ${CLUSTER} . tcp . 80 . 2 }`,
    `add element ip flotilla vip { ${CLUSTER} . tcp . 80 : goto n2 }`,
    `add element ip flotilla eps { ${CLUSTER} . tcp . 80 . 1 : 10.0.0.3 . 80 }`,
  ])
  assert.equal(formatChanges(diffElements(before, elements(['10.0.0.2', '10.0.0.3', '10.0.0.1'], before)), TABLE), [])
})

test('nftables elements encode how connections are balanced', () => {
  const key = `${CLUSTER} . tcp . 80`
  assert.equal(flat(elements([NEAR], NONE, { affinityS: 60, isMasqueraded: true, containers: [NEAR] })), [
    [`vip ${key}`, 'goto m1t60'],
    [`eps ${key} . 0`, `${NEAR} . 80`],
    [`aeps ${key} . 0x00020000`, `${NEAR} . 80`],
    [`self ${NEAR} . ${NEAR}`, ''],
  ])
  assert.equal(flat(elements([])), [[`refuse ${key}`, '']])
})

test('the nft listing parses to the elements that were written', () => {
  const text = (mod: number) => `table ip flotilla {
	set stamp {
		type mark
		elements = { 0x0000000a comment "a b" }
	}

	map eps {
		typeof x : y
		elements = { 10.96.1.1 . tcp . 80 . 0 : 10.0.0.1 . 80,
			     10.96.1.1 . tcp . 80 . 1 : 10.0.0.2 . 80 }
	}

	chain n1 {
		numgen random mod 1 map @eps
	}

	chain n2 {
		numgen random mod ${mod} map @eps
	}
}
`
  const listing = readListing(text(2))
  assert.is(listing.stamp, '0x0000000a comment "a b"')
  assert.equal([...listing.chains], ['n1', 'n2'])
  assert.equal(listing.elements.get('10.96.1.1 . tcp . 80')?.get('eps 10.96.1.1 . tcp . 80 . 1'), '10.0.0.2 . 80')
  assert.is(readListing(text(2).replace(/\tchain n2[^}]*}\n/, '')).digest, listing.digest, 'another of the kind')
  assert.is.not(readListing(text(3)).digest, listing.digest, 'one that was changed')
})

test('UDP flows without a current endpoint are stale', () => {
  const line = (to: string, port: number, from: string) =>
    `udp      17 29 src=10.244.1.9 dst=${to} sport=5000 dport=${port} [UNREPLIED] src=${from} dst=10.244.1.9 sport=53 dport=5000 mark=0 use=1`
  const udp = (...addresses: readonly string[]) =>
    elements(addresses, NONE, { protocol: 'udp', port: 53, endpoints: addresses.map((address) => `${address} . 53`) })
  const tracked = parseConntrack([line(CLUSTER, 53, NEAR), line(CLUSTER, 53, FAR), line(NEAR, 53, NEAR), ''].join('\n'))
  const left = (before: readonly string[], after: readonly string[]) =>
    staleFlows(tracked, changedEndpoints(udp(...before), udp(...after), 'udp')).map(({ endpoint }) => endpoint)
  assert.equal(left([NEAR, FAR], [FAR]), [`${NEAR} . 53`])
  assert.equal(left([NEAR], []), [`${NEAR} . 53`])
  assert.equal(left([NEAR, FAR], [NEAR, FAR]), [])
})

test('an endpoint change reads no other Service and keeps the frontends of its own', () => {
  let reads = 0
  const counted = <T extends object>(object: T): T =>
    new Proxy(object, {
      get: (target, field) => {
        reads++
        return Reflect.get(target, field)
      },
    })
  const web = service('web', { clusterIP: CLUSTER, ports })
  const other = counted(service('other', { clusterIP: '10.96.1.2', ports }))
  const update = createFrontendIndex()
  const before = new Map(update(statesOf([web, other], [counted(slice('other', [FAR]))]), FACTS).frontends)
  reads = 0
  const { frontends } = update(statesOf([web], [slice('web', [NEAR])]), FACTS)
  assert.is(reads, 0)
  assert.equal(
    [...frontends].flatMap(([key, each]) => (each === before.get(key) ? [] : each.endpoints)),
    [`${NEAR} . 8080`],
  )
})

test('updated frontends equal those that are computed from scratch', () => {
  const step = fc.record({
    name: fc.constantFrom('a', 'b', 'c', 'kubernetes'),
    age: fc.option(fc.integer({ min: 1, max: 3 })),
    clusterIP: fc.constantFrom(CLUSTER, '10.96.1.2'),
    port: fc.constantFrom(80, 7001),
    externalIPs: fc.subarray(['192.0.2.1', '198.51.100.1']),
    endpoints: fc.subarray([NEAR, FAR, MACHINE.gateway, '198.51.100.1']),
    listener: fc.constantFrom(listensAt, () => '0.0.0.0'),
  })
  void fc.assert(
    fc.property(fc.array(step, { maxLength: 12 }), (steps) => {
      const update = createFrontendIndex()
      const states = new Map<string, ServiceState>()
      for (const { name, age, port, endpoints, listener, ...spec } of steps) {
        const state = {
          key: `default/${name}`,
          service:
            age === null
              ? undefined
              : service(name, { ...spec, ports: [{ name: 'https', port, protocol: 'TCP' }] }, age),
          slices: endpoints.length === 0 ? [] : [slice(name, endpoints, { name: 'https', port })],
        }
        states.set(state.key, state)
        const facts = { ...FACTS, listensAt: listener }
        deepStrictEqual(update([state], facts), createFrontendIndex()([...states.values()], facts))
      }
    }),
    propertyRuns(100),
  )
})

test.run()
