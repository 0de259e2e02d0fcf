import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { observe } from '../../../../api-server/notifications/findings.ts'
import { describeProblem } from '../../../../api-server/notifications/message.ts'
import { type Incident, planIncidents, planUpdates, shiftIncidents } from '../../../../api-server/notifications/plan.ts'
import type { UpdatePolicy } from '../../../../crds/index.ts'
import type { Cause, FleetReport, ObjectRef, Problem } from '../../../../lib/domain/diagnosis/report.ts'

const test = suite('planning notifications')
const at = (seconds: number) => new Date(seconds * 1_000).toISOString()
const ref = (text: string) => ({ kind: text.split('/')[0], name: text.split('/')[1] }) as ObjectRef
const problem = (object: string, reason: string, cause: Partial<Cause> = {}): Problem => ({
  object: ref(object),
  summary: 'fails',
  affected: 1,
  cause: { object: ref(object), reason, message: '', ...cause },
})
const crash = (object = 'Deployment/shop', pod = 'a', reason = 'CrashLoopBackOff') =>
  problem(object, reason, { object: ref(`Pod/${pod}`), inputs: [ref('Deployment/shop')] })
const LOST = problem('Machine/m1', 'MachineNotReady', { since: at(100), inputs: [] })

function observed(problems: readonly Problem[], progressing: readonly string[] = []) {
  const report = { problems, progressing: progressing.map((name) => ({ object: ref(name) })) }
  return observe(report as unknown as FleetReport, ({ name }) => at(name === 'new' ? 110 : 0))
}

/** Polls every 10 s, and stores the state in between as a restart would. */
function play(seconds: number, stateAt: (second: number) => ReturnType<typeof observed>, roomAt = (_: number) => 100) {
  const sent: string[] = []
  let stored: Record<string, Incident> = {}
  for (let second = 0; second <= seconds; second += 10) {
    const plan = planIncidents(stored, stateAt(second), {
      nowMs: second * 1_000,
      afterMs: 60_000,
      room: roomAt(second),
    })
    for (const [incident, finding] of plan.opened) incident.message = describeProblem(finding, { log: [] }, 0)
    sent.push(...plan.opened.map(([{ object }]) => `${second} problem ${object}`))
    sent.push(...plan.resolved.map(({ object }) => `${second} resolved ${object}`))
    stored = JSON.parse(JSON.stringify(plan.incidents))
  }
  return { sent, stored }
}

test('a problem is sent once after the delay, although its pods and its reason change', () => {
  const failing = (s: number) => [crash(undefined, `a${s}`, s % 20 ? 'OOMKilled' : 'Error'), crash('Service/shop', 'b')]
  const { sent, stored } = play(2_400, (s) => observed(s < 200 ? failing(s) : []))
  assert.equal(sent, ['60 problem deployment/shop', '230 resolved deployment/shop'])
  assert.equal(stored, {})
})

test('a short problem is not sent, but one that keeps returning is', () => {
  assert.equal(play(600, (s) => observed(s % 300 < 50 ? [crash()] : [])).sent, [])
  assert.equal(play(600, (s) => observed(s % 40 < 20 ? [crash()] : [])).sent, ['120 problem deployment/shop'])
})

test('a step of the clock neither shortens nor extends the delays of a problem and of its resolution', () => {
  const pending = play(10, () => observed([crash()])).stored
  const absent = play(110, (s) => observed(s < 100 ? [crash()] : [])).stored
  for (const stepMs of [3_600_000, -3_600_000]) {
    const planAt = (second: number, stored: typeof pending, problems: Problem[]) => {
      const options = { nowMs: second * 1_000 + stepMs, afterMs: 60_000, room: 100 }
      return planIncidents(shiftIncidents(stored, stepMs), observed(problems), options)
    }
    assert.is(planAt(59, pending, [crash()]).opened.length, 0)
    assert.is(planAt(60, pending, [crash()]).opened.length, 1)
    assert.is(planAt(129, absent, []).resolved.length, 0)
    assert.is(planAt(130, absent, []).resolved.length, 1)
  }
})

test('six hours of flapping every five minutes cause five messages', () => {
  assert.is(play(6 * 3_600, (s) => observed(s % 300 < 150 ? [crash()] : [])).sent.length, 5)
})

test('a problem is not resolved while its object progresses, is on a lost machine, or the store is down', () => {
  const states = [
    observed([], ['Deployment/shop']),
    observed([LOST, problem('Deployment/shop', 'MachineNotReady', LOST.cause)]),
    observed([problem('ControlPlane/store', 'StoreUnavailable')]),
  ]
  for (const state of states) {
    const { sent } = play(600, (s) => (s < 100 ? observed([crash()]) : state))
    assert.equal(
      sent.filter((line) => line.includes('shop')),
      ['60 problem deployment/shop'],
    )
  }
})

test('a lost machine includes the workloads that it displaced, but no earlier or newer ones', () => {
  const unschedulable = (name: string, second: number) =>
    problem(`Unit/${name}`, 'Unschedulable', { since: at(second) })
  const units = [
    unschedulable('displaced', 100),
    unschedulable('old', 50),
    unschedulable('new', 110),
    unschedulable('late', 900),
  ]
  const { findings } = observed([LOST, problem('DaemonSet/logs', 'MachineNotReady', LOST.cause), ...units])
  assert.equal([...findings.keys()], ['machine/m1 MachineNotReady', 'unit/old', 'unit/new', 'unit/late'])
  assert.equal(
    findings.get('machine/m1 MachineNotReady')?.others.map(({ object }) => object.name),
    ['logs', 'displaced'],
  )
})

