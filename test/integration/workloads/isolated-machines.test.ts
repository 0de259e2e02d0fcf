/** A machine that its peers cannot reach loses its traffic and its stateless workloads, until it is declared repaired. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, EndpointSlice, Machine, Pod, Service, Subnet, Unit } from '../../../crds/index.ts'
import type { PeerLink } from '../../../crds/machine/isolation-fields.ts'
import { isIsolated } from '../../../lib/domain/machines/network-isolation.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { renewLease } from '../../support/fakes/simulated-machine.ts'
import { reporting } from '../../support/objects/network-conditions.ts'
import { flotilla } from '../../support/processes/product.ts'
import { scenario } from '../../support/scenario.ts'
import { until, untilMatches } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('workloads of an isolated machine')
const step = scenario(test)
const machines = { m1: { zone: 'a', rack: 'first' }, m2: { zone: 'a' }, m3: { zone: 'a' } }
const fleet = useWorkloadFleet(test, { machines, recordsChanges: true })
const SLOW = { timeoutMs: 60_000 }
const ON_M1 = { matchExpressions: [{ key: 'rack', operator: 'In', values: ['first'] }] }
const PREFERS_M1 = {
  nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference: ON_M1 }] },
}

function patchStatus(name: string, status: object): Promise<Machine> {
  return fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status } })
}

/** m2 and m3 reach each other, and report `state` for m1. */
async function reportLinks(state: PeerLink['state']): Promise<void> {
  for (const [witness, other] of [
    ['m2', 'm3'],
    ['m3', 'm2'],
  ] as const) {
    const links = [
      { machineName: 'm1', state },
      { machineName: other, state: 'Working' },
    ]
    await patchStatus(witness, { peerLinks: state === 'Working' ? null : links })
  }
}

/** Its pod prefers m1. */
async function deploy(name: string, type: 'RollingUpdate' | 'Recreate', podSpec: object = {}): Promise<void> {
  const labels = { app: name, site: 'shop' }
  const containers = [{ name, image: 'web:1' }]
  const template = { metadata: { labels }, spec: { affinity: PREFERS_M1, containers, ...podSpec } }
  const spec = { strategy: { type }, selector: { matchLabels: labels }, template } as unknown as Deployment['spec']
  await fleet.admin.create(Deployment, { metadata: { name }, spec }, NAMESPACE)
}

async function listAvailable(app: string): Promise<Pod[]> {
  const { items } = await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: `app=${app}` })
  return items.filter(isPodAvailable)
}

function waitForPods(app: string, machines: RegExp): Promise<unknown> {
  return untilMatches(async () => (await listAvailable(app)).map(({ spec }) => spec.nodeName).join(), machines, SLOW)
}

async function listReadyMachines(service: string): Promise<string> {
  const labelSelector = `kubernetes.io/service-name=${service}`
  const { items } = await fleet.admin.list(EndpointSlice, { ...NAMESPACE, labelSelector })
  const ready = items.flatMap(({ endpoints }) => endpoints).filter(({ conditions }) => conditions?.ready)
  return [...new Set(ready.map(({ nodeName }) => nodeName))].toSorted().join()
}

async function run(...args: string[]): Promise<string> {
  return (await flotilla(args, fleet)).stdout
}

const STAYING = ['pinned', 'pinned-recreate', 'named', 'data']
let stayingPods: (string | undefined)[]

async function listStayingPods(): Promise<(string | undefined)[]> {
  const pods = await Promise.all(STAYING.map(listAvailable))
  return pods.flat().map(({ metadata }) => metadata.uid)
}

