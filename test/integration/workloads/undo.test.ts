/** `flotilla undo` and the rollout that it starts. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { deployment } from '../../support/objects/workload-objects.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('undo of a workload')
const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {} } })

test('undo reports a rollout as unfinished, and --wait outlasts the replaced pods', async () => {
  for (const nodeName of ['m2', 'm1']) {
    const spec = { nodeName, containers: [{ name: 'main', image: 'app' }] }
    const stdin = JSON.stringify(deployment('web', spec, { replicas: 1 }))
    const applied = await runCommand(['apply', '--wait', '-f', '-'], { kubeconfig: fleet.kubeconfig, stdin })
    assert.is(applied.code, 0, applied.stderr)
  }
  fleet.simulatedPods.silence('m1')
  const undo = startCommand(['undo', 'deployment/web', '--wait'], fleet)
  await undo.waitForOutput(/waiting until the replaced pods have stopped/)
  fleet.simulatedPods.silence()
  assert.is((await undo.ended).code, 0)
  const { items } = await fleet.admin.list(Pod, NAMESPACE)
  assert.equal(
    items.map(({ spec }) => spec.nodeName),
    ['m2'],
  )

  assert.match((await runCommand(['undo', 'deployment/web'], fleet)).stderr, 'runs until the rollout ends')
})

test.run()
