// deadline: 120 s
/** Connections to Services between two machines, with real nftables. */
import * as assert from 'uvu/assert'
import { EndpointSlice, Service } from '../../../crds/kubernetes/index.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import type { RunningProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import {
  call,
  type NetworkNamespace,
  OUTSIDE,
  type SimulatedFleet,
  type SimulatedMachine,
  startSimulatedFleet,
} from '../../support/services/fleet.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('connections to Services', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'conntrack'] })
const NAMESPACE = { namespace: 'default' }
const EXTERNAL = '192.0.2.8'

type Spec = Draft<typeof Service>['spec']
type Endpoints = Draft<typeof EndpointSlice>['endpoints']
type Caller = 'one' | 'two' | 'far' | 'm1' | 'm2' | 'outside'

let fleet: SimulatedFleet
/** `one` and `two` are containers of m1, `far` is one of m2. */
let spots: Readonly<Record<Caller, NetworkNamespace | undefined>>

const TCP = [{ name: '', protocol: 'TCP', port: 8080 }]
const BOTH = [
  { name: 'web', protocol: 'TCP', port: 8080 },
  { name: 'names', protocol: 'UDP', port: 8080 },
]
const at = (...addresses: readonly string[]): Endpoints => addresses.map((address) => ({ addresses: [address] }))
const [ONE, TWO, FAR] = ['10.244.1.2', '10.244.1.3', '10.244.2.2']
/** The address at which the units of m1 are reached. */
const UNITS = '10.244.1.1'

async function serve(name: string, spec: Spec, endpoints: Endpoints, ports = TCP): Promise<void> {
  await fleet.admin.create(Service, { metadata: { name }, spec }, NAMESPACE)
  const metadata = { name, labels: { 'kubernetes.io/service-name': name } }
  await fleet.admin.create(EndpointSlice, { metadata, addressType: 'IPv4', ports, endpoints }, NAMESPACE)
}

async function change(name: string, endpoints: Endpoints): Promise<void> {
  await fleet.admin.patch(EndpointSlice, name, { ...NAMESPACE, type: 'merge', body: { endpoints } })
}

let marks = 0

/** Waits until all machines have applied all writes so far. */
async function isTaken(): Promise<void> {
  marks += 1
  const clusterIP = `10.96.200.${marks}`
  await serve(`mark-${marks}`, { clusterIP, ports: [{ port: 1 }] }, at(ONE))
  const script = `nft get element ip flotilla vip '{ ${clusterIP} . tcp . 1 }'`
  for (const machine of fleet.machines)
    await until(() => machine.run(script), { what: `${machine.name} knows mark ${marks}`, timeoutMs: 10_000 })
}

