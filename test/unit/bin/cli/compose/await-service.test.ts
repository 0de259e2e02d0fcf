/** When a command stops waiting for a service. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { evaluateGoal } from '../../../../../bin/cli/compose/commands/await-service.ts'
import { listContainers } from '../../../../../bin/cli/compose/service-state.ts'

function evaluateRestoredJob(conditions: readonly object[]): string {
  const spec = { parallelism: 3, completions: 0 }
  const workload = { apiVersion: 'batch/v1', kind: 'Job', metadata: { name: 'seed' }, spec, status: { conditions } }
  const service = { workload, containers: listContainers(workload, []) }
  return evaluateGoal(service as never, 'service_started', new Set(), new Date())
}

test('a restored Job with several replicas needs no pods once it is complete', () => {
  assert.is(evaluateRestoredJob([]), 'pending')
  assert.is(evaluateRestoredJob([{ type: 'Complete', status: 'True' }]), 'met')
})

test.run()
