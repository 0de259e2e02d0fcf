// deadline: 120 s
/** NetworkPolicy enforcement between two machines, with real nftables. */
import * as assert from 'uvu/assert'
import { EndpointSlice, Namespace, NetworkPolicy, Pod, Service } from '../../../crds/kubernetes/index.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import {
  call,
  type NetworkNamespace,
  type SimulatedFleet,
  type SimulatedMachine,
  startSimulatedFleet,
} from '../../support/services/fleet.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('connections under NetworkPolicies', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables'] })

let fleet: SimulatedFleet
/** `web` and `db` are pods of m1, `far` is one of m2, and so is `spy`, in another namespace. */
let spots: Readonly<Record<string, NetworkNamespace | undefined>>

const ADDRESSES: Readonly<Record<string, string>> = {
  web: '10.244.1.2',
  db: '10.244.1.3',
  far: '10.244.2.2',
  spy: '10.244.2.3',
  unit: '10.244.2.1',
  service: '10.96.1.1',
  m1: '10.244.1.1',
}
const PORT = 8080

async function run(machine: SimulatedMachine, name: string, namespace: string): Promise<NetworkNamespace> {
  const address = ADDRESSES[name] ?? ''
  const spot = await fleet.addContainer(machine, Number(address.split('.').at(-1)), PORT)
  await reportPod(machine, name, namespace, address)
  return spot
}

async function reportPod(machine: SimulatedMachine, name: string, namespace: string, address: string): Promise<void> {
  const ports = [{ name: 'http', containerPort: PORT }]
  const spec = { nodeName: machine.name, containers: [{ name, image: `${name}:1`, ports }] }
  await fleet.admin.create(Pod, { metadata: { name, labels: { app: name } }, spec } as Draft<typeof Pod>, { namespace })
  const body = { status: { phase: 'Running', podIP: address } }
  await fleet.admin.patch(Pod, name, { namespace, type: 'merge', subresource: 'status', body })
}

test.before(async () => {
  fleet = await startSimulatedFleet()
  const [m1, m2] = fleet.machines
  await Promise.all(fleet.machines.map((machine) => machine.startAgent()))
  const metadata = { name: 'other', labels: { team: 'spies' } }
  await fleet.admin.create(Namespace, { metadata })
  const [web, db, far, spy] = await Promise.all([
    run(m1, 'web', 'default'),
    run(m1, 'db', 'default'),
    run(m2, 'far', 'default'),
    run(m2, 'spy', 'other'),
    fleet.addProgram(m1, 'own', ADDRESSES.m1 ?? '', 53),
    fleet.addProgram(m2, 'unit', '0.0.0.0', 7_000),
  ])
  spots = { web, db, far, spy, m1, m2, outside: undefined }
  await fleet.route('10.244.1.0/24', m1)
  const ports = [{ name: '', protocol: 'TCP', port: PORT }]
  const labels = { 'kubernetes.io/service-name': 'db' }
  const clusterIP = ADDRESSES.service ?? ''
  await fleet.admin.create(Service, { metadata: { name: 'db' }, spec: { clusterIP, ports: [{ port: 80 }] } }, IN)
  const endpoints = [{ addresses: [ADDRESSES.db ?? ''] }]
  await fleet.admin.create(
    EndpointSlice,
    { metadata: { name: 'db', labels }, addressType: 'IPv4', ports, endpoints },
    IN,
  )
  await expect('web>db far>web spy>web web>far web>unit:7000 web>m1:53 web>service:80 outside>web', '')
})
test.after(async () => void (await fleet?.[Symbol.asyncDispose]()))

const IN = { namespace: 'default' }

/** Whether a call such as `far>web` or `web>m1:53/udp` gets a response. */
async function passes(text: string): Promise<boolean> {
  const [, from = '', to = '', port = PORT, protocol = 'tcp'] = /^(\w+)>(\w+)(?::(\d+))?(?:\/(\w+))?$/.exec(text) ?? []
  const reply = await call(spots[from], protocol as 'tcp' | 'udp', ADDRESSES[to] ?? '', Number(port))
  return reply !== 'refused' && !reply.startsWith('silence')
}

/** Waits until the machines enforce the policies. Each call is retried, because the kernel rate-limits rejections. */
async function expect(passing: string, refused: string): Promise<void> {
  const see = (text: string, isOpen: boolean) =>
    until(async () => (await passes(text)) === isOpen, {
      what: `${text} ${isOpen ? 'passes' : 'is refused'}`,
      timeoutMs: 20_000,
    })
  const calls = (text: string) => text.split(' ').filter((call) => call !== '')
  await Promise.all([
    ...calls(passing).map((call) => see(call, true)),
    ...calls(refused).map((call) => see(call, false)),
  ])
}

type Spec = Draft<typeof NetworkPolicy>['spec']

const select = (app: string) => ({ podSelector: { matchLabels: { app } } })
const everybody = { podSelector: {} }

