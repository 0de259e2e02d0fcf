/** When a command stops waiting for a service. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { describeGoal, describeProgress } from '../../../../bin/compose/commands/await-service.ts'
import { describeStatus, toProgramExitCode } from '../../../../bin/compose/commands/container-status.ts'
import { describeStartup } from '../../../../lib/domain/operations/compose/conditions.ts'
import { listContainers } from '../../../../lib/domain/operations/compose/service-state.ts'
import { judgeStartup } from '../../../../lib/domain/workloads/startup.ts'

function judge({ runs, goal, isBlocked }: ReturnType<typeof describeGoal>): string {
  return judgeStartup(runs, goal, { nowMs: 0, isBlocked }).state
}

function evaluateRestoredJob(conditions: readonly object[]): string {
  const spec = { parallelism: 3, completions: 0 }
  const workload = { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'seed' }, spec, status: { conditions } }
  const service = { workload, containers: listContainers(workload, []) }
  return judge(describeGoal(service as never, 'service_started', new Set()))
}

test('a restored Job with several replicas needs no pods once it is complete', () => {
  assert.is(evaluateRestoredJob([]), 'pending')
  assert.is(evaluateRestoredJob([{ type: 'Complete', status: 'True' }]), 'met')
})

test('a restored Job does not claim to have exited with 0', () => {
  const status = { conditions: [{ type: 'Complete', status: 'True' }] }
  const workload = { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'seed' }, spec: { completions: 0 }, status }
  const shown = listContainers(workload, []).map((container) => describeStatus(container, new Date()))
  assert.equal(shown, ['Not run since the rollback'])
})

test('a container that was stopped for filling a disk is shown as waiting, and keeps its state', () => {
  const workload = { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'web', uid: 'job' }, spec: {} }
  const metadata = { name: 'web-1', uid: 'pod', ownerReferences: [{ uid: 'job', controller: true }] }
  const statuses = { DiskExhausted: 'Waiting for disk space', CrashLoopBackOff: 'Restarting (137)' }
  for (const [reason, expected] of Object.entries(statuses)) {
    const containerStatuses = [{ state: { waiting: { reason } }, lastState: { terminated: { exitCode: 137 } } }]
    const pods = [{ metadata, spec: { containers: [] }, status: { phase: 'Running', containerStatuses } }] as never
    const shown = listContainers(workload, pods).map((each) => [each.state, describeStatus(each, new Date())])
    assert.equal(shown, [['restarting', expected]])
  }
})

test('a container that crashed has started, but not one whose command could not be run', () => {
  const workload = { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'web', uid: 'job' }, spec: {} }
  const metadata = { name: 'web-1', uid: 'pod', ownerReferences: [{ uid: 'job', controller: true }] }
  for (const [reason, expected] of Object.entries({ Error: 'met', StartError: 'failed' })) {
    const exit = { terminated: { reason, exitCode: 128 } }
    const statuses = [
      { phase: 'Failed', containerStatuses: [{ state: exit }] },
      {
        phase: 'Running',
        containerStatuses: [{ state: { waiting: { reason: 'CrashLoopBackOff' } }, lastState: exit }],
      },
    ]
    for (const status of statuses) {
      const pods = [{ metadata, spec: { containers: [] }, status }] as never
      const service = { workload, containers: listContainers(workload, pods) }
      assert.is(judge(describeGoal(service as never, 'service_started', new Set())), expected)
      const asDependency = judge(describeStartup(workload, 'service_started', { pods, jobs: [], slices: [] }))
      assert.is(asDependency === 'failed', expected === 'failed')
    }
  }
})

test('the progress marks a container that is being replaced', () => {
  const workload = { kind: 'Job', metadata: { uid: 'job' } }
  const pod = { metadata: { uid: 'pod', ownerReferences: [{ uid: 'job', controller: true }] } }
  const service = { workload, containers: [{ state: 'stopping', pod }] } as never
  assert.is(describeProgress(service, new Set(), new Date()), 'Stopping')
  assert.is(describeProgress(service, new Set(['pod']), new Date()), 'Stopping (previous container)')
})

test("only an error about the program has one of Docker's exit codes", () => {
  assert.is(toProgramExitCode('exec: "nosuch": executable file not found in $PATH: unknown'), 127)
  assert.is(toProgramExitCode('exec: "/nosuch": stat /nosuch: no such file or directory'), 127)
  assert.is(toProgramExitCode('exec: "/etc/passwd": permission denied'), 126)
  assert.is(toProgramExitCode('error mounting "/data": no such file or directory'), undefined)
})

test.run()
