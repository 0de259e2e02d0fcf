/** The endpoints that the controllers write for Services, with simulated machines. */
import { pino } from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createEndpointSlices } from '../../../controllers/endpoint-slices/index.ts'
import { Deployment, EndpointSlice, Endpoints, Pod, Service } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { until } from '../../support/until.ts'

// The server, the controllers and the test share one process, so a burst exceeds the default timeouts on a loaded host.
tolerateSlowHost()

const test = suite('endpoints of Services')
const IN = { namespace: 'default' }

let plane: ControlPlane
let admin: ApiClient
let played: SimulatedPods

test.before(async () => {
  plane = await startControlPlane()
  admin = plane.admin
  played = simulatePods(admin)
})
test.after(async () => {
  await played?.[Symbol.asyncDispose]()
  await plane?.[Symbol.asyncDispose]()
})

const serve = (name: string, spec: object = {}) =>
  admin.create(Service, { metadata: { name }, spec: { ports: [{ port: 80 }], selector: { app: name }, ...spec } }, IN)

async function run(app: string, replicas: number): Promise<void> {
  const template = {
    metadata: { labels: { app } },
    spec: { containers: [{ name: 'web', image: 'web:1', ports: [{ name: 'http', containerPort: 8080 }] }] },
  }
  const spec = { replicas, selector: { matchLabels: { app } }, template } as unknown as Deployment['spec']
  await admin.create(Deployment, { metadata: { name: app }, spec }, IN)
}

const slicesOf = async (name: string) =>
  (await admin.list(EndpointSlice, { ...IN, labelSelector: `kubernetes.io/service-name=${name}` })).items

async function readyOf(name: string): Promise<string[]> {
  const endpoints = (await slicesOf(name)).flatMap((slice) => slice.endpoints)
  return endpoints.filter(({ conditions }) => conditions?.ready).map(({ targetRef }) => targetRef?.name ?? '')
}

const readyAre = (name: string, count: number) =>
  until(async () => (await readyOf(name)).length === count, { what: `${count} ready endpoints of ${name}` })

/** Starts the controller for one Service, as a new leader would, and returns its first writes to the slices. */
async function sliceWritesOfNewLeader(name: string): Promise<string[]> {
  const writes: string[] = []
  const record = (verb: string) => async (kind: unknown) => {
    if (kind === EndpointSlice) writes.push(verb)
    throw new Error('not the leader')
  }
  const log = pino({ level: 'silent' })
  const client = { ...admin, create: record('create'), update: record('update'), delete: record('delete') }
  const services = createInformer({ client, kind: Service, fieldSelector: `metadata.name=${name}`, log })
  const [pods, units] = [createInformer({ client, kind: Pod, log }), createInformer({ client, kind: Unit, log })]
  const machines = createInformer({ client, kind: Machine, log })
  const slices = createInformer({ client, kind: EndpointSlice, log })
  const legacyEndpoints = createInformer({ client, kind: Endpoints, log })
  const controller = createEndpointSlices({
    slices,
    legacyEndpoints,
    client,
    machines,
    services,
    pods,
    units,
    log,
    events: { record: () => {} },
  })
  const leader = group('leader', [machines, services, pods, units, slices, legacyEndpoints, controller])
  const stopping = new AbortController()
  const stopped = leader.start(stopping.signal)
  await Promise.race([leader.ready, stopped])
  await new Promise(setImmediate)
  stopping.abort()
  await stopped
  return writes
}

test('ready pods are listed in EndpointSlices and Endpoints, with named ports resolved', async () => {
  await run('web', 3)
  await serve('web', { ports: [{ port: 80, targetPort: 'http' }] })
  await readyAre('web', 3)
  const [slice, ...others] = await slicesOf('web')
  assert.equal(others, [])
  assert.equal(slice?.ports, [{ name: '', port: 8080, protocol: 'TCP' }])
  const hasAll = async () => (await admin.get(Endpoints, 'web', IN)).subsets?.[0]?.addresses?.length === 3
  await until(hasAll, { what: 'three addresses in the Endpoints' })
})

test('an unready pod stays in its slice, marked as not ready', async () => {
  const [name = ''] = await readyOf('web')
  const status = { conditions: [{ type: 'Ready', status: 'False' }] }
  await admin.patch(Pod, name, { ...IN, type: 'merge', subresource: 'status', body: { status } })
  await readyAre('web', 2)
  const all = (await slicesOf('web')).flatMap(({ endpoints }) => endpoints)
  const left = all.find(({ targetRef }) => targetRef?.name === name)
  assert.equal(left?.conditions, { ready: false, serving: false, terminating: false })
  const { subsets = [] } = await until(
    async () => {
      const classic = await admin.get(Endpoints, 'web', IN)
      return classic.subsets?.[0]?.notReadyAddresses && classic
    },
    { what: 'it among those that are not ready' },
  )
  assert.is(subsets[0]?.addresses?.length, 2)
})

