/** The general rules: every kind is covered, and whatever has failed or is overdue is reported once. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { EXEMPTIONS, findRule } from '../../../../api-server/diagnosis/rules.ts'
import { extendSeries } from '../../../../controllers/failures/series.ts'
import { CONTROLLERS_LEASE } from '../../../../crds/group.ts'
import { type Event, KINDS, type Pod } from '../../../../crds/index.ts'
import { REBOOT_BLOCKED } from '../../../../crds/keys/machines.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import {
  deployment,
  jobSpec,
  manifest,
  podSpec,
  serviceUnit,
  workload,
} from '../../../support/objects/workload-objects.ts'
import {
  ago,
  assessFirst,
  condition,
  type HealthCase,
  LOST,
  machine,
  pod,
  READY,
  running,
  stored,
  testCases,
} from './fixtures.ts'

const test = suite('rules')
const HOUR = 3_600
const DAY = 24 * HOUR
const LEADER = stored(
  manifest('coordination.k8s.io/v1', 'Lease', CONTROLLERS_LEASE, {
    spec: { holderIdentity: 's1', renewTime: ago(0), leaseDurationSeconds: 10 },
  }),
  {},
)

test('every served kind has either a rule or an exemption', () => {
  const exempt = Object.values(EXEMPTIONS).flat()
  const withRule = new Set(KINDS.filter((kind) => findRule(kind)).map(({ kind }) => kind))
  assert.equal([...withRule, ...exempt].sort(), [...new Set(KINDS.map(({ kind }) => kind))].sort())
})

const written = (seconds: number) => ({ creationTimestamp: ago(seconds), managedFields: [{ time: ago(seconds) }] })
const edited = (seconds: number) => ({ ...written(seconds), generation: 2 })
const own = (kind: string, spec: object, status: object, metadata: object = {}, name = 'm1') =>
  stored(manifest('flotilla.dev/v1', kind, name, { spec }), status, metadata)

const AVAILABLE = { replicas: 1, readyReplicas: 1, availableReplicas: 1, updatedReplicas: 1 }
const ROLLED_OUT = { ...AVAILABLE, conditions: [condition('Progressing', 'True', DAY, 'NewReplicaSetAvailable')] }
const web = (metadata = {}, script = 'serve', spec = {}) =>
  stored(deployment('web', podSpec(script), spec), ROLLED_OUT, metadata)
const job = (status: object) =>
  stored(manifest('batch/v1', 'Job', 'j', { spec: jobSpec(podSpec()) }), status, written(DAY))
const nightly = (status: object, seconds = 3 * DAY, schedule = '@daily') =>
  stored(manifest('batch/v1', 'CronJob', 'c', { spec: { schedule, jobTemplate: {} } }), status, written(seconds))
const locked = (holder: string, seconds: number) =>
  own('UpdatePolicy', {}, { holders: [holder], grants: [{ holder, grantedAt: ago(seconds) }] })
const transfer = (phase: string, seconds: number) =>
  own('VolumeTransfer', { claimName: 'data' }, { phase, machineName: 'm1' }, written(seconds), `t${seconds}`)
const blocked = (phase: string) =>
  own(
    'Machine',
    {},
    { conditions: [READY], update: { phase } },
    { annotations: { [REBOOT_BLOCKED]: 'the drain timed out' } },
  )

function task(reason: string, activeState: string, run: object = {}, spec: object = {}): ApiObject {
  const unit = serviceUnit('u.service', '', { desiredState: 'loaded', machineName: 'm1', ...spec })
  const trigger = { name: 'u.timer', intervalSeconds: 60, ...run }
  const conditions = [condition('Active', 'False', DAY, reason)]
  return stored(
    unit,
    { machineName: 'm1', currentState: 'loaded', conditions, systemd: { activeState }, trigger },
    written(DAY),
  )
}
const starting = (content: string) => task('Starting', 'activating', {}, { desiredState: 'launched', content })

/** The Event that the controllers store for failures of `web()` that many minutes ago. */
function failures(...minutes: number[]): ApiObject {
  let series: Event | undefined
  for (const minute of minutes) {
    const failure = { instance: pod({}) as Pod, atMs: Date.parse(ago(minute * 60)), message: 'it was evicted' }
    series = (extendSeries(series, web(), failure) as Event | undefined) ?? series
  }
  return { ...series, apiVersion: 'v1', kind: 'Event' } as ApiObject
}