const SERVICES: readonly (readonly [name: string, spec: Spec, endpoints: Endpoints, ports?: typeof TCP])[] = [
  [
    'both',
    {
      clusterIP: '10.96.1.1',
      ports: [
        { name: 'web', port: 80 },
        { name: 'names', port: 53, protocol: 'UDP' },
      ],
    },
    at(FAR),
    BOTH,
  ],
  ['beside', { clusterIP: '10.96.1.2', ports: [{ port: 80 }] }, at(TWO)],
  ['itself', { clusterIP: '10.96.1.3', ports: [{ port: 80 }] }, at(ONE)],
  [
    'nobody',
    { clusterIP: '10.96.1.4', type: 'NodePort', externalIPs: ['192.0.2.9'], ports: [{ port: 80, nodePort: 30_004 }] },
    [],
  ],
  ['node', { clusterIP: '10.96.1.5', type: 'NodePort', ports: [{ port: 80, nodePort: 30_005 }] }, at(FAR)],
  ['external', { clusterIP: '10.96.1.6', externalIPs: [EXTERNAL], ports: [{ port: 80 }] }, at(FAR)],
  [
    'near',
    {
      clusterIP: '10.96.1.7',
      type: 'NodePort',
      externalTrafficPolicy: 'Local',
      ports: [{ port: 80, nodePort: 30_007 }],
    },
    at(ONE),
  ],
  ['inner', { clusterIP: '10.96.1.8', internalTrafficPolicy: 'Local', ports: [{ port: 80 }] }, at(ONE)],
  ['balanced', { clusterIP: '10.96.1.9', type: 'LoadBalancer', ports: [{ port: 81, nodePort: 30_009 }] }, at(FAR)],
  ['taken', { clusterIP: '10.96.1.10', type: 'LoadBalancer', ports: [{ port: 7_000, nodePort: 30_010 }] }, at(FAR)],
  [
    'sticky',
    { clusterIP: '10.96.1.12', type: 'NodePort', sessionAffinity: 'ClientIP', ports: [{ port: 80, nodePort: 30_012 }] },
    at(ONE, TWO, FAR),
  ],
  [
    'loopback',
    { clusterIP: '10.96.1.13', type: 'NodePort', ports: [{ port: 80, nodePort: 30_013 }] },
    at(UNITS),
    [{ name: '', protocol: 'TCP', port: 7001 }],
  ],
  [
    'address',
    { clusterIP: '10.96.1.14', ports: [{ port: 80 }] },
    at(UNITS),
    [{ name: '', protocol: 'TCP', port: 7002 }],
  ],
  [
    'anywhere',
    { clusterIP: '10.96.1.15', ports: [{ port: 80 }] },
    at(UNITS),
    [{ name: '', protocol: 'TCP', port: 7003 }],
  ],
  [
    'host',
    { clusterIP: '10.96.1.16', type: 'NodePort', ports: [{ port: 80, nodePort: 30_016 }] },
    at('10.77.0.12'),
    [{ name: '', protocol: 'TCP', port: 7004 }],
  ],
  [
    'undeclared',
    { clusterIP: '10.96.1.17', type: 'NodePort', ports: [{ port: 80, nodePort: 30_017 }] },
    at(UNITS),
    [{ name: '', protocol: 'TCP', port: 7005 }],
  ],
  ['unready', { clusterIP: '10.96.1.11', ports: [{ port: 80 }] }, [{ addresses: [FAR], conditions: { ready: false } }]],
]

test.before(async () => {
  fleet = await startSimulatedFleet(3)
  const [m1, m2] = fleet.machines
  // Like Docker, drop forwarded traffic that is not to or from its containers.
  const accepts = ['-i flotilla-pods', '-m conntrack --ctstate RELATED,ESTABLISHED -o flotilla-pods']
  await m1.run(
    ['-P FORWARD DROP', ...accepts.map((which) => `-A FORWARD ${which} -j ACCEPT`)]
      .map((rule) => `iptables ${rule}`)
      .join('; '),
  )
  await m1.run('ip address add 10.96.0.1/32 dev lo scope host')
  await Promise.all(fleet.machines.map((machine) => machine.startAgent()))
  const [one, two, far] = await Promise.all([
    fleet.addContainer(m1, 2, 8080),
    fleet.addContainer(m1, 3, 8080),
    fleet.addContainer(m2, 2, 8080),
    fleet.addProgram(m1, 'own', '0.0.0.0', 7_000),
    fleet.addProgram(m1, 'loopback', '127.0.0.1', 7_001),
    fleet.addProgram(m1, 'address', '10.77.0.11', 7_002),
    fleet.addProgram(m1, 'anywhere', '0.0.0.0', 7_003),
    fleet.addProgram(m2, 'host', '0.0.0.0', 7_004),
    fleet.addProgram(m1, 'private', '127.0.0.1', 7_005),
    fleet.addProgram(m1, 'api', '10.96.0.1', 443),
  ])
  spots = { one, two, far, m1, m2, outside: undefined }
  await fleet.route(EXTERNAL, m1)
  await fleet.route('192.0.2.9', m1)
  await fleet.route('10.96.0.0/16', m1)
  const ports = [7_001, 7_002, 7_003].map((port) => ({ name: `p${port}`, port }))
  const unit = { content: '[Service]\nExecStart=/bin/true\n', machineName: 'm1', ports }
  await fleet.admin.create(Unit, { metadata: { name: 'listeners.service' }, spec: unit })
  for (const service of SERVICES) await serve(...service)
  await isTaken()
  await until(() => call(far, 'udp', ONE, 8080).then((reply) => reply.startsWith(ONE)), {
    what: 'the way between machines',
  })
})
test.after(async () => void (await fleet?.[Symbol.asyncDispose]()))

