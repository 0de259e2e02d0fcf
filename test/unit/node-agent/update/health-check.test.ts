import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { CheckSettings } from '../../../../lib/domain/update/health-gates.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { type FleetQueries, waitUntilHealthy } from '../../../../node-agent/update/health-check.ts'

const SETTINGS: CheckSettings = {
  machine: 'm1',
  isServer: false,
  gates: [],
  before: { failedUnits: [], running: [] },
  bootTries: 1,
  soakMs: 0,
  timeoutMs: 0,
}

const LEADERLESS_FLEET: FleetQueries = {
  getMachine: () => Promise.reject(new Error('no machine')),
  getLease: () => Promise.reject(new Error('no lease')),
  listWorkloads: async () => [],
  pingServer: async () => {},
  findLeaderProblem: async () => 'no leader',
}

const test = suite('health check after an upgrade')

test('a missing leader fails a server, but not a machine', async () => {
  const { signal } = new AbortController()
  const check = (isServer: boolean) =>
    waitUntilHealthy({ ...SETTINGS, isServer }, LEADERLESS_FLEET, signal).catch(errorMessage)
  assert.equal(await Promise.all([check(true), check(false)]), ['no leader', true])
})

test('a workload whose probe fails only after the soak time still fails the check', async () => {
  let checks = 0
  const fleet = { ...LEADERLESS_FLEET, listWorkloads: async () => [{ name: 'unit web', isRunning: ++checks === 1 }] }
  const before = { failedUnits: [], running: ['unit web'] }
  const settings = { ...SETTINGS, gates: [{ workloadsBack: true }], before, minimumMs: 600_000 }
  const result = await waitUntilHealthy(settings, fleet, new AbortController().signal).catch(errorMessage)
  assert.is(result, 'not running again yet: unit web')
})

test('an interrupted check does not report the host as healthy', async () => {
  assert.is(await waitUntilHealthy(SETTINGS, LEADERLESS_FLEET, AbortSignal.abort()), false)
})

test.run()
