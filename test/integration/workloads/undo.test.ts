/** `flotilla undo` and the rollout that it starts. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MACHINE_LEASES } from '../../../crds/group.ts'
import { Lease, Pod } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { deployment } from '../../support/objects/workload-objects.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('undo of a workload')
const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {} } })

test('undo reports a rollout as unfinished, and --wait outlasts the replaced pods', async () => {
  for (const nodeName of ['m2', 'm1']) {
    const spec = { nodeName, containers: [{ name: 'main', image: 'app' }] }
    const stdin = JSON.stringify(deployment('web', spec, { replicas: 1 }))
    const applied = await runCommand(['apply', '--wait', '--min-ready=0', '-f', '-'], {
      kubeconfig: fleet.kubeconfig,
      stdin,
    })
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

test('undo --wait notices a container that crashes after it has become ready', async () => {
  const undo = startCommand(['undo', 'deployment/web', '--wait'], fleet)
  let isNoticed = false
  let restartCount = 0
  const crash = async (): Promise<boolean> => {
    const container = { name: 'main', image: 'app', imageID: '', ready: true, restartCount: restartCount++ }
    const body = { status: { containerStatuses: [{ ...container, state: { running: {} } }] } }
    const options = { ...NAMESPACE, type: 'merge', subresource: 'status', body } as const
    for (const { metadata } of (await fleet.admin.list(Pod, NAMESPACE)).items)
      await fleet.admin.patch(Pod, metadata.name, options).catch(ignoreApiError(404))
    return isNoticed
  }
  const noticed = undo.waitForOutput(/ restarted\nwaiting 12 s to confirm/, { timeoutMs: 40_000 }).finally(() => {
    isNoticed = true
  })
  await Promise.all([noticed, until(crash, { what: 'the restart is noticed', timeoutMs: 60_000 })])
  await undo.interrupt()
})

test("undo --wait does not watch pods that have long been up by their machine's clock", async () => {
  const renewTime = new Date(Date.now() + 3_600_000).toISOString().replace('Z', '000Z')
  for (const machine of ['m1', 'm2'])
    await fleet.admin.patch(Lease, machine, { namespace: MACHINE_LEASES, type: 'merge', body: { spec: { renewTime } } })
  const { code, stderr } = await runCommand(['undo', 'deployment/web', '--wait', '--timeout=30s'], fleet)
  assert.is(code, 0, stderr)
  assert.not.match(stderr, 'to confirm')
})

test.run()