const [M1, M2] = ['10.77.0.11', '10.77.0.12']

/** The client, the target, the responding endpoint, and the source address that it sees. */
const CALLS: Readonly<Record<string, readonly (readonly [Caller, string, number, RegExp, 'udp'?])[]>> = {
  'a ClusterIP is reachable from everywhere and preserves pod source addresses': [
    ['one', '10.96.1.1', 80, /^10\.244\.2\.2 10\.244\.1\.2$/],
    ['far', '10.96.1.2', 80, /^10\.244\.1\.3 10\.244\.2\.2$/],
    ['m1', '10.96.1.1', 80, /^10\.244\.2\.2 /],
    ['m2', '10.96.1.1', 80, /^10\.244\.2\.2 /],
    ['outside', '10.96.1.1', 80, /^10\.244\.2\.2 /],
    ['one', '10.96.1.1', 53, /^10\.244\.2\.2 10\.244\.1\.2$/, 'udp'],
    ['m1', '10.96.1.1', 53, /^10\.244\.2\.2 /, 'udp'],
  ],
  'a pod reaches a pod on the same machine, and itself': [
    ['one', '10.96.1.2', 80, /^10\.244\.1\.3 10\.244\.1\.2$/],
    ['one', '10.96.1.3', 80, /^10\.244\.1\.2 /],
  ],
  'a Service without endpoints refuses connections immediately': [
    ['one', '10.96.1.4', 80, /^refused$/],
    ['m1', '10.96.1.4', 80, /^refused$/],
    ['outside', '10.96.1.4', 80, /^refused$/],
    ['one', '10.96.1.1', 54, /^refused$/],
    ['one', '10.96.1.1', 54, /^refused$/, 'udp'],
    ['m1', '10.96.77.77', 80, /^refused$/],
    ['one', '192.0.2.9', 80, /^refused$/],
    ['outside', '192.0.2.9', 80, /^refused$/],
    ['outside', M1, 30_004, /^refused$/],
    ['one', '10.96.1.11', 80, /^refused$/],
  ],
  'node ports, external IPs and load balancer ports are reachable on every machine': [
    ...(['one', 'far', 'm1', 'm2', 'outside'] as const).flatMap((caller) => [
      [caller, M1, 30_005, /^10\.244\.2\.2 /] as const,
      [caller, M2, 30_005, /^10\.244\.2\.2 /] as const,
      [caller, M1, 81, /^10\.244\.2\.2 /] as const,
      [caller, EXTERNAL, 80, /^10\.244\.2\.2 /] as const,
    ]),
  ],
  'externalTrafficPolicy Local preserves the client address, and machines without an endpoint refuse only external clients':
    [
      ['outside', M1, 30_007, new RegExp(`^10\\.244\\.1\\.2 ${OUTSIDE}$`)],
      ['outside', M2, 30_007, /^refused$/],
      ['far', M2, 30_007, /^10\.244\.1\.2 10\.244\.2\.2$/],
      ['m2', M2, 30_007, /^10\.244\.1\.2 /],
    ],
  'a host-network pod is reachable': [
    ...(['one', 'm1', 'm2', 'outside'] as const).map((caller) => [caller, M1, 30_016, /^host /] as const),
    ...(['one', 'm1', 'far'] as const).map((caller) => [caller, '10.96.1.16', 80, /^host /] as const),
  ],
  'internalTrafficPolicy Local uses only local endpoints': [
    ['two', '10.96.1.8', 80, /^10\.244\.1\.2 10\.244\.1\.3$/],
    ['far', '10.96.1.8', 80, /^refused$/],
  ],
  'a unit is reachable on any listen address, and sees pod source addresses': [
    ...(['loopback', 'address', 'anywhere'] as const).flatMap((unit, number) => [
      ['one', `10.96.1.${13 + number}`, 80, new RegExp(`^${unit} 10\\.244\\.1\\.2$`)] as const,
      ['far', `10.96.1.${13 + number}`, 80, new RegExp(`^${unit} 10\\.244\\.2\\.2$`)] as const,
      ['far', UNITS, 7_001 + number, new RegExp(`^${unit} 10\\.244\\.2\\.2$`)] as const,
      ['m1', `10.96.1.${13 + number}`, 80, new RegExp(`^${unit} `)] as const,
      ['m2', `10.96.1.${13 + number}`, 80, new RegExp(`^${unit} `)] as const,
    ]),
    ['outside', M2, 30_013, /^loopback /],
    ['outside', M1, 30_013, /^refused$/],
    ['outside', '10.96.1.13', 80, /^refused$/],
    ['one', M1, 30_013, /^loopback /],
  ],
  'a loopback port that no unit declares is not reached': [
    ...(['one', 'far', 'm2'] as const).map((caller) => [caller, '10.96.1.17', 80, /^refused$/] as const),
    ['far', UNITS, 7_005, /^refused$/],
    ['outside', M1, 30_017, /^refused$/],
    ['outside', M2, 30_017, /^refused$/],
  ],
  "the API's address is served by the machine itself": [
    ['one', '10.96.0.1', 443, /^api 10\.244\.1\.2$/],
    ['m1', '10.96.0.1', 443, /^api /],
  ],
  'a Service does not take over a port on which the machine listens': [
    ['outside', M1, 7_000, /^own /],
    ['outside', M2, 7_000, /^10\.244\.2\.2 /],
  ],
}

