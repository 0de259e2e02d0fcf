import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { buildIsolatedPod, findContainer } from '../../../../controllers/restore-tests/isolated-pod.ts'
import { type Observed, planTest, superviseTest } from '../../../../controllers/restore-tests/plan.ts'
import { selectTestsToKeep, testDueAtMs } from '../../../../controllers/restore-tests/schedule.ts'
import type { RestoreTestStatus } from '../../../../crds/backup/restore-test.ts'
import type { BackupPolicy, Machine, Pod, RestoreTest, VolumeBackup } from '../../../../crds/index.ts'
import { findUnresolvedFailure } from '../../../../lib/domain/backups/restore-test-history.ts'

const test = suite('restore test plans')
const SOURCE = { kind: 'PersistentVolumeClaim', namespace: 'shop', name: 'data' } as const
const BACKUPS = [{ sourceName: 'data', snapshotID: 'a' }]

const at = (time: string) => `2026-03-01T${time}:00Z`
const request = (spec: object = {}, status: RestoreTestStatus = {}) =>
  ({
    metadata: { namespace: 'shop', creationTimestamp: at('11:00') },
    spec: { source: SOURCE, ...spec },
    status,
  }) as unknown as RestoreTest
const ran = (phase: RestoreTestStatus['phase'], time: string) =>
  request({}, { phase, startTime: at(time), machineName: 'm1', backups: BACKUPS })
const backup = (name: string, setID: string) =>
  ({
    spec: { source: { name } },
    status: { setID, setMembers: ['data', 'wal'], snapshotID: `${name}-${setID}` },
  }) as VolumeBackup
const machine = (name: string, status: string, since = '00:00') =>
  ({
    metadata: { name },
    status: { conditions: [{ type: 'Ready', status, lastTransitionTime: at(since) }] },
  }) as Machine
const observe = (changes: Partial<Observed> = {}): Observed => ({
  nowMs: Date.parse(at('12:00')),
  machines: [machine('m2', 'True'), machine('m1', 'True')],
  backups: ({ name }) => [backup(name, 'one')],
  policySettings: () => undefined,
  locate: () => 'm1',
  ...changes,
})

test('only backups of one instant are restored together', () => {
  const plan = (...walSets: string[]) =>
    planTest(
      request(),
      observe({ backups: ({ name }) => (name === 'wal' ? walSets : ['one']).map((id) => backup(name, id)) }),
    ).status
  assert.equal(
    plan('two', 'one').backups?.map(({ snapshotID }) => snapshotID),
    ['data-one', 'wal-one'],
  )
  assert.match(plan('two').message ?? '', 'pvc/shop/wal from the same instant is missing')
})

test('a backup that is suddenly empty does not pass', () => {
  const sized = (totalBytes: number) => ({ ...backup('data', ''), metadata: { name: 'b' }, status: { totalBytes } })
  const plan = (...sizes: number[]) => planTest(request(), observe({ backups: () => sizes.map(sized) })).status
  assert.equal([plan(0, 1_000).phase, plan(0).phase], ['Failed', 'Pending'])
})

test("the command is the request's, or else that of any member's policy", () => {
  const observed = observe({ policySettings: ({ name }) => (name === 'wal' ? { command: ['policy'] } : {}) })
  const commands = [{}, { command: ['own'] }, { command: [] }].map(
    (spec) => planTest(request(spec), observed).status.command,
  )
  assert.equal(commands, [['policy'], ['own'], undefined])
})

test("a test waits for the volume's machine to reboot, and uses another only if that is removed", () => {
  const plan = (...machines: Machine[]) =>
    planTest(request(), observe({ machines: [machine('m2', 'True'), ...machines] })).status
  assert.is(plan(machine('m1', 'True')).machineName, 'm1')
  assert.match(plan(machine('m1', 'Unknown', '11:59')).message ?? '', 'waiting for machine m1')
  assert.is(plan(machine('m1', 'Unknown')).phase, 'Failed')
  assert.is(plan().machineName, 'm2')
})

