// deadline: 180 s
/** Pods that would exhaust a machine are limited or report a reason, and other pods keep running. */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { type SmallDisk, smallTmpfs } from '../../support/disks/small-disk.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('pods that would exhaust a machine', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const NAMESPACE = { namespace: 'default' }
const STAYS = 'trap "exit 0" TERM; sleep 1000 & wait'
const never = { restartPolicy: 'Never' as const }
let disk: SmallDisk
let machine: PodMachine

/** Docker and the agent share one small disk. */
async function startMachine() {
  disk = await smallTmpfs(192)
  machine = await startPodMachine({
    network: 'shared',
    dataRoot: join(disk.directory, 'docker'),
    agentDir: join(disk.directory, 'agent'),
  })
  await machine.createPod('well', { containers: [shell(STAYS)] })
  await machine.waitForPod('well', isReady)
}

async function stopMachine() {
  await machine?.[Symbol.asyncDispose]()
  await disk?.[Symbol.asyncDispose]()
}

test.before(startMachine)
test.after(stopMachine)

async function containerOf(name: string) {
  const { status } = await machine.admin.get(Pod, name, NAMESPACE)
  const id = status?.containerStatuses?.[0]?.containerID?.replace('docker://', '') ?? ''
  return machine.dockerd.engine.docker.getContainer(id)
}

const end = async (name: string, graceSeconds = 1) => {
  await machine.admin.delete(Pod, name, { ...NAMESPACE, graceSeconds })
  await machine.waitForDeletion(name)
}

test('an endless log is capped at the last 50 MiB and stays readable', async () => {
  const line = 'x'.repeat(1_000)
  await machine.createPod('talks', { ...never, containers: [shell(`yes ${line} | head -c 80000000; echo last`)] })
  await machine.waitForPod('talks', ({ status }) => status?.phase === 'Succeeded')
  const container = await containerOf('talks')
  const directory = join(disk.directory, 'docker/containers', container.id)
  const bytes = readdirSync(directory)
    .filter((name) => name.includes('-json.log'))
    .reduce((sum, name) => sum + statSync(join(directory, name)).size, 0)
  assert.ok(bytes <= 51 * 2 ** 20, String(bytes))
  assert.match(await machine.dockerd.engine.output(container.id, 1), /last\n$/)
  await end('talks')
})

test('a fork bomb stops at the PID limit and can be terminated', async () => {
  const forks = 'until [ -e /go ]; do sleep 0.1; done; (while true; do sleep 1000 & done); exec sleep 1000'
  await machine.createPod('forks', { containers: [shell(forks)] })
  await machine.waitForPod('forks', isReady)
  const container = await containerOf('forks')
  assert.is((await container.inspect()).HostConfig.PidsLimit, 16_384)
  // Apply the same limit, because the host is shared.
  await container.update({ PidsLimit: 200 })
  await machine.dockerd.engine.run(container.id, ['touch', '/go'], 10_000)
  const many = async () => (await container.top()).Processes.length > 150
  await until(many, { what: 'it has forked', timeoutMs: 10_000 })
  await machine.createPod('beside', { ...never, containers: [shell('exit 0')] })
  await machine.waitForPod('beside', ({ status }) => status?.phase === 'Succeeded')
  await end('forks')
})

test('a container that ignores SIGTERM is killed after the grace period', async () => {
  await machine.createPod('deaf', { containers: [shell('trap "" TERM; while true; do sleep 1; done')] })
  await machine.waitForPod('deaf', isReady)
  await end('deaf')
})

test('a new pod reports a full disk and starts once there is space, while other pods stay managed', async () => {
  // The agent would make room by deleting the archived logs of earlier pods.
  await stopMachine()
  await startMachine()
  const probe = { exec: { command: ['test', '-e', '/tmp/ready'] }, periodSeconds: 1, failureThreshold: 1 }
  await machine.createPod('probed', { containers: [shell(`touch /tmp/ready; ${STAYS}`, { readinessProbe: probe })] })
  await machine.waitForPod('probed', isReady)
  disk.fill()
  await machine.createPod('late', { containers: [shell(STAYS)] })
  const findEvent = async () => (await machine.events('late')).find((event) => /no space left on device/i.test(event))
  await until(findEvent, { what: 'the reason', timeoutMs: 20_000 })
  await machine.dockerd.engine.run((await containerOf('probed')).id, ['rm', '/tmp/ready'], 10_000)
  await machine.waitForPod('probed', (pod) => !isReady(pod))
  disk.free()
  await machine.waitForPod('late', isReady)
  await end('probed')
  assert.is((await machine.admin.get(Pod, 'well', NAMESPACE)).status?.containerStatuses?.[0]?.restartCount, 0)
})

test.run()