for (const [promise, calls] of Object.entries(CALLS))
  test(promise, async () => {
    const wrong = await Promise.all(
      calls.map(async ([caller, address, port, expected, protocol]) => {
        const reply = await call(spots[caller], protocol ?? 'tcp', address, port)
        return expected.test(reply) ? [] : [`${caller} → ${address}:${port} ${protocol ?? ''}: ${reply}`]
      }),
    )
    assert.equal(wrong.flat(), [])
  })

const stampOf = ({ run }: SimulatedMachine) => run('nft list set ip flotilla stamp')
const answersOf = ({ lines }: RunningProcess) => lines.length

async function goesOn(talk: RunningProcess): Promise<void> {
  const before = answersOf(talk)
  await until(() => answersOf(talk) > before + 1, { what: 'the connection goes on' })
  assert.not(talk.lines.includes('cut'))
}

test('session affinity keeps a client on its endpoint while that exists', async () => {
  for (const [caller, address, port] of [
    [spots.one, '10.96.1.12', 80],
    [undefined, M1, 30_012],
  ] as const) {
    const reply = new Set<string>()
    for (let calls = 0; calls < 8; calls++) reply.add(await call(caller, 'tcp', address, port))
    const [endpoint = ''] = [...reply][0]?.split(' ') ?? []
    assert.is(reply.size, 1, [...reply].join())
    await change('sticky', at(...[ONE, TWO, FAR].filter((each) => each !== endpoint)))
    await isTaken()
    assert.match(await call(caller, 'tcp', address, port), /^10\.244\./)
    await change('sticky', at(ONE, TWO, FAR))
    await isTaken()
  }
})

test('a restarted agent rewrites no correct rules, and unrelated changes break no connection', async () => {
  const [m1] = fleet.machines
  const talk = await fleet.talk(m1, 'tcp', '10.96.1.1', 80)
  const before = await stampOf(m1)
  await m1.stopAgent('SIGKILL')
  await m1.startAgent()
  await goesOn(talk)
  assert.is(await stampOf(m1), before)
  for (const endpoints of [at(ONE), at(ONE, TWO), at(FAR, TWO), at()]) await change('node', endpoints)
  await isTaken()
  await goesOn(talk)
  await change('both', at(ONE))
  await isTaken()
  await goesOn(talk)
  await talk.stop('SIGKILL')
  await change('both', at(FAR))
})

