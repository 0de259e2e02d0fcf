/** The agent's checks of ingress endpoints, against real sockets on the loopback address. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type FailedBackend, MAX_FAILED_BACKENDS } from '../../../../crds/machine/failed-backends.ts'
import { BackendMonitor } from '../../../../node-agent/ingress/backend-monitor.ts'
import { limitReport } from '../../../../node-agent/ingress/backend-report.ts'
import type { BackendGroup, BackendTarget } from '../../../../node-agent/ingress/backend-targets.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('backend monitor')
const ADDRESS = '127.0.0.1'

/** A port that refuses connections until `open` is called. */
async function createEndpoint(overrides: Partial<BackendTarget> = {}) {
  const server = createServer((socket) => socket.destroy()).unref()
  await once(server.listen(0, ADDRESS), 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  const own = { service: 'shop/web', portName: '', address: ADDRESS, host: ADDRESS, port, uid: 'a', isOnDemand: false }
  const open = () => once(server.listen(port, ADDRESS), 'listening')
  return { target: { ...own, ...overrides }, open, close: () => once(server.close(), 'close') }
}

const groupOf = (...targets: BackendTarget[]): BackendGroup[] => [{ ingresses: new Set(['ingress']), targets }]

function createMonitor(groups: readonly BackendGroup[], stored?: readonly FailedBackend[]) {
  const clock = createFakeClock()
  const monitor = new BackendMonitor(clock)
  monitor.follow(groups, stored)
  const run = async (seconds: number): Promise<FailedBackend[]> => {
    for (let second = 0; second < seconds; second++) {
      await monitor.probeDue()
      await clock.advance(1_000)
    }
    return monitor.report()
  }
  return { monitor, run }
}

test('a lasting failure is reported without traffic, stays the same, and ends with the first success', async () => {
  const endpoint = await createEndpoint()
  const { run } = createMonitor(groupOf(endpoint.target))
  assert.equal(await run(7), [])
  const report = await run(3)
  assert.equal(
    report.map(({ answer, isLast }) => [answer, isLast]),
    [['refused', true]],
  )
  assert.equal(await run(20), report)
  await endpoint.open()
  assert.equal(await run(2), [])
  await endpoint.close()
  assert.is((await run(40)).length, 1)
})

test('an endpoint with a working alternative is not the last, and a new pod does not inherit its failures', async () => {
  const [broken, working] = [await createEndpoint(), await createEndpoint()]
  await working.open()
  const { monitor, run } = createMonitor(groupOf(broken.target, working.target))
  assert.equal(
    (await run(10)).map(({ port, isLast }) => [port, isLast]),
    [[broken.target.port, false]],
  )
  monitor.follow(groupOf({ ...broken.target, uid: 'b' }), monitor.report())
  assert.equal(await run(1), [])
  await working.close()
})

test('a restarted agent continues the stored report', async () => {
  const groups = groupOf((await createEndpoint()).target)
  const stored = await createMonitor(groups).run(10)
  assert.is(stored.length, 1)
  assert.equal(await createMonitor(groups, stored).run(1), stored)
})

test('a requested check connects at once, and only it connects to a socket unit', async () => {
  const endpoint = await createEndpoint({ isOnDemand: true })
  const { monitor, run } = createMonitor(groupOf(endpoint.target))
  assert.equal(await run(60), [])
  monitor.setLoaded(new Map([['ingress', 3]]))
  const endpoints = [{ service: 'web', address: ADDRESS, port: endpoint.target.port, answer: 'refused' }]
  assert.equal(await monitor.check('ingress'), { generation: 3, endpoints })
  assert.equal(await monitor.check('other'), { generation: undefined, endpoints: [] })
})

test('the report is bounded, and one namespace cannot crowd out another', () => {
  const failure = (service: string, port: number): FailedBackend => {
    return { service, portName: '', address: ADDRESS, port, answer: 'refused', isLast: true, since: '' }
  }
  const many = Array.from({ length: 1_000 }, (_, at) => failure(`a/web-${at % 100}`, at))
  const report = limitReport([...many, failure('z/web', 80)])
  assert.is(report.length, MAX_FAILED_BACKENDS)
  assert.ok(report.some(({ service }) => service === 'z/web'))
  assert.equal(limitReport([failure('z/web', 80), ...many.toReversed()]), report)
})

test.run()