/** Includes the policies from the manuals, verbatim. */
const CASES: readonly (readonly [what: string, specs: readonly Spec[], passing: string, refused: string])[] = [
  [
    'deny all ingress',
    [{ ...everybody, policyTypes: ['Ingress'] }],
    'web>unit:7000 far>spy m1>web web>web',
    'web>db far>web spy>web far>web/udp web>db/udp web>far web>service:80 outside>web m2>web',
  ],
  [
    'deny all egress',
    [{ ...everybody, policyTypes: ['Egress'] }],
    'spy>web m1>web outside>web web>m1:53',
    'web>db web>far far>web web>unit:7000 web>service:80 far>web/udp',
  ],
  [
    'allow an app, by one port',
    [{ ...select('db'), ingress: [{ from: [select('web')], ports: [{ port: PORT }] }] }],
    'web>db web>service:80 far>web m1>db',
    'far>db spy>db web>db/udp',
  ],
  [
    'allow a namespace, by a range of ports',
    [
      {
        ...select('web'),
        ingress: [
          {
            from: [{ namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'other' } } }],
            ports: [{ port: 8_000, endPort: 8_100 }],
          },
        ],
      },
    ],
    'spy>web web>db',
    'far>web db>web spy>web/udp',
  ],
  [
    'allow an ipBlock with an exception',
    [{ ...select('web'), ingress: [{ from: [{ ipBlock: { cidr: '10.244.0.0/16', except: ['10.244.2.3/32'] } }] }] }],
    'far>web db>web far>web/udp',
    'spy>web spy>web/udp outside>web',
  ],
  [
    'allow only DNS, and an app by its named port',
    [
      {
        ...select('web'),
        policyTypes: ['Egress'],
        egress: [
          { ports: [{ port: 53, protocol: 'UDP' }, { port: 53 }] },
          { to: [select('far')], ports: [{ port: 'http' }] },
        ],
      },
    ],
    'web>m1:53 web>m1:53/udp web>far far>web',
    'web>db web>far/udp web>spy web>unit:7000',
  ],
  [
    'a unit as a peer has the addresses of its machine',
    [
      {
        ...select('web'),
        policyTypes: ['Ingress', 'Egress'],
        ingress: [{ from: [select('unit')] }],
        egress: [{ to: [select('unit')] }],
      },
    ],
    'm2>web web>unit:7000 web>unit:7000',
    'web>db far>web spy>web',
  ],
]

test('each policy admits the allowed peers over TCP and UDP, and rejects all others immediately', async () => {
  const content = '[Service]\nExecStart=/bin/true'
  await fleet.admin.create(Unit, { metadata: { name: 'unit.service', labels: { app: 'unit' } }, spec: { content } })
  const body = { status: { machineName: 'm2', currentState: 'launched' as const } }
  await fleet.admin.patch(Unit, 'unit.service', { type: 'merge', subresource: 'status', body })
  for (const [what, specs, passing, refused] of CASES) {
    await Promise.all(
      specs.map((spec, at) => fleet.admin.create(NetworkPolicy, { metadata: { name: `p${at}` }, spec }, IN)),
    )
    await expect(passing, refused).catch((error: Error) => {
      error.message = `${what}: ${error.message}`
      throw error
    })
    await Promise.all(specs.map((_, at) => fleet.admin.delete(NetworkPolicy, `p${at}`, IN)))
  }
})

test('the first connection of a new pod waits until the destination knows the pod', async () => {
  const [m1, m2] = fleet.machines
  const spec = { ...select('db'), ingress: [{ from: [select('migrate'), select('far')] }] }
  await fleet.admin.create(NetworkPolicy, { metadata: { name: 'db' }, spec }, IN)
  await expect('far>db far>web', 'spy>db')
  const callDb = (from: NetworkNamespace | undefined) => call(from, 'tcp', ADDRESSES.service ?? '', 80)
  const migrate = await fleet.addContainer(m2, 4, PORT)
  await m1.run(`nft 'add table ip arrivals
    add chain ip arrivals count { type filter hook forward priority 0; }
    add rule ip arrivals count ip saddr ${migrate.address} counter'`)
  const connecting = fleet.talk(migrate, 'tcp', ADDRESSES.service ?? '', 80)
  connecting.catch(() => undefined) // awaited below
  const hasArrived = async () => /packets [1-9]/.test(await m1.run('nft list table ip arrivals'))
  await until(hasArrived, { what: 'the first packet has arrived', timeoutMs: 20_000 })
  await reportPod(m2, 'migrate', 'default', migrate.address)
  const connection = await connecting
  assert.match(connection.lines[0] ?? '', ADDRESSES.db ?? '')
  await connection.stop('SIGKILL')
  assert.is(await callDb(spots.spy), 'refused', 'a known pod is rejected')
  assert.is(await callDb(m2), 'refused', 'a machine is rejected')
  await m1.run('nft delete table ip arrivals')
  await fleet.admin.delete(NetworkPolicy, 'db', IN)
})

const tables = ({ run }: SimulatedMachine) => run('nft list tables')

test('no nftables table exists without a NetworkPolicy', async () => {
  for (const machine of fleet.machines)
    await until(async () => !(await tables(machine)).includes('flotilla-policies'), { what: 'it has gone' })
})

test('open connections survive a new policy, an agent restart and deletion of the rules', async () => {
  const [m1] = fleet.machines
  const talk = await fleet.talk(spots.far as NetworkNamespace, 'tcp', ADDRESSES.web ?? '', PORT)
  await fleet.admin.create(NetworkPolicy, { metadata: { name: 'deny' }, spec: everybody }, IN)
  await expect('', 'far>web web>db')
  const goesOn = async () => {
    const before = talk.lines.length
    await until(() => talk.lines.length > before + 1, { what: 'the connection goes on' })
  }
  await goesOn()
  await m1.stopAgent('SIGKILL')
  await expect('', 'far>web web>db')
  await m1.startAgent()
  await m1.run('nft delete table ip flotilla-policies')
  await expect('m1>web', 'far>web web>db')
  await goesOn()
  assert.not(talk.lines.includes('cut'))
  await talk.stop('SIGKILL')
})

test('a machine that boots without a server enforces its previous policies', async () => {
  const [m1] = fleet.machines
  await m1.stopAgent()
  await fleet.stopServer()
  await m1.run('nft flush ruleset')
  assert.ok(await passes('web>db'))
  await m1.startAgent()
  await expect('m1>web', 'far>web web>db')
})

test.run()