test('an impaired machine includes the pods that it cannot start, but not those that crash or run elsewhere', () => {
  const { findings } = observed([
    problem('Machine/m1', 'DiskPressure', { since: at(100), inputs: [] }),
    problem('CronJob/tick', 'CreatePodSandboxError', { machine: 'm1' }),
    problem('StatefulSet/evicted', 'Unschedulable', { since: at(105) }),
    problem('Deployment/crash', 'CrashLoopBackOff', { machine: 'm1' }),
    problem('Deployment/far', 'CreatePodSandboxError', { machine: 'm2' }),
  ])
  assert.equal([...findings.keys()], ['machine/m1 DiskPressure', 'deployment/crash', 'deployment/far'])
})

test('a lost machine includes its own etcd member, and a halted update the machines that halted it', () => {
  const keysOf = (...problems: Problem[]) => [...observed(problems).findings.keys()]
  const store = (host: string) =>
    problem('ControlPlane/store', 'MemberUnreachable', { related: [ref(`Machine/${host}`)] })
  assert.equal(keysOf(store('m1'), LOST), ['machine/m1 MachineNotReady'])
  assert.is(keysOf(store('m1-b'), LOST).length, 2)
  const fellBack = ['m1', 'm2', '1'].map((name) => problem(`Machine/${name}`, 'UpdateFellBack'))
  const halted = problem('UpdatePolicy/os', 'UpdateHalted', { related: [ref('Machine/m1'), ref('Machine/m2')] })
  assert.equal(keysOf(...fellBack, halted), ['updatepolicy/os UpdateHalted', 'machine/1 UpdateFellBack'])
})

test('an unreadable channel does not hide a halted update, and is not resolved by it', () => {
  const { sent } = play(600, (s) =>
    observed([problem('UpdatePolicy/os', s < 100 ? 'ChannelNotReady' : 'UpdateHalted')]),
  )
  assert.equal(sent, ['60 problem updatepolicy/os', '160 problem updatepolicy/os'])
})

test('an open problem hides neither the loss of its machine nor the crash of a unit with a failed backup', () => {
  const backup = problem('Unit/db', 'BackupFailed', { category: 'Backup', inputs: [] })
  const [before, after] = [
    [problem('Machine/m1', 'DiskPressure'), backup],
    [LOST, problem('Unit/db', 'Failed'), backup],
  ]
  const { sent } = play(600, (s) => observed(s < 100 ? before : after))
  assert.equal(sent, ['60 problem machine/m1', '60 problem unit/db', '160 problem machine/m1', '160 problem unit/db'])
})

test('a full queue delays messages, and a flood of problems does not hide a lost machine', () => {
  assert.equal(
    play(
      300,
      () => observed([crash()]),
      (s) => Number(s >= 200),
    ).sent,
    ['200 problem deployment/shop'],
  )
  const flood = Array.from({ length: 600 }, (_, n) => problem(`Job/j${n}`, 'Error'))
  const { sent, stored } = play(200, (s) => observed(s < 100 ? flood : [LOST, ...flood]))
  assert.equal([sent.filter((line) => line.startsWith('60 ')).length, Object.keys(stored).length], [100, 501])
  assert.is(sent.at(-1), '160 problem machine/m1')
})

test('each end of an update is reported once, and an update that had ended before is not', () => {
  let updates = {}
  const phases = 'Complete 1,Paused 1,Complete 1,RollingOut 2,Complete 2,Complete 2,Halted 3,RolledBack 3,Complete 4'
  const reported = phases.split(',').filter((text) => {
    const [phase, version] = text.split(' ')
    const plan = planUpdates(updates, [{ metadata: { uid: 'u' }, status: { phase, version } } as UpdatePolicy])
    updates = plan.updates
    return plan.ended.length > 0
  })
  assert.equal(reported, ['Complete 2', 'RolledBack 3', 'Complete 4'])
})

test('a machine that joins or returns does not end an update', () => {
  for (const version of ['', '2']) {
    const policy = (phase: string) => [{ metadata: { uid: 'u' }, status: { phase, version } } as UpdatePolicy]
    const joined = planUpdates(planUpdates({}, policy('Complete')).updates, policy('Incomplete'))
    assert.equal(joined.ended, [])
    assert.equal(planUpdates(joined.updates, policy('Complete')).ended, [])
  }
})

test('a reboot is reported as finished only if it took place', () => {
  const policy = (phase: string, ...turnSeconds: number[]) => [
    { metadata: { uid: 'u' }, status: { phase, turnSeconds } } as UpdatePolicy,
  ]
  const { updates } = planUpdates({}, policy('RollingOut', 40))
  assert.is(planUpdates(updates, policy('Complete', 40)).ended.length, 0)
  assert.is(planUpdates(updates, policy('Complete', 40, 41)).ended.length, 1)
})

test('another problem of the same object does not hide an advance warning', () => {
  const warning = (object: string, reason: string) => ({ ...problem(object, reason), isAdvanceWarning: true })
  const { findings } = observed([
    problem('Machine/m1', 'InvalidManifest'),
    problem('Ingress/shop', 'NoEndpoints'),
    warning('Machine/m1', 'DiskSpaceLow'),
    warning('Ingress/shop', 'CertificateExpiring'),
  ])
  assert.is(findings.size, 4)
})

test.run()
