/** An agent that can write its Machine reports Ready only while the server has a valid lease for it. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Runnable } from '../../../lib/controller/runnable.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../../../lib/time/timeouts.ts'
import { heartbeat } from '../../../node-agent/machine/heartbeat.ts'
import { registration } from '../../../node-agent/machine/registration.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { log } from '../../support/log.ts'
import { until } from '../../support/until.ts'

let server: TestServer
let admin: ApiClient

const test = suite('the registration of a machine')

test.before(async () => {
  server = await startTestServer()
  admin = server.admin
})
test.after(async () => {
  await server[Symbol.asyncDispose]()
})

function start(runnable: Runnable): AsyncDisposable {
  const stop = new AbortController()
  const running = runnable.start(stop.signal)
  return {
    [Symbol.asyncDispose]: async () => {
      stop.abort()
      await running
    },
  }
}

const optionsOf = (machineName: string) => ({
  client: admin,
  machineName,
  leaseDurationMs: DEFAULT_LEASE_DURATION_MS,
  log,
})

function startRegistration(name: string) {
  let attempts = 0
  const readMachineFacts = async () => {
    attempts += 1
    return { facts: {}, agentVersion: '1', driver: 'system' as const, driverError: undefined, endpoint: undefined }
  }
  const running = start(registration({ ...optionsOf(name), readMachineFacts }))
  return { ...running, retried: () => until(() => attempts > 1, { what: 'a second attempt to report the status' }) }
}

const readyOf = async (name: string) => findCondition((await admin.get(Machine, name)).status?.conditions, 'Ready')
const becomesReady = (name: string) =>
  until(async () => (await readyOf(name))?.status === 'True', { what: `${name} to be Ready` })

test('a new machine is Ready only after its first heartbeat', async () => {
  await using agent = startRegistration('new')
  await agent.retried()
  assert.is(await readyOf('new'), undefined)
  assert.is((await admin.get(Machine, 'new')).status?.agentVersion, '1', 'the rest of the status does not wait')
  await using _heartbeat = start(heartbeat(optionsOf('new')))
  await becomesReady('new')
})

for (const [name, offsetMs] of [
  ['expired', -60_000],
  ['clock-set-back', 3_600_000],
] as const)
  test(`a lost machine stays Unknown until it renews its lease: ${name}`, async () => {
    const renewTime = new Date(Date.now() + offsetMs).toISOString().replace('Z', '000Z')
    await admin.create(Lease, { metadata: { name }, spec: { renewTime } }, { namespace: MACHINE_LEASES })
    await admin.create(Machine, { metadata: { name }, spec: {} })
    const lost = {
      type: 'Ready',
      status: 'Unknown',
      reason: 'LeaseExpired',
      message: 'lost',
      lastTransitionTime: '2026-01-01T00:00:00Z',
    }
    await admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status: { conditions: [lost] } } })
    await using agent = startRegistration(name)
    await agent.retried()
    assert.is((await readyOf(name))?.status, 'Unknown')
    await using _heartbeat = start(heartbeat(optionsOf(name)))
    await becomesReady(name)
  })

test('a machine is Ready if its renewals are stored but the responses time out', async () => {
  const timeOut = () => Promise.reject(new Error('no response'))
  const client: ApiClient = {
    ...admin,
    create: (...args) => admin.create(...args).then(timeOut),
    patch: (...args) => admin.patch(...args).then(timeOut),
  }
  await using _agent = startRegistration('slow')
  await using _heartbeat = start(heartbeat({ ...optionsOf('slow'), client }))
  await becomesReady('slow')
})

test.run()
