/** The judgment of whether a workload is up, and the runs that it reads from pods and Units. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../../../crds/unit/unit.ts'
import { listRuns, toPodRun, toUnitRun } from '../../../../../lib/domain/workloads/runs.ts'
import {
  judgeStartup,
  type Run,
  type RunState,
  type Startup,
  type StartupGoal,
} from '../../../../../lib/domain/workloads/startup.ts'

const HEALTHY: StartupGoal = { condition: 'healthy', replicas: 1 }
const START = '2026-01-01T00:00:00Z'
const START_MS = Date.parse(START)

function run(state: RunState, change: Partial<Run> = {}): Run {
  return { name: 'web', id: 'first', state, restarts: 0, hasCrashed: false, ...change }
}

/** Returns the last judgment of one observer, who sees each run at its time. */
function observe(goal: StartupGoal, ...steps: readonly (readonly [number, Run])[]): Startup | undefined {
  let last: Startup | undefined
  for (const [nowMs, seen] of steps) last = judgeStartup([seen], goal, { nowMs, memory: last?.memory })
  return last
}

function pod(container: object = {}, metadata: object = {}): Pod {
  const status = {
    phase: 'Running',
    conditions: [{ type: 'Ready', status: 'True', lastTransitionTime: START }],
    containerStatuses: [{ restartCount: 0, state: { running: { startedAt: START } }, ...container }],
  }
  return { kind: 'Pod', metadata: { name: 'web', uid: 'a', ...metadata }, spec: { nodeName: 'm1' }, status } as never
}

function unit(systemd: object): Unit {
  const conditions = [{ type: 'Active', status: 'True', observedGeneration: 1, lastTransitionTime: START }]
  const spec = { content: '[Service]\nExecStart=/bin/true\n', desiredState: 'launched', machineName: 'm1' }
  const status = { machineName: 'm1', conditions, systemd }
  return { kind: 'Unit', metadata: { name: 'web.service', generation: 1 }, spec, status } as never
}

test('each condition accepts its states', () => {
  const expected: Record<RunState, string> = {
    starting: 'pending pending pending',
    unready: 'met pending pending',
    restarting: 'met pending pending',
    available: 'met met pending',
    completed: 'met met met',
    exited: 'met met met',
    failed: 'met failed failed',
    unstartable: 'failed failed failed',
  }
  for (const [state, results] of Object.entries(expected)) {
    const judge = (condition: StartupGoal['condition']) =>
      observe({ condition, replicas: 1, periodMs: 0 }, [0, run(state as RunState)])?.state
    assert.is([judge('started'), judge('healthy'), judge('completed')].join(' '), results, state)
  }
  assert.is(observe({ ...HEALTHY, mustKeepRunning: true }, [0, run('exited')])?.failure, 'exited')
  assert.is(observe({ ...HEALTHY, replicas: 2 }, [0, run('available')])?.state, 'pending')
})

test('a run without an age is observed for the whole period', () => {
  const up = run('available')
  assert.is(observe(HEALTHY, [100, up], [6_099, up])?.remainingMs, 1)
  assert.is(observe(HEALTHY, [100, up], [6_100, up])?.state, 'met')
  assert.is(observe({ ...HEALTHY, periodMs: 60_000 }, [0, up])?.remainingMs, 60_000)
})

test('a silent machine delays the success, and the period does not start over', () => {
  const up = run('available')
  const silent = run('available', { isUnconfirmed: true })
  assert.is(observe(HEALTHY, [0, up], [6_000, silent])?.state, 'pending')
  assert.is(observe(HEALTHY, [0, up], [6_000, silent], [6_500, up])?.state, 'met')
})

test('a recorded age counts, unless the caller must observe the period', () => {
  assert.is(observe(HEALTHY, [0, run('available', { ageMs: 4_000 })])?.remainingMs, 2_000)
  const old = run('available', { ageMs: 60_000, hasCrashed: true })
  assert.is(observe(HEALTHY, [0, old])?.state, 'met')
  assert.is(observe({ ...HEALTHY, mustObserve: true }, [0, old])?.remainingMs, 6_000)
})

test('the period doubles after a recorded crash, an unseen restart or a loss of readiness', () => {
  const up = run('available', { ageMs: 1_000 })
  assert.is(observe(HEALTHY, [0, run('available', { hasCrashed: true })])?.remainingMs, 12_000)
  const restarted = observe(HEALTHY, [0, up], [6_000, run('available', { id: 'second', ageMs: 60_000 })])
  assert.equal([restarted?.remainingMs, restarted?.relapsed], [12_000, ['web']])
  assert.is(observe(HEALTHY, [0, up], [1_000, run('unready')], [2_000, up])?.remainingMs, 12_000)
})

test('a task that completes during the period has not relapsed', () => {
  assert.is(observe(HEALTHY, [0, run('available')], [1_000, run('completed', { id: '' })])?.state, 'met')
})

test('the limits count only what was observed', () => {
  const goal = { ...HEALTHY, maxRestarts: 2, unhealthyAfterMs: 5_000 }
  const unready = run('unready', { restarts: 7, ageMs: 60_000 })
  assert.is(observe(goal, [0, unready], [5_000, unready])?.state, 'pending')
  assert.is(observe(goal, [0, unready], [5_001, unready])?.failure, 'unhealthy')
  assert.is(observe(goal, [0, unready], [1, run('restarting', { restarts: 9 })])?.failure, 'crashing')
})

test("an age needs the machine's own clock, and allows for the missing fraction of a second", () => {
  assert.is(toPodRun(pod()).ageMs, undefined)
  assert.is(toPodRun(pod(), () => START_MS + 6_000).ageMs, 5_000)
  assert.is(toUnitRun(unit({}), () => START_MS + 6_000).ageMs, 5_000)
  const restarted = pod({ state: { running: { startedAt: '2026-01-01T00:00:04Z' } } })
  assert.is(toPodRun(restarted, () => START_MS + 6_000).ageMs, 1_000)
})

test('a clock that was set back does not block the wait', () => {
  const seen = toPodRun(pod(), () => START_MS - 3_600_000)
  assert.is(observe(HEALTHY, [0, seen], [6_000, seen])?.state, 'met')
})

test('a restart within the same second is another run, and a crash unless the machine caused it', () => {
  const restarted = (reason: string) => toPodRun(pod({ restartCount: 1, lastState: { terminated: { reason } } }))
  assert.is.not(restarted('Error').id, toPodRun(pod()).id)
  assert.equal([restarted('Error').hasCrashed, restarted('Interrupted').hasCrashed], [true, false])
  assert.is.not(toUnitRun(unit({ mainPID: 1 })).id, toUnitRun(unit({ mainPID: 2 })).id)
})

test('a pod that is being deleted has no run', () => {
  const runs = listRuns([pod({}, { deletionTimestamp: START }), unit({})])
  assert.equal(
    runs.map(({ name, state }) => [name, state]),
    [['unit/web.service', 'available']],
  )
})

test.run()
