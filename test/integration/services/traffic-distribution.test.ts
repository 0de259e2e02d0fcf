// deadline: 90 s
/** `trafficDistribution`, from the Service through the controller's hints to connections, with real nftables. */
import { isDeepStrictEqual } from 'node:util'
import { pino } from 'pino'
import * as assert from 'uvu/assert'
import { createEndpointSlices } from '../../../controllers/endpoint-slices/index.ts'
import { EndpointSlice, Endpoints, Pod, Service } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { callRepeatedly, type SimulatedFleet, startSimulatedFleet } from '../../support/services/fleet.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('traffic distribution', { needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'conntrack'] })
const IN_DEFAULT = { namespace: 'default' }
const ZONE_LABEL = 'topology.kubernetes.io/zone'
const MACHINES = ['m1', 'm2', 'm3']
/** Misses one of three random endpoints with a probability of 1 in 60,000. */
const CALLS = 30

let fleet: SimulatedFleet
const stopping = new AbortController()
let controllers: Promise<void> | undefined

const podAddress = (machine: string) => `10.244.${machine.slice(1)}.2`

function startController(): Promise<void> {
  const shared = { client: fleet.admin, log: pino({ level: 'silent' }) }
  const informers = {
    services: createInformer({ ...shared, kind: Service }),
    slices: createInformer({ ...shared, kind: EndpointSlice }),
    legacyEndpoints: createInformer({ ...shared, kind: Endpoints }),
    machines: createInformer({ ...shared, kind: Machine }),
    pods: createInformer({ ...shared, kind: Pod }),
    units: createInformer({ ...shared, kind: Unit }),
  }
  const controller = createEndpointSlices({ ...shared, ...informers, events: { record: () => {} } })
  return group('controllers', [...Object.values(informers), controller]).start(stopping.signal)
}

test.before(async () => {
  fleet = await startSimulatedFleet(MACHINES.length)
  for (const name of MACHINES) await fleet.admin.create(Machine, { metadata: { name }, spec: {} } as Machine)
  await Promise.all(fleet.machines.map((machine) => machine.startAgent()))
  await Promise.all(fleet.machines.map((machine) => fleet.addContainer(machine, 2, 8080)))
  controllers = startController()
})
test.after(async () => {
  stopping.abort()
  await controllers
  await fleet?.[Symbol.asyncDispose]()
})

async function setZones(zones: Record<string, string | null>): Promise<void> {
  for (const [name, zone] of Object.entries(zones))
    await fleet.admin.patch(Machine, name, { type: 'merge', body: { metadata: { labels: { [ZONE_LABEL]: zone } } } })
}

async function setReady(app: string, machine: string, isReady: boolean): Promise<void> {
  const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False' }]
  const body = { status: { phase: 'Running', podIP: podAddress(machine), conditions } }
  await fleet.admin.patch(Pod, `${app}-${machine}`, { ...IN_DEFAULT, type: 'merge', subresource: 'status', body })
}

/** Creates a Service with one ready pod on each machine. */
async function deploy(app: string, fields: object): Promise<Service> {
  for (const nodeName of MACHINES) {
    const metadata = { name: `${app}-${nodeName}`, labels: { app } }
    const spec = { nodeName, containers: [{ name: 'web', image: 'web:1' }] }
    await fleet.admin.create(Pod, { metadata, spec } as unknown as Pod, IN_DEFAULT)
    await setReady(app, nodeName, true)
  }
  const spec = { selector: { app }, ports: [{ port: 80, targetPort: 8080 }], ...fields }
  return fleet.admin.create(Service, { metadata: { name: app }, spec }, IN_DEFAULT)
}

/** Waits until repeated calls are answered by exactly the pods of the expected machines. */
async function expectAnswers(send: () => Promise<string[]>, expected: readonly string[]): Promise<void> {
  const check = async () => {
    const responders = new Set((await send()).map((reply) => reply.split(' ')[0]))
    if (isDeepStrictEqual(responders, new Set(expected.map(podAddress)))) return true
    throw new Error(`answered by ${[...responders]}`)
  }
  await until(check, { what: `answers from ${expected}`, timeoutMs: 20_000 })
}

function callFrom(machine: string, { spec }: Service): () => Promise<string[]> {
  const client = fleet.machines.find(({ name }) => name === machine)
  return () => callRepeatedly(client, spec.clusterIP ?? '', 80, CALLS)
}

test('PreferSameNode uses the machine, then its zone, then any endpoint', async () => {
  await setZones({ m1: 'a', m2: 'a', m3: 'b' })
  const service = await deploy('node', { trafficDistribution: 'PreferSameNode', type: 'NodePort' })
  for (const machine of MACHINES) await expectAnswers(callFrom(machine, service), [machine])
  const nodePort = service.spec.ports?.[0]?.nodePort ?? 0
  await expectAnswers(() => callRepeatedly(undefined, fleet.machines[1].address, nodePort, CALLS), ['m2'])

  await setReady('node', 'm1', false)
  await expectAnswers(callFrom('m1', service), ['m2'])
  await setReady('node', 'm2', false)
  await expectAnswers(callFrom('m1', service), ['m3'])
})

test('PreferClose follows the labels of the machines, and ends with the field', async () => {
  await setZones({ m1: 'a', m2: 'a', m3: null })
  const service = await deploy('zone', { trafficDistribution: 'PreferClose' })
  await expectAnswers(callFrom('m1', service), ['m1', 'm2'])
  await expectAnswers(callFrom('m3', service), MACHINES)

  await setZones({ m1: 'b', m3: 'b' })
  await expectAnswers(callFrom('m1', service), ['m1', 'm3'])
  await expectAnswers(callFrom('m2', service), ['m2'])
  const labelSelector = 'kubernetes.io/service-name=zone'
  const [slice] = (await fleet.admin.list(EndpointSlice, { ...IN_DEFAULT, labelSelector })).items
  const endpoint = slice?.endpoints.find(({ nodeName }) => nodeName === 'm2')
  assert.equal([endpoint?.zone, endpoint?.hints], ['a', { forZones: [{ name: 'a' }] }])

  const body = { spec: { trafficDistribution: null } }
  await fleet.admin.patch(Service, 'zone', { ...IN_DEFAULT, type: 'merge', body })
  await expectAnswers(callFrom('m2', service), MACHINES)
})

test('internalTrafficPolicy Local takes precedence', async () => {
  await setZones({ m1: 'a', m2: 'a', m3: 'b' })
  const service = await deploy('local', { trafficDistribution: 'PreferSameZone', internalTrafficPolicy: 'Local' })
  await expectAnswers(callFrom('m1', service), ['m1'])
})

test.run()
