// deadline: 240 s
/** Containers run as often as their pod specifies and report the observed state, even if Docker loses its records. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../crds/keys/containers.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { type DockerProxy, startDockerProxy } from '../../support/pods/docker-proxy.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the record of starts and exits', { needs: ['root', 'docker', 'namespaces'] })
const NAMESPACE = { namespace: 'default' }
const STAYS = 'trap "exit 0" TERM; sleep 1000 & wait'
let machine: PodMachine
let proxy: DockerProxy

test.before(async () => {
  const socketFor = async (socket: string) => {
    proxy = await startDockerProxy(socket)
    return proxy.socket
  }
  machine = await startPodMachine({ socketFor })
})
test.after.each(() => {
  if (proxy) proxy.intercept = undefined
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
  proxy?.[Symbol.dispose]()
})

/** Containers that append their name to a file when they run. */
function markers() {
  const file = join(tempDir(), 'runs')
  const volumeMounts = [{ name: 'v', mountPath: '/v' }]
  return {
    volumes: [{ name: 'v', hostPath: { path: join(file, '..'), type: '' } }],
    marked: (name: string, script = 'true') => shell(`echo ${name} >> /v/runs; ${script}`, { name, volumeMounts }),
    runs: () => (existsSync(file) ? readFileSync(file, 'utf8').trim().split('\n').toSorted() : []),
  }
}

const statusOf = ({ status }: Pod, name: string) =>
  [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])].find((one) => one.name === name)
const exitOf = (pod: Pod, name: string) => statusOf(pod, name)?.state?.terminated
const isFinished = ({ status }: Pod) => status?.phase === 'Succeeded' || status?.phase === 'Failed'
const recordsDir = () => join(machine.dataDir, 'agent/objects/ContainerRecord')

async function removeContainer(pod: string, name: string | undefined): Promise<void> {
  const { engine } = machine.dockerd
  for (const { id, labels } of await engine.containers())
    if (labels[LABEL.name] === pod && labels[LABEL.container] === name) await engine.remove(id)
}

/** Erases the pod's status, and waits until the agent has restored it from its own records. */
async function reportedAgain(name: string): Promise<Pod> {
  const body = {
    status: { containerStatuses: null, initContainerStatuses: null, phase: 'Unknown', reason: 'NodeLost' },
  }
  await machine.admin.patch(Pod, name, { ...NAMESPACE, type: 'merge', subresource: 'status', body })
  machine.startAgent()
  return machine.waitForPod(name, ({ status }) => status?.containerStatuses)
}

async function startHalfDone(name: string) {
  const { volumes, marked, runs } = markers()
  const containers = [marked('main', STAYS), marked('once', 'exit 3')]
  await machine.createPod(name, { restartPolicy: 'Never', volumes, initContainers: [marked('init')], containers })
  const pod = await machine.waitForPod(name, (pod) => exitOf(pod, 'once') && statusOf(pod, 'main')?.ready)
  return { pod, runs }
}

test('a prune and an agent restart rerun nothing and lose no exit code; NodeLost is cleared', async () => {
  const { pod, runs } = await startHalfDone('pruned')
  await machine.dockerd.engine.docker.pruneContainers()
  await machine.stopAgent()
  const { status } = await reportedAgain('pruned')
  assert.equal(status?.containerStatuses, pod.status?.containerStatuses)
  assert.equal(status?.initContainerStatuses, pod.status?.initContainerStatuses)
  assert.equal([status?.phase, status?.reason], ['Running', undefined])
  await machine.admin.delete(Pod, 'pruned', NAMESPACE)
  await machine.waitForDeletion('pruned')
  assert.equal(runs(), ['init', 'main', 'once'])
  await until(() => !readdirSync(recordsDir()).includes(`${pod.metadata.uid}.json`), { what: 'the record is deleted' })
})

test('a pod without a local state record is adopted from Docker and its API status', async () => {
  const { pod, runs } = await startHalfDone('adopted')
  await machine.stopAgent()
  await rm(recordsDir(), { recursive: true })
  await machine.dockerd.engine.docker.pruneContainers()
  machine.startAgent()
  const record = () => readFileSync(join(recordsDir(), `${pod.metadata.uid}.json`), 'utf8')
  await until(() => record().includes('"once"'), { what: 'the removed container is recorded', timeoutMs: 20_000 })
  await machine.stopAgent()
  const { status } = await reportedAgain('adopted')
  assert.equal(status?.containerStatuses, pod.status?.containerStatuses)
  assert.equal(status?.initContainerStatuses, pod.status?.initContainerStatuses)
  assert.equal(runs(), ['init', 'main', 'once'])
})