test('a test fails if its agent ignores it or its machine is lost', () => {
  assert.is(superviseTest(ran('Running', '01:00'), observe()), undefined)
  assert.match(superviseTest(ran('Pending', '11:50'), observe())?.message ?? '', 'upgrade it')
  assert.match(superviseTest(ran('Running', '11:50'), observe({ machines: [] }))?.message ?? '', 'was lost')
})

test("the first test is due at once, and later ones follow the schedule in the policy's time zone", () => {
  const policy = { spec: { timeZone: 'Europe/Berlin', restoreTest: { schedule: '0 4 * * *' } } } as BackupPolicy
  assert.is(testDueAtMs(policy, []), 0)
  assert.is(testDueAtMs(policy, [ran('Failed', '01:00')]), Date.parse(at('03:00')))
  assert.is(testDueAtMs(policy, [ran('Running', '01:00')]), Number.POSITIVE_INFINITY)
})

test('the last success outlasts later failures, and only a success resolves a failure', () => {
  const success = ran('Completed', '02:00')
  const failures = ['06:00', '05:00', '04:00', '03:00'].map((time) => ran('Failed', time))
  const tests = [ran('Completed', '01:00'), success, ...failures]
  assert.equal(selectTestsToKeep(tests, SOURCE), [...failures.slice(0, 3), success])
  assert.is(findUnresolvedFailure([...tests, ran('Running', '07:00')], SOURCE), failures[0])
  assert.is(findUnresolvedFailure([...tests, ran('Completed', '07:00')], SOURCE), undefined)
})

test('only a test with a command resolves the failure of one, however many tests follow it', () => {
  const withCommand = (run: RestoreTest): RestoreTest => ({ ...run, status: { ...run.status, command: ['check'] } })
  const failure = withCommand(ran('Failed', '01:00'))
  const filesOnly = ['02:00', '03:00', '04:00'].map((time) => ran('Completed', time))
  const kept = selectTestsToKeep([failure, ...filesOnly, ran('Failed', '05:00')], SOURCE)
  assert.is(findUnresolvedFailure([...kept, ran('Completed', '06:00')], SOURCE), failure)
  assert.is(findUnresolvedFailure([...kept, withCommand(ran('Completed', '06:00'))], SOURCE), undefined)
})

test('the isolated pod has no host namespaces, privileges, tokens or other live volumes', () => {
  const volumes = [
    { name: 'data', persistentVolumeClaim: { claimName: 'data' } },
    { name: 'other', persistentVolumeClaim: { claimName: 'other' } },
    { name: 'share', nfs: { server: 'nas', path: '/' } },
    { name: 'token', projected: { sources: [{ serviceAccountToken: { path: 'token' } }] } },
  ]
  const volumeMounts = volumes.map(({ name }) => ({ name, mountPath: `/${name}`, mountPropagation: 'Bidirectional' }))
  const securityContext = { privileged: true, runAsUser: 5, capabilities: { add: ['SYS_ADMIN', 'CHOWN'] } }
  const containers = [{ name: 'proxy' }, { name: 'db', ports: [{ hostPort: 80 }], securityContext, volumeMounts }]
  const pod = {
    metadata: { name: 'db-0' },
    spec: { hostNetwork: true, hostPID: true, volumes, containers },
  } as unknown as Pod
  const container = findContainer(pod, ['data'], undefined)
  assert.ok(container)
  const { spec } = buildIsolatedPod(pod, container, ['true'], BACKUPS)
  assert.not.match(JSON.stringify(spec), /host|Bidirectional|nas|serviceAccountToken|proxy/)
  assert.equal(spec.volumes?.slice(0, 2), [volumes[0], { name: 'other', emptyDir: {} }])
  assert.equal(spec.containers[0]?.securityContext, {
    privileged: false,
    runAsUser: 5,
    capabilities: { add: ['CHOWN'] },
  })
})

test.run()