test('a connection that reaches a machine without pods before the rule of its unit succeeds afterward', async () => {
  const m3 = fleet.machines[2] as SimulatedMachine
  await fleet.addProgram(m3, 'late', '0.0.0.0', 7_006)
  await m3.run(`ip link delete flotilla-pods
    nft 'table ip arrivals { chain count { type filter hook prerouting priority 0; tcp dport 7006 counter; }; }'`)
  const declareUnit = async () => {
    await until(async () => /packets [1-9]/.test(await m3.run('nft list table ip arrivals')), { what: 'the SYN' })
    const spec = { content: '[Service]\nExecStart=/bin/true\n', machineName: 'm3', ports: [{ port: 7_006 }] }
    await fleet.admin.create(Unit, { metadata: { name: 'late.service' }, spec })
  }
  const ports = [{ name: '', protocol: 'TCP', port: 7_006 }]
  await serve('late', { clusterIP: '10.96.1.18', ports: [{ port: 80 }] }, at(m3.gateway), ports)
  await isTaken()
  const [talk] = await Promise.all([fleet.talk(fleet.machines[1], 'tcp', '10.96.1.18', 80), declareUnit()])
  assert.match(talk.lines[0] ?? '', /^late /)
  await talk.stop('SIGKILL')
})

test('deleted rules are restored', async () => {
  const [m1] = fleet.machines
  for (const harm of [
    'flush ruleset',
    'delete table ip flotilla',
    'flush map ip flotilla eps',
    'flush chain ip flotilla pre',
  ]) {
    await m1.run(`nft ${harm}`)
    const isBack = async () => (await call(spots.one, 'tcp', '10.96.1.2', 80)).startsWith(TWO)
    await until(isBack, { what: `after ${harm} it works`, timeoutMs: 10_000 })
  }
})

test('a UDP client with a fixed source port reaches the current endpoints', async () => {
  const talk = await fleet.talk(fleet.machines[0], 'udp', '10.96.1.1', 53)
  assert.match(talk.lines.at(-1) ?? '', FAR)
  await change('both', at(TWO))
  await until(() => talk.lines.at(-1)?.startsWith(TWO), { what: 'the other answers' })
  await talk.stop('SIGKILL')
  await change('both', at(FAR))
})

test('a handshake that a removed endpoint has not answered is retransmitted to the new one', async () => {
  const [m1, m2] = fleet.machines
  await m1.run('nft "add table ip silent; add chain ip silent in { type filter hook prerouting priority 0; }"')
  await m1.run(`nft add rule ip silent in ip daddr ${TWO} tcp dport 8099 drop`)
  const ports = (port: number) => [{ name: '', protocol: 'TCP', port }]
  await serve('leader', { clusterIP: '10.96.1.99', ports: [{ port: 80 }] }, at(TWO), ports(8099))
  await isTaken()
  const connecting = m2.run("timeout 20 bash -c 'exec 3<>/dev/tcp/10.96.1.99/80'")
  const findHandshake = () => m2.run('conntrack -L -p tcp --orig-dst 10.96.1.99 | grep SYN_SENT')
  await until(findHandshake, { what: 'the unanswered handshake', timeoutMs: 10_000 })
  const body = { endpoints: at(ONE), ports: ports(8080) }
  await fleet.admin.patch(EndpointSlice, 'leader', { ...NAMESPACE, type: 'merge', body })
  await connecting
})

test('without a tunnel, a unit that listens only on loopback refuses clients on other machines', async () => {
  await fleet.admin.patch(Subnet, 'net', { type: 'merge', body: { spec: { backend: { type: 'host-gw' } } } })
  const isRefused = async () => (await call(spots.far, 'tcp', UNITS, 7_001)) === 'refused'
  await until(isRefused, { what: 'a refusal', timeoutMs: 10_000 })
  assert.match(await call(spots.far, 'tcp', UNITS, 7_003), /^anywhere /)
  assert.match(await call(spots.one, 'tcp', UNITS, 7_001), /^loopback /)
})

test('a machine that has lost its rules restores them from its checkpoint without a server', async () => {
  const [m1] = fleet.machines
  await fleet.stopServer()
  await m1.stopAgent()
  await m1.run('nft flush ruleset')
  await m1.startAgent()
  const isBack = async () => (await call(spots.one, 'tcp', '10.96.1.2', 80)).startsWith(TWO)
  await until(isBack, { what: 'it works again', timeoutMs: 10_000 })
})

test.run()