test('a container that vanishes unobserved is ContainerStatusUnknown, and restarts only if its policy allows', async () => {
  const { volumes, marked, runs } = markers()
  await machine.createPod('never', { restartPolicy: 'Never', volumes, containers: [marked('never', STAYS)] })
  await machine.createPod('always', {
    volumes,
    initContainers: [marked('init')],
    containers: [marked('always', STAYS)],
  })
  for (const name of ['never', 'always']) await machine.waitForPod(name, isReady)
  await until(() => runs().length === 3, { what: 'all have run' })
  await machine.stopAgent()
  for (const name of ['never', 'always']) await removeContainer(name, name)
  await removeContainer('always', 'init')
  machine.startAgent()
  const never = await machine.waitForPod('never', isFinished)
  const { reason, exitCode } = exitOf(never, 'never') ?? {}
  assert.equal([never.status?.phase, reason, exitCode], ['Failed', 'ContainerStatusUnknown', 137])
  const always = await machine.waitForPod(
    'always',
    (pod) => statusOf(pod, 'always')?.restartCount === 1 && isReady(pod),
  )
  assert.is(statusOf(always, 'always')?.lastState?.terminated?.reason, 'ContainerStatusUnknown')
  await until(() => runs().length >= 4, { what: 'it has run again' })
  assert.equal(runs(), ['always', 'always', 'init', 'never'])
})

test('a start that took effect without a response is not repeated, even if the container is gone', async () => {
  const { volumes, marked, runs } = markers()
  const { docker } = machine.dockerd.engine
  let removed: Promise<unknown> | undefined
  proxy.intercept = async (_method, path) => {
    const [, id] = /containers\/(\w+)\/start/.exec(path) ?? []
    if (id === undefined) return void (await removed)
    const container = docker.getContainer(id)
    if ((await container.inspect()).Config.Labels[LABEL.container] !== 'unanswered') return undefined
    removed ??= container.wait({ condition: 'next-exit' }).then(() => container.remove())
    return 'drop'
  }
  await machine.createPod('unanswered', { restartPolicy: 'Never', volumes, containers: [marked('unanswered')] })
  const pod = await machine.waitForPod('unanswered', isFinished)
  assert.equal([pod.status?.phase, exitOf(pod, 'unanswered')?.reason], ['Failed', 'ContainerStatusUnknown'])
  assert.equal(runs(), ['unanswered'])
})

test('a pod whose sandbox cannot start stays Pending', async () => {
  const { volumes, marked, runs } = markers()
  const names = ['unbound-1', 'unbound-2', 'unbound-3']
  for (const [at, name] of names.entries()) {
    // The machine does not have this address.
    const ports = [{ containerPort: 80, hostPort: 8080 + at, hostIP: '192.0.2.1', protocol: 'TCP' as const }]
    await machine.createPod(name, {
      restartPolicy: 'Never',
      volumes,
      containers: [{ ...marked('c', 'exit 1'), ports }],
    })
  }
  for (const name of names) {
    const hasFailed = async () => (await machine.events(name)).some((one) => one.startsWith('FailedCreatePodSandBox'))
    await until(hasFailed, { what: `the sandbox of ${name} fails`, timeoutMs: 30_000 })
    assert.is((await machine.admin.get(Pod, name, NAMESPACE)).status?.phase, 'Pending')
  }
  assert.equal(runs(), [])
})

test('a pod whose host port is taken is rejected without running', async () => {
  const ports = [{ containerPort: 80, hostPort: 9090, protocol: 'TCP' as const }]
  await machine.createPod('holder', { containers: [shell(STAYS, { ports })] })
  await machine.waitForPod('holder', isReady)
  await machine.createPod('second', { containers: [shell(STAYS, { ports })] })
  assert.is((await machine.waitForPod('second', isFinished)).status?.reason, 'NodePorts')
})

test.run()