// biome-ignore format: a table
const CASES: readonly HealthCase[] = [
  ['a recent edit', 'progressing', [web(edited(60))]],
  ['an edit that no controller has observed', 'Overdue', [web(edited(HOUR))], /waiting for its controller/],
  ['a rollout within minReadySeconds', 'progressing', [web(edited(HOUR), 'serve', { minReadySeconds: HOUR })]],
  ['an unobserved StatefulSet', 'Overdue', [stored(workload('StatefulSet', 's', podSpec()), AVAILABLE, edited(HOUR))]],
  ['a long startup probe', 'progressing', [pod(running(HOUR), { spec: { startupProbe: { failureThreshold: 900 } }, metadata: written(HOUR) })]],
  ['a long Job', 'progressing', [job({ active: 1 })]],
  ['a Job that starts no pod', 'Overdue', [job({})]],
  ['a long oneshot service', 'progressing', [starting('[Service]\nType=oneshot')]],
  ['a service that never finishes starting', 'Overdue', [starting('[Service]\nTimeoutStartSec=0')]],
  ['a transfer that makes progress', 'progressing', [transfer('Copying', 60)]],
  ['a transfer that has stalled', 'Overdue', [transfer('Copying', DAY)]],
  ['a failed transfer', 'TransferFailed', [transfer('Failed', 60)]],
  ['an upgrade that does not begin', 'Overdue', [own('Upgrade', { version: '1' }, {}, { ...edited(DAY), namespace: undefined })]],
  ['a drain that does not end', 'Overdue', [own('Machine', {}, { conditions: [condition('Ready', 'True', DAY), condition('Drained', 'False', DAY)] }, written(DAY))]],

  ['an update that has stalled', 'Overdue', [own('UpdatePolicy', {}, { phase: 'RollingOut' }, written(2 * DAY))]],
  ['an update that waits for its window', 'healthy', [own('UpdatePolicy', {}, { phase: 'WindowClosed' }, written(6 * DAY))]],
  ['a new reboot lock', 'progressing', [locked('host', 600)]],
  ['an old reboot lock', 'RebootLockOverdue', [locked('host', DAY)], /kubectl patch updatepolicy/],
  ['the lock of a machine that is reported as lost', 'progressing', [locked('m1', DAY), machine(LOST)]],
  ['a false condition', 'NetworkNotReady', [machine({ conditions: [READY, condition('NetworkReady', 'False', DAY)] })], /NetworkReady is False: /],
  ['a blocked reboot', 'RebootBlocked', [blocked('Staged')]],
  ['a blocked reboot that is no longer needed', 'healthy', [blocked('Idle')]],

  ['a CronJob that ran on time', 'healthy', [nightly({ lastScheduleTime: ago(12 * HOUR) })]],
  ['a schedule for February 31', 'healthy', [nightly({}, DAY, '0 0 31 2 *')], /never runs automatically/],
  ['a schedule for February 29', 'healthy', [nightly({}, DAY, '0 0 29 2 *')], /has not completed a run/],
  ['a missed run', 'MissedSchedule', [nightly({ lastScheduleTime: ago(36 * HOUR) })]],
  ['a missed run that was made up for', 'healthy', [nightly({ lastSuccessfulTime: ago(60) })]],
  ['a CronJob that was just resumed', 'healthy', [nightly({ lastScheduleTime: ago(36 * HOUR) }, 600)]],
  ['a service that waits for its timer', 'healthy', [task('Stopped', 'inactive')], /is waiting for u\.timer/],
  ['a failed run of a timer', 'Failed', [task('Failed', 'failed')]],
  ['the run after a failed one', 'Failed', [task('Starting', 'activating', { runStartTime: ago(5), lastRunFailed: true })]],
  ['a hung run of a timer', 'RunBlocked', [task('Starting', 'activating', { runStartTime: ago(600) })]],
  ['a run that is as slow as usual', 'healthy', [task('Starting', 'activating', { runStartTime: ago(600), recentRunSeconds: [400] })]],

  ['one crash', 'healthy', [web(), failures(1)]],
  ['replicas that crash together', 'healthy', [web(), failures(1, 1, 1)]],
  ['crashes that are hours apart', 'healthy', [web(), failures(300, 150, 1)]],
  ['crashes that are minutes apart', 'RepeatedFailures', [web(), failures(65, 45, 25)], /3 times in 40m/],
  ['crashes before a scale-up', 'RepeatedFailures', [web({}, 'serve', { replicas: 2 }), failures(5, 3, 1)]],
  ['crashes before a quiet time', 'healthy', [web(), failures(15, 13, 11)]],
  ['crashes before a fix', 'healthy', [web({}, 'fixed'), failures(5, 3, 1)]],
]

testCases(
  test,
  CASES.map(([title, expected, objects, ...rest]) => [title, expected, [...objects, LEADER], ...rest]),
)

async function listReasons(...objects: ApiObject[]): Promise<string[]> {
  const { report } = await assessFirst(objects)
  return report.problems.map(({ cause }) => cause.reason)
}

test('without controllers, only their absence is reported', async () => {
  assert.equal(await listReasons(web(edited(HOUR)), nightly({})), ['NoLeader'])
})

test('a later transfer supersedes a failed one', async () => {
  assert.equal(await listReasons(transfer('Failed', 600), transfer('Succeeded', 60), LEADER), [])
})

test('a refused transfer is not a problem, and does not hide a failure', async () => {
  const refused = own('VolumeTransfer', { claimName: 'data' }, { phase: 'Failed' }, written(60), 'refused')
  assert.equal(await listReasons(refused, LEADER), [])
  assert.equal(await listReasons(transfer('Failed', 600), refused, LEADER), ['TransferFailed'])
})

test('each failing condition of a machine is a problem', async () => {
  const conditions = [READY, condition('IngressReady', 'False', DAY), condition('DiskPressure', 'True', 1)]
  assert.equal(await listReasons(machine({ conditions }), LEADER), ['IngressNotReady', 'DiskPressure'])
})

test('a requested reboot is not described as an update', async () => {
  const describe = async (status: object) => {
    const { assessment } = await assessFirst([own('UpdatePolicy', {}, { phase: 'RollingOut', total: 3, ...status })])
    return assessment?.verdict
  }
  const lock = { holders: ['id'], grants: [{ holder: 'id', machine: 'm2', grantedAt: ago(5) }] }
  assert.is(await describe({ updated: 2 }), 'is RollingOut: 2 of 3 machines need no reboot')
  assert.is(await describe({ ...lock, updated: 3 }), 'is RollingOut: rebooting m2')
  assert.is(await describe({ ...lock, updated: 3, version: '2.0' }), 'is RollingOut: rebooting m2')
  assert.is(await describe({ ...lock, updated: 1, version: '2.0' }), 'is RollingOut: 1 of 3 machines updated')
})

test('a reboot that no policy will perform is a notice', async () => {
  const { report } = await assessFirst([machine({ conditions: [READY], update: { phase: 'Staged' } })])
  assert.match(report.notices[0]?.message ?? '', 'needs a reboot; no UpdatePolicy selects it')
})

test.run()
