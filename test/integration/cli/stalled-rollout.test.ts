/** What `apply --atomic` prints for a missed progress deadline, to a user with the role `edit` in one namespace. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, Machine, Pod, Unit } from '../../../crds/index.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type RunningCommand, runCommand, startCommand } from '../../support/clients/cli.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { deployment, podSpec } from '../../support/objects/workload-objects.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('a stalled rollout')
const kubeconfig = join(tempDir(), 'kubeconfig')
let fleet: ControlPlane

test.before(async () => {
  fleet = await startControlPlane()
  await registerSimulatedMachine(fleet.admin, 'm1', {})
  const body = { status: { allocatable: { cpu: '4', pods: '110' } } }
  await fleet.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body })
  writeFileSync(kubeconfig, (await runCommand('user create ci --role edit -n default'.split(' '), fleet)).stdout)
})
test.after(() => fleet?.[Symbol.asyncDispose]())

/** Its pod is scheduled, but nothing starts it. */
function deploy(name: string, flags = '--atomic --timeout 60s'): RunningCommand {
  const stdin = JSON.stringify(deployment(name, podSpec(), { replicas: 1, progressDeadlineSeconds: 5 }))
  return startCommand(`apply ${flags} -f -`.split(' '), { kubeconfig, stdin })
}

/** Reports that the container of the Deployment's pod has exited with code 7, and is waiting for `reason`. */
async function reportCrash(name: string, reason: string): Promise<void> {
  const findPod = async () =>
    (await fleet.admin.list(Pod)).items.find(({ metadata, spec }) => metadata.name.startsWith(name) && spec.nodeName)
  const { metadata, spec } = await until(findPod, { what: 'the pod' })
  const container = {
    name: spec.containers[0]?.name,
    image: 'app',
    imageID: '',
    ready: false,
    restartCount: 3,
    state: { waiting: { reason } },
    lastState: { terminated: { exitCode: 7 } },
  }
  const body = { status: { containerStatuses: [container] } }
  await fleet.admin.patch(Pod, metadata.name, { namespace: 'default', type: 'merge', subresource: 'status', body })
}

test('the apply fails at the deadline with the last exit of the container, or else the state of the pod', async () => {
  const [looping, restarting, idle] = [deploy('looping'), deploy('restarting'), deploy('idle')]
  await reportCrash('looping', 'CrashLoopBackOff')
  await reportCrash('restarting', 'ContainerCreating')

  await looping.waitForOutput(/looping exceeded its progress deadline\n.*\n.*exited with code 7 \(CrashLoopBackOff/)
  await restarting.waitForOutput(/of pod\/restarting-\S+ exited with code 7; ReplicaSet .* has timed out progressing/)
  await idle.waitForOutput(/ {2}pod\/idle-\S+ .*m1/)
  const isReverted = async () =>
    (await fleet.admin.list(Deployment)).items.every(({ metadata }) => metadata.deletionTimestamp)
  await until(isReverted, { what: 'the reverts' })
  for (const command of [looping, restarting, idle]) assert.is.not((await command.interrupt()).code, 0)
})

test('a deadline that had passed before the apply does not end the wait', async () => {
  const first = deploy('stalled', '--wait --timeout 60s')
  await reportCrash('stalled', 'CrashLoopBackOff')
  assert.match((await first.ended).stderr, 'exceeded its progress deadline')
  assert.match((await deploy('stalled', '--wait --timeout 1s').ended).stderr, 'timed out before everything was healthy')
})

test('the wait for a Global unit prints the cause of a crash loop, and continues', async () => {
  const content = '[Service]\nExecStart=/bin/false\nRestart=always\n[X-Fleet]\nGlobal=true\n'
  const unit = { apiVersion: Unit.apiVersion, kind: Unit.kind, metadata: { name: 'loop.service' }, spec: { content } }
  const options = { kubeconfig: fleet.kubeconfig, stdin: JSON.stringify(unit) }
  const command = startCommand('apply --wait --timeout 10m -f -'.split(' '), options)
  const findInstance = async () => (await fleet.admin.list(Unit)).items.find(({ spec }) => spec.machineName)
  const { metadata } = await until(findInstance, { what: 'the instance', timeoutMs: 30_000 })
  const active = {
    type: 'Active',
    status: 'False',
    reason: 'Starting',
    message: 'exited with code 7',
    lastTransitionTime: metadata.creationTimestamp,
  }
  const systemd = { activeState: 'activating', subState: 'auto-restart', result: 'exit-code', restarts: 5 }
  const body = { status: { machineName: 'm1', conditions: [active], systemd: { loadState: 'loaded', ...systemd } } }
  await fleet.admin.patch(Unit, metadata.name, { type: 'merge', subresource: 'status', body })

  await command.waitForOutput(/ {4}unit\/loop\S+ on m1: exited with code 7/)
  assert.not.match((await command.interrupt()).stderr, 'timed out')
})

test.run()
