import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Displacement, type Plan, plan, type Service } from '../../../controllers/compose-recovery/plan.ts'
import { EXITS } from '../../../crds/keys/workloads.ts'

const test = suite('recovery of Compose services')
const DAY_MS = 86_400_000
const DISPLACED: Displacement = { sinceMs: 0, displaced: ['db'], restarted: [] }

function buildService(metadata: object, pods: readonly object[] = []): Service {
  return { workload: { kind: 'Deployment', metadata, spec: {} }, pods } as Service
}

function buildUnreadyDatabase(phase: string): Service {
  return buildService({ name: 'db' }, [{ metadata: {}, spec: {}, status: { phase } }])
}

function buildFailedClient(failedMs: number, exitCode = 1): Service {
  const time = new Date(failedMs).toISOString()
  const exit = { podName: 'web', uid: 'web', exitCode, startedAt: time, finishedAt: time }
  return buildService({ name: 'web', annotations: { [EXITS]: JSON.stringify([exit]) } })
}

function planAt(nowMs: number, displacement: Displacement | undefined, ...services: Service[]): Plan {
  return plan({ services, displacement, nowMs, findLastHeartbeat: () => undefined })
}

test('a client is retried for as long as its database cannot start, unless it was killed', () => {
  const db = buildUnreadyDatabase('Pending')
  const { displacement } = planAt(0, DISPLACED, db)
  assert.is(planAt(2 * DAY_MS, displacement, db, buildFailedClient(DAY_MS)).restarts.length, 1)
  assert.equal(planAt(2 * DAY_MS, displacement, db, buildFailedClient(DAY_MS, 137)).restarts, [])
})

test('a service that runs but stays unhealthy excuses failures only for a while', () => {
  const db = buildUnreadyDatabase('Running')
  const started = planAt(0, DISPLACED, db)
  assert.is(planAt(60_000, started.displacement, db, buildFailedClient(1_000)).restarts.length, 1)
  const ended = planAt(started.requeueAfterMs ?? 0, started.displacement, db)
  assert.is(ended.requeueAfterMs, undefined)
  assert.equal(planAt(2 * DAY_MS, ended.displacement, db, buildFailedClient(DAY_MS)).restarts, [])
})

test.run()