step('workloads start on m1', async () => {
  for (const name of ['m1', 'm2', 'm3'])
    await patchStatus(name, {
      conditions: reporting(await fleet.admin.get(Machine, name), 'InNetwork').status?.conditions,
    })
  await deploy('web', 'RollingUpdate')
  await deploy('recreate', 'Recreate')
  await deploy('pinned', 'RollingUpdate', { nodeSelector: { rack: 'first' } })
  await deploy('pinned-recreate', 'Recreate', { nodeSelector: { rack: 'first' } })
  await deploy('named', 'Recreate', { nodeName: 'm1' })
  const oneInZone = { topologyKey: 'zone', labelSelector: { matchLabels: { app: 'exclusive' } } }
  await deploy('exclusive', 'RollingUpdate', {
    affinity: { ...PREFERS_M1, podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [oneInZone] } },
  })
  await deploy('data', 'RollingUpdate', {
    volumes: [{ name: 'data', hostPath: { path: '/srv/data' } }],
    containers: [{ name: 'data', image: 'web:1', volumeMounts: [{ name: 'data', mountPath: '/data' }] }],
  })
  for (const [name, selector] of Object.entries({ all: { site: 'shop' }, data: { app: 'data' } }))
    await fleet.admin.create(Service, { metadata: { name }, spec: { selector, ports: [{ port: 80 }] } }, NAMESPACE)
  const content = '[Service]\nExecStart=/bin/sleep infinity\n'
  const spec = { content, machineName: 'm1', ports: [{ port: 8080 }] } as Unit['spec']
  await fleet.admin.create(Unit, { metadata: { name: 'api.service' }, spec })
  for (const app of ['web', 'recreate', 'exclusive', ...STAYING]) await waitForPods(app, /^m1$/)
  stayingPods = await listStayingPods()
})

step('its stateless workloads move, and only the last endpoint of a Service stays', async () => {
  await reportLinks('LargePacketsDropped')
  await waitForPods('web', /^m[23]$/)
  await untilMatches(() => listReadyMachines('all'), /^m[23]$/, SLOW)
  assert.is(await listReadyMachines('data'), 'm1')
  assert.match(await run('status'), 'smaller MTU')
  await waitForPods('recreate', /^m[23]$/)
  await waitForPods('exclusive', /^m[23]$/)
  await untilMatches(async () => (await fleet.admin.get(Unit, 'api.service')).spec.machineName ?? '', /^m[23]$/, SLOW)
  assert.equal(await listStayingPods(), stayingPods)
})

step('a second failure holds it back, and the status and the timeline say why', async () => {
  const readPhase = async () => (await fleet.admin.get(Machine, 'm1')).status?.isolation?.phase ?? ''
  await reportLinks('Working')
  await untilMatches(readPhase, /HeldBack/, {})
  await reportLinks('Silent')
  await untilMatches(readPhase, /Isolated/, {})
  await reportLinks('Working')
  await untilMatches(() => run('status'), /is held back until \S+, after 2 recent failures/, {})
  assert.not.match(await run('status'), 'service/default/data')
  await untilMatches(() => run('status', '--since', '1h'), /was taken out of service[\s\S]{0,200}smaller MTU/, {})
  assert.not.match(await listReadyMachines('all'), 'm1')
})

step('uncordon ends the hold-back, and clears the count', async () => {
  assert.is(await run('uncordon', 'm1'), 'machine/m1 uncordoned\n')
  await until(async () => !isIsolated(await fleet.admin.get(Machine, 'm1')), { what: 'm1 is in service' })
  assert.is((await fleet.admin.get(Machine, 'm1')).status?.isolation?.failures, 0)
  assert.is(await run('uncordon', 'm1'), 'machine/m1 was not cordoned\n')
  await untilMatches(() => listReadyMachines('all'), /^m1,/, {})
  assert.equal(await listStayingPods(), stayingPods)
})

test("the timeline names the fleet's port when a machine loses a WireGuard session", async () => {
  const spec = { cidr: '10.244.0.0/16', backend: { type: 'wireguard', port: 51_999 } } as const
  await fleet.admin.create(Subnet, { metadata: { name: 'net' }, spec })
  for (const [name, cidr] of Object.entries({ m2: '10.244.2.0/24', m3: '10.244.3.0/24' }))
    await fleet.admin.create(Subnet, { metadata: { name }, spec: { cidr, parent: 'net', machineName: name } })
  const reportLost = (disconnected: string[]) => {
    const body = { status: { wireguard: { disconnected } } }
    return fleet.admin.patch(Subnet, 'm2', { type: 'merge', subresource: 'status', body })
  }
  // Only a peer with a recent heartbeat counts, so a stall requires another attempt.
  const loseSession = async (): Promise<string> => {
    await reportLost([])
    await renewLease(fleet.admin, 'm3')
    await reportLost(['m3'])
    return run('status', '--since', '1h')
  }
  await untilMatches(loseSession, /m2 lost its direct link to m3.*\n.*allow UDP port 51999/, {})
})

test.run()
