// extended, deadline: 120 s
/** Docker's restart policies, with a real Docker. */
import * as assert from 'uvu/assert'
import { INTERRUPTED_CONDITION, RESTART_POLICY } from '../../../crds/keys/workloads.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { findDisruptionTarget } from '../../../lib/domain/workloads/disruption-target.ts'
import { findPodCondition, hasExitedByItself, INTERRUPTED } from '../../../lib/domain/workloads/exits.ts'
import { isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'

const test = suiteOf("Docker's restart policies", { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
let machine: PodMachine

test.before(async () => {
  machine = await startPodMachine()
})
test.after(async () => await machine[Symbol.asyncDispose]())

async function createPod(name: string, policy: string, script: string, restartPolicy = 'Always'): Promise<void> {
  const metadata = { name, annotations: { [RESTART_POLICY]: policy } }
  const spec = { nodeName: 'm1', restartPolicy, containers: [shell(script)] }
  await machine.admin.create(Pod, { metadata, spec }, { namespace: 'default' })
}

function countRestarts({ status }: Pod): number | undefined {
  return status?.containerStatuses?.[0]?.restartCount
}

test('an own exit ends the pod once its retries are used up', async () => {
  const cases = [
    ['done', 'on-failure', 0, 'Succeeded', 0],
    ['failed', 'no', 3, 'Failed', 0],
    ['retried', 'on-failure:3', 3, 'Failed', 3],
  ] as const
  for (const [name, policy, exitCode, phase, restarts] of cases) {
    await createPod(name, policy, `exit ${exitCode}`)
    const pod = await machine.waitForPod(name, hasExitedByItself)
    assert.equal([pod.status?.phase, countRestarts(pod)], [phase, restarts], name)
  }
})

test('a restart of Docker neither ends a server nor completes a task, although they exit with 0', async () => {
  const serve = 'trap "exit 0" TERM; sleep 9999 & wait'
  await createPod('server', 'no', serve)
  await createPod('task', 'no', serve, 'Never')
  for (const name of ['server', 'task']) await machine.waitForPod(name, isReady)
  await machine.dockerd.stop('SIGTERM')
  await machine.dockerd.start()

  const server = await machine.waitForPod('server', (pod) => isReady(pod) && countRestarts(pod) === 1)
  assert.is(server.status?.containerStatuses?.[0]?.lastState?.terminated?.reason, INTERRUPTED)
  assert.ok(findPodCondition(server, INTERRUPTED_CONDITION))
  const task = await machine.waitForPod('task', isTerminal)
  assert.equal([task.status?.phase, hasExitedByItself(task)], ['Failed', false])
  assert.ok(findDisruptionTarget(task.status))
})

test.run()
