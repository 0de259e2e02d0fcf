import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { HealthGate } from '../../../../crds/update-policy/update-policy.ts'
import { EMPTY_UNIT_FACTS } from '../../../../lib/domain/agent-api/observed-unit.ts'
import { configureTimeouts, DEFAULT_LEASE_DURATION_MS } from '../../../../lib/time/timeouts.ts'
import { machineHealth } from '../../../../node-agent/update/health.ts'
import { freePorts } from '../../../support/network/free-ports.ts'

const test = suite('the health of a machine after a reboot')
const { signal } = new AbortController()

const web = createServer((request, response) => response.writeHead(request.url === '/well' ? 200 : 500).end())
let unusedPort = 0
test.before(async () => {
  await new Promise<void>((resolve) => web.listen(0, '127.0.0.1', resolve))
  unusedPort = (await freePorts(1))[0] ?? 0
})
test.after(() => void web.close())
const port = () => (web.address() as AddressInfo).port

const STATES: Readonly<Record<string, string>> = { 'web.service': 'active', 'db.service': 'failed' }
const options: Parameters<typeof machineHealth>[0] = {
  pingServer: async () => {},
  awaitedPods: () => undefined,
  driver: {
    observe: async (names) =>
      new Map(
        names.map((name) => {
          const activeState = STATES[name] ?? 'inactive'
          return [name, { name, loadState: 'loaded', activeState, subState: '', ...EMPTY_UNIT_FACTS }]
        }),
      ),
  },
  failedUnits: async () => ['db.service', 'old.service'],
  workloads: async () => [
    { name: 'unit web.service', isRunning: true },
    { name: 'unit db.service', isRunning: false },
  ],
  conditions: async () => [
    { type: 'NetworkReady', status: 'False', reason: '', message: 'no route', lastTransitionTime: '' },
    { type: 'NetworkReady', status: 'True', reason: '', message: '', lastTransitionTime: '' },
  ],
}
const health = machineHealth(options)

/** `reason` is undefined if the gate passes. */
const GATES: readonly { readonly title: string; readonly gate: () => HealthGate; readonly why: string | undefined }[] =
  [
    { title: 'a unit that is active', gate: () => ({ unit: 'web.service' }), why: undefined },
    { title: 'a unit that has failed', gate: () => ({ unit: 'db.service' }), why: 'db.service is failed' },
    { title: 'a condition', gate: () => ({ condition: 'NetworkReady' }), why: 'no route' },
    { title: 'a missing condition', gate: () => ({ condition: 'Other' }), why: 'Other is not True' },
    { title: 'newly failed units', gate: () => ({ noFailedUnits: true }), why: 'failed: db.service' },
    {
      title: 'previously running workloads',
      gate: () => ({ workloadsBack: true }),
      why: 'not running again yet: unit db.service',
    },
    { title: 'a healthy HTTP endpoint', gate: () => ({ http: { port: port(), path: '/well' } }), why: undefined },
    { title: 'an unhealthy HTTP endpoint', gate: () => ({ http: { port: port() } }), why: 'statuscode: 500' },
    { title: 'a port', gate: () => ({ tcp: { port: port() } }), why: undefined },
    { title: 'a port without a listener', gate: () => ({ tcp: { port: unusedPort } }), why: 'cannot connect to port' },
    { title: 'a command', gate: () => ({ exec: { command: ['true'] } }), why: undefined },
    {
      title: 'a command that fails',
      gate: () => ({ exec: { command: ['sh', '-c', 'echo no; exit 3'] } }),
      why: 'status 3: no',
    },
    { title: 'a missing command', gate: () => ({ exec: { command: ['/none'] } }), why: 'cannot run /none' },
  ]

const before = { failedUnits: ['old.service'], running: ['unit web.service', 'unit db.service', 'unit gone.service'] }
const terms = (gates: HealthGate[]) => ({ gates, bootTries: 3, soakMs: 0, before })

for (const { title, gate, why } of GATES)
  test(`a health gate checks ${title}`, async () => {
    const illness = await health.findFailure(terms([gate()]), signal)
    if (why === undefined) assert.is(illness, undefined)
    else assert.match(illness?.reason ?? '', why)
  })

test('the failing health gate with the shortest timeout is reported', async () => {
  const gates = [{ unit: 'db.service' }, { unit: 'none.service', timeout: '30s' }]
  assert.equal(await health.findFailure(terms(gates), signal), {
    reason: 'none.service is inactive',
    timeoutMs: 30_000,
  })
})

test('running and failed units are recorded before a reboot', async () => {
  const noted = { failedUnits: ['db.service', 'old.service'], running: ['unit web.service'] }
  assert.equal(await health.captureBaseline(signal), noted)
})

test('a machine that reaches no API server is unhealthy, whatever its gates', async () => {
  const cutOff = machineHealth({ ...options, pingServer: () => Promise.reject(new Error('no route to host')) })
  const illness = await cutOff.findFailure({ ...terms([]), timeoutMs: 60_000 }, signal)
  assert.equal(illness, { reason: 'no API server is reachable: no route to host', timeoutMs: 60_000 })
})

test('a gate has longer to answer on a host with a longer lease, and is named if it does not', async () => {
  const hanging = machineHealth({ ...options, workloads: () => new Promise(() => {}) })
  configureTimeouts(3 * DEFAULT_LEASE_DURATION_MS)
  mock.timers.enable({ apis: ['setTimeout'] })
  try {
    const failure = hanging.findFailure(terms([{ workloadsBack: true }]), signal)
    await setImmediate()
    mock.timers.runAll()
    assert.is((await failure)?.reason, 'the health gate {"workloadsBack":true} gave no answer within 30000 ms')
  } finally {
    mock.timers.reset()
    configureTimeouts(DEFAULT_LEASE_DURATION_MS)
  }
})

test('drained pods that the controller awaits fail the workloads gate', async () => {
  const waiting = machineHealth({ ...options, awaitedPods: () => 'default/db-0' })
  const illness = await waiting.findFailure(terms([{ workloadsBack: true }]), signal)
  assert.is(illness?.reason, 'drained pods are not ready: default/db-0')
})

test('a restart between two checks fails the workloads gate', async () => {
  let restarts = 0
  const workloads = async () => [{ name: 'unit web.service', isRunning: true, restarts }]
  const flapping = machineHealth({ ...options, workloads })
  const seen: boolean[] = []
  for (restarts of [1, 1, 2, 2])
    seen.push((await flapping.findFailure(terms([{ workloadsBack: true }]), signal)) === undefined)
  assert.equal(seen, [true, true, false, true])
})

test.run()
