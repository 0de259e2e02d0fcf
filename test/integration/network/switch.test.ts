/** A switch to WireGuard in the API server, with the subnet controller's plan. The test writes the agents' reports. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { plan } from '../../../controllers/subnet/plan.ts'
import {
  APPLIED_BACKEND,
  FORCE_WIREGUARD,
  PENDING_SWITCH_ANNOTATION,
  WIREGUARD_SUPPORT,
} from '../../../crds/keys/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { activeBackend, type Backend, formatBackend, readPendingSwitch } from '../../../lib/domain/network/backend.ts'
import { SUPPORTED } from '../../../lib/domain/network/wireguard.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { machine } from '../../support/objects/objects.ts'

const test = suite('a switch to WireGuard')
const WIREGUARD = { type: 'wireguard' } as const

async function startFleet(backend: Backend = { type: 'vxlan' }) {
  const server = await startTestServer()
  const { admin } = server
  const patch = (name: string, body: object) => admin.patch(Subnet, name, { type: 'merge', body })
  const setReady = (name: string, ready: 'True' | 'Unknown') =>
    admin.patch(Machine, name, {
      type: 'merge',
      subresource: 'status',
      body: { status: machine(name, { ready }).status },
    })
  for (const [index, name] of ['m1', 'm2'].entries()) {
    await admin.create(Machine, { metadata: { name }, spec: {} } as Machine)
    await setReady(name, 'True')
    const annotations = { [WIREGUARD_SUPPORT]: SUPPORTED, [APPLIED_BACKEND]: formatBackend(backend) }
    const spec = { cidr: `10.244.${index + 1}.0/24`, parent: 'net', machineName: name }
    await admin.create(Subnet, { metadata: { name, annotations }, spec })
  }
  await admin.create(Subnet, { metadata: { name: 'net' }, spec: { cidr: '10.244.0.0/16', backend } })
  const annotate = (name: string, annotations: object) => patch(name, { metadata: { annotations } })
  return {
    setReady,
    annotate,
    request: (wanted: Backend) => patch('net', { spec: { backend: wanted } }),
    report: async (name: string, portInUse: number | null = null) => {
      const { requestedAt } = readPendingSwitch(await admin.get(Subnet, 'net')) ?? {}
      const body = { status: { wireguardCheck: { requestedAt, portInUse } } }
      await admin.patch(Subnet, name, { type: 'merge', subresource: 'status', body })
    },
    /** Tries to end the wait, as the controller does, and returns the backend in use. */
    release: async () => formatBackend(activeBackend(await annotate('net', { [PENDING_SWITCH_ANNOTATION]: null }))),
    planned: async () => {
      const { items: subnets } = await admin.list(Subnet)
      const { items: machines } = await admin.list(Machine)
      return plan({ subnets, machines, isNeeded: true, now: new Date() }).at(-1)?.reason ?? ''
    },
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  }
}

test('it waits until every machine is up and has passed its check, and never falls back', async () => {
  await using fleet = await startFleet()
  await fleet.request(WIREGUARD)
  await fleet.report('m1')
  assert.match(await fleet.planned(), /not encrypted.* m2: it has not reported/)
  await fleet.report('m2', 51_820)
  assert.match(await fleet.planned(), 'm2: UDP port 51820 is in use')
  assert.is(await fleet.release(), 'vxlan:8472')
  await fleet.report('m2')
  await fleet.setReady('m1', 'Unknown')
  assert.match(await fleet.planned(), 'm1: it is not ready')
  await fleet.setReady('m1', 'True')
  assert.is(await fleet.planned(), 'every machine can use WireGuard')
  assert.is(await fleet.release(), 'wireguard:51820')

  await fleet.setReady('m1', 'Unknown')
  const forged = JSON.stringify({ from: { type: 'vxlan' }, requestedAt: '' })
  assert.equal(activeBackend(await fleet.annotate('net', { [PENDING_SWITCH_ANNOTATION]: forged })), WIREGUARD)
})

test('a new network does not wait, and each change of its port needs new checks unless it is forced', async () => {
  await using fleet = await startFleet(WIREGUARD)
  await fleet.request({ ...WIREGUARD, port: 1 })
  await fleet.report('m1')
  await fleet.report('m2')
  await fleet.request({ ...WIREGUARD, port: 2 })
  assert.is(await fleet.release(), 'wireguard:51820')
  assert.is(activeBackend(await fleet.annotate('net', { [FORCE_WIREGUARD]: 'true' })).port, 2)
})

test('with an agent that would not wait, it is rejected or takes effect at once', async () => {
  await using fleet = await startFleet()
  await fleet.annotate('m1', { [APPLIED_BACKEND]: null })
  await fleet.report('m2', 51_820)
  assert.match(
    String(await fleet.request(WIREGUARD).catch(String)),
    /cut off m2: UDP port 51820 .* older agent runs on m1/,
  )
  await fleet.report('m2')
  assert.equal(activeBackend(await fleet.request(WIREGUARD)), WIREGUARD)
})

test.run()