test('a selected unit is an endpoint at the address of its machine, and stays one under a new leader', async () => {
  await registerSimulatedMachine(admin, 'm1', {})
  await admin.create(Subnet, {
    metadata: { name: '10.244.7.0-24' },
    spec: { cidr: '10.244.7.0/24', parent: 'flannel', machineName: 'm1' },
  })
  const spec = { content: '[Service]\nExecStart=/bin/true', ports: [{ name: 'http', port: 7001 }] }
  await admin.create(Unit, { metadata: { name: 'old.service', labels: { app: 'old' } }, spec })
  await serve('old', { ports: [{ port: 80, targetPort: 'http' }] })
  const report = (isActive: boolean) => {
    const status = isActive ? ('True' as const) : ('False' as const)
    const active = {
      type: 'Active',
      status,
      reason: 'Running',
      message: '',
      lastTransitionTime: new Date().toISOString(),
    }
    const body = { status: { machineName: 'm1', currentState: 'launched', conditions: [active] } }
    return admin.patch(Unit, 'old.service', { type: 'merge', subresource: 'status', body })
  }
  await report(true)
  await readyAre('old', 1)
  const [slice] = await slicesOf('old')
  assert.equal(slice?.ports, [{ name: '', port: 7001, protocol: 'TCP' }])
  const [endpoint] = slice?.endpoints ?? []
  assert.equal(endpoint?.addresses, ['10.244.7.1'])
  assert.equal([endpoint?.nodeName, endpoint?.targetRef?.kind], ['m1', 'Unit'])
  assert.equal(await sliceWritesOfNewLeader('old'), [])
  await report(false)
  await readyAre('old', 0)
})

test("the user's endpoints of a Service without a selector are kept and mirrored", async () => {
  await serve('outside', { selector: undefined })
  const subsets = [{ addresses: [{ ip: '192.0.2.7' }], ports: [{ port: 5432, protocol: 'TCP' }] }]
  await admin.create(Endpoints, { metadata: { name: 'outside' }, subsets }, IN)
  const slice = await until(async () => (await slicesOf('outside'))[0], { what: 'a slice' })
  assert.equal(slice.endpoints[0]?.addresses, ['192.0.2.7'])
  assert.equal((await admin.get(Endpoints, 'outside', IN)).subsets, subsets)
})

test('a LoadBalancer gets the addresses of the machines, and a deleted slice is recreated', async () => {
  await admin.patch(Service, 'web', { ...IN, type: 'merge', body: { spec: { type: 'LoadBalancer' } } })
  const body = { status: { addresses: [{ type: 'InternalIP', address: '192.0.2.1' }] } }
  await registerSimulatedMachine(admin, 'm2', {})
  await admin.patch(Machine, 'm2', { type: 'merge', subresource: 'status', body })
  const ingress = async () => (await admin.get(Service, 'web', IN)).status?.loadBalancer?.ingress
  const found = await until(ingress, { what: 'its addresses' })
  assert.equal(found, [{ ip: '192.0.2.1' }])
  for (const { metadata } of await slicesOf('web')) await admin.delete(EndpointSlice, metadata.name, IN)
  await readyAre('web', 2)
})

test('a recreated Service gets its endpoints immediately, and none from its predecessor', async () => {
  await admin.delete(Service, 'web', IN)
  const { metadata } = await serve('web', { ports: [{ port: 80, targetPort: 'http' }] })
  await until(
    async () => {
      const owners = [...(await slicesOf('web')), await admin.get(Endpoints, 'web', IN).catch(() => undefined)]
      return owners.length === 2 && owners.every((one) => one?.metadata.ownerReferences?.[0]?.uid === metadata.uid)
    },
    { what: 'one slice and Endpoints, of the new Service' },
  )
  await readyAre('web', 2)
})

test('every Service gets its endpoints when so many change that their updates are batched', async () => {
  await run('many', 1)
  const names = Array.from({ length: 200 }, (_, index) => `many-${index}`)
  await Promise.all(names.map((name) => serve(name, { clusterIP: 'None', selector: { app: 'many' } })))
  const isListed = async () => {
    const { items } = await admin.list(EndpointSlice, IN)
    const own = items.filter(({ metadata }) => metadata.name.startsWith('many-'))
    return own.filter(({ endpoints }) => endpoints[0]?.conditions?.ready).length === names.length
  }
  await until(isListed, { what: 'the pod is in every slice', timeoutMs: 20_000 })
})

test.run()
