/** DaemonSets with the real kubectl: rollout, rollback and drain. */

import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DaemonSet, Pod, ReplicaSet } from '../../../crds/kubernetes/index.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { until } from '../../support/until.ts'
import { NAMESPACE, useWorkloadFleet } from './fleet.ts'

const test = suite('daemon sets')

const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {} } })

async function kubectl(...args: readonly string[]): Promise<string> {
  const newest = (await kubectls()).at(-1)
  const result = await newest?.run(args, { kubeconfig: fleet.kubeconfig })
  assert.is(result?.code, 0, result?.stderr)
  return result?.stdout ?? ''
}

const template = (app: string) => ({
  metadata: { labels: { app } },
  spec: { containers: [{ name: 'main', image: 'one' }] },
})
const specOf = (app: string) => ({ selector: { matchLabels: { app } }, template: template(app) })

/** Machine and image. */
async function running(app: string): Promise<string[]> {
  const { items } = await fleet.admin.list(Pod, { ...NAMESPACE, labelSelector: `app=${app}` })
  const own = items.filter(({ metadata }) => !metadata.deletionTimestamp)
  return own.map(({ spec }) => `${spec.nodeName} ${spec.containers[0]?.image}`).toSorted()
}

test('each machine runs one DaemonSet pod, and a template change can be rolled out and rolled back', async () => {
  await fleet.admin.create(
    DaemonSet,
    { metadata: { name: 'agent' }, spec: specOf('agent') as DaemonSet['spec'] },
    NAMESPACE,
  )
  await kubectl('rollout', 'status', 'ds/agent', '--timeout=20s')
  assert.equal(await running('agent'), ['m1 one', 'm2 one'])
  await kubectl('set', 'image', 'ds/agent', 'main=two')
  await kubectl('rollout', 'status', 'ds/agent', '--timeout=20s')
  assert.equal(await running('agent'), ['m1 two', 'm2 two'])
  await kubectl('rollout', 'undo', 'ds/agent')
  await kubectl('rollout', 'status', 'ds/agent', '--timeout=20s')
  assert.equal(await running('agent'), ['m1 one', 'm2 one'])
  const revisions = (await kubectl('rollout', 'history', 'ds/agent')).match(/^\d+/gm)
  assert.equal(revisions, ['2', '3'])
})

test('a new machine gets a pod, and a drained machine keeps only that pod', async () => {
  await fleet.admin.create(
    ReplicaSet,
    { metadata: { name: 'web' }, spec: { replicas: 2, ...specOf('web') } as ReplicaSet['spec'] },
    NAMESPACE,
  )
  await until(async () => (await running('web')).join() === 'm1 one,m2 one', { what: 'one on each' })
  await kubectl('drain', 'm1', '--ignore-daemonsets', '--timeout=20s')
  await until(async () => (await running('web')).join() === 'm2 one,m2 one', { what: 'both on the other' })
  await registerSimulatedMachine(fleet.admin, 'm3', {})
  await until(async () => (await running('agent')).join() === 'm1 one,m2 one,m3 one', { what: 'one on the third' })
})

test('a restart skips a lost machine, and a wait that needs the machine gives advice', async () => {
  await fleet.lose('m1')
  const isLost = async () => (await runCommand(['why', 'ds/agent'], fleet)).stdout.includes('2 of 3 pods available')
  await until(isLost, { what: 'the loss of m1', timeoutMs: 30_000 })
  const { code, stderr } = await runCommand(['restart', 'ds/agent', '--timeout=30s'], fleet)
  assert.is(code, 0, stderr)
  assert.match(stderr, 'has 2 of 2 pods available; m1 is not ready, and is updated when it returns')
  await kubectl('rollout', 'status', 'ds/agent', '--timeout=20s')

  const undo = startCommand(['undo', 'ds/agent', '--wait'], fleet)
  await undo.waitForOutput(/bring m1 back; .*flotilla machine remove m1/)
  await undo.interrupt()
})

test.run()
