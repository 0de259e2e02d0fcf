// deadline: 90 s
/** In-place resize and pod-level resources on a real Docker. The limits are read back from the kernel. */
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../crds/keys/containers.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { parseProcCgroup } from '../../../node-agent/stats/cgroups.ts'
import { STRATEGIC } from '../../support/api/raw-api.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('pods: resize and pod-level resources', { needs: ['root', 'docker', 'namespaces'] })

const MIB = 2 ** 20
const IN_DEFAULT = { namespace: 'default' }
const IS_V2 = existsSync('/sys/fs/cgroup/cgroup.controllers')
const IDLE = 'trap "exit 0" TERM; sleep 999 & wait'
/** The reader of the pipe never reads, so `dd` keeps its buffer. */
const hold = (mib: number) => `dd if=/dev/zero bs=${mib}M count=1 | sleep 999`

let machine: PodMachine
test.before(async () => {
  machine = await startPodMachine()
})
test.after(async () => machine[Symbol.asyncDispose]())
test.after.each(async () => {
  const { items } = await machine.admin.list(Pod, IN_DEFAULT)
  await Promise.all(items.map(({ metadata }) => remove(metadata.name)))
})

async function remove(name: string): Promise<void> {
  await machine.admin.delete(Pod, name, { ...IN_DEFAULT, graceSeconds: 1 })
  await machine.waitForDeletion(name)
}

async function run(name: string, spec: Partial<Pod['spec']>): Promise<Pod> {
  await machine.createPod(name, spec)
  return machine.waitForPod(name, isReady)
}

async function resize(name: string, resources: object, list = 'containers', container = 'c'): Promise<void> {
  const body = { spec: { [list]: [{ name: container, resources }] } }
  const path = `/api/v1/namespaces/default/pods/${name}/resize`
  const { code, text } = await machine.server.request('PATCH', path, { body, type: STRATEGIC })
  assert.is(code, 200, text)
}

const conditionOf = ({ status }: Pod, type: string) => status?.conditions?.find((one) => one.type === type)
const statusOf = ({ status }: Pod) => status?.containerStatuses?.[0]

/** As a client would: the generation is observed, and no resize condition is left. */
function waitForResize(name: string): Promise<Pod> {
  return machine.waitForPod(name, (pod) => {
    const isObserved = pod.status?.observedGeneration === pod.metadata.generation
    return (
      isObserved && isReady(pod) && !conditionOf(pod, 'PodResizePending') && !conditionOf(pod, 'PodResizeInProgress')
    )
  })
}

async function findContainer(pod: string, name = 'c') {
  const all = await machine.dockerd.engine.containers()
  const found = all.find(({ labels, pid }) => labels[LABEL.name] === pod && labels[LABEL.container] === name && pid > 0)
  if (found === undefined) throw new Error(`${pod}/${name} is not running`)
  return found
}

async function cgroupOf(pod: string, name?: string): Promise<{ cpu: string; memory: string }> {
  const group = parseProcCgroup(readFileSync(`/proc/${(await findContainer(pod, name)).pid}/cgroup`, 'utf8'))
  const directory = (controller: 'cpu' | 'memory') =>
    IS_V2 ? join('/sys/fs/cgroup', group('unified') ?? '') : join('/sys/fs/cgroup', controller, group(controller) ?? '')
  return { cpu: directory('cpu'), memory: directory('memory') }
}

const readNumber = (directory: string, file: string) => Number.parseInt(readFileSync(join(directory, file), 'utf8'), 10)

/** Memory in MiB and CPU in millicores. */
function limitsIn({ cpu, memory }: { cpu: string; memory: string }): number[] {
  const bytes = readNumber(memory, IS_V2 ? 'memory.max' : 'memory.limit_in_bytes')
  return [bytes / MIB, readNumber(cpu, IS_V2 ? 'cpu.max' : 'cpu.cfs_quota_us') / 100]
}

const kernelLimits = async (pod: string, name?: string) => limitsIn(await cgroupOf(pod, name))
const weightIn = ({ cpu }: { cpu: string }) => readNumber(cpu, IS_V2 ? 'cpu.weight' : 'cpu.shares')
const exec = async (pod: string, script: string, name?: string) =>
  (await machine.dockerd.engine.run((await findContainer(pod, name)).id, ['sh', '-c', script], 10_000)).output.trim()
const sized = (memory: string, cpu: string) => ({ limits: { cpu, memory }, requests: { cpu, memory } })

async function restartAgent(whileDown?: () => Promise<void>): Promise<void> {
  await machine.stopAgent()
  await whileDown?.()
  machine.startAgent()
}

test('a container and a sidecar grow and shrink in place, and a restarted container keeps its size', async () => {
  const limitFile = {
    path: 'limit',
    resourceFieldRef: { containerName: 'c', resource: 'limits.memory', divisor: '1Mi' },
  }
  const started = await run('db', {
    volumes: [{ name: 'info', downwardAPI: { defaultMode: 420, items: [limitFile] } }],
    initContainers: [shell(IDLE, { name: 'side', restartPolicy: 'Always', resources: sized('16Mi', '100m') })],
    containers: [
      shell(IDLE, { resources: sized('32Mi', '200m'), volumeMounts: [{ name: 'info', mountPath: '/info' }] }),
    ],
  })
  assert.equal(statusOf(started)?.resources, sized('32Mi', '200m'))
  assert.equal(conditionOf(started, 'PodReadyToStartContainers')?.status, 'True')
  const weight = weightIn(await cgroupOf('db'))
  await resize('db', sized('96Mi', '700m'))
  await resize('db', sized('24Mi', '50m'), 'initContainers', 'side')
  const grown = await waitForResize('db')
  assert.equal(
    [await kernelLimits('db'), await kernelLimits('db', 'side')],
    [
      [96, 700],
      [24, 50],
    ],
  )
  assert.ok(weightIn(await cgroupOf('db')) > weight)
  assert.equal(statusOf(grown)?.resources, sized('96Mi', '700m'))
  assert.equal(statusOf(grown)?.allocatedResources, { cpu: '700m', memory: '96Mi' })
  assert.equal(grown.status?.initContainerStatuses?.[0]?.resources, sized('24Mi', '50m'))
  assert.equal([...new Set(grown.status?.conditions?.map(({ observedGeneration }) => observedGeneration))], [3])
  await until(async () => (await exec('db', 'cat /info/limit')) === '96', { what: 'the downward API file' })

  await restartAgent(() => resize('db', sized('48Mi', '300m')))
  const shrunk = await waitForResize('db')
  assert.equal(await kernelLimits('db'), [48, 300])
  assert.is(statusOf(shrunk)?.containerID, statusOf(started)?.containerID)
  assert.is(shrunk.status?.initContainerStatuses?.[0]?.restartCount, 0)

  await machine.dockerd.engine.stop((await findContainer('db')).id, 0)
  await machine.waitForPod('db', (pod) => statusOf(pod)?.restartCount === 1 && isReady(pod))
  assert.equal(await kernelLimits('db'), [48, 300])
})

test('RestartContainer restarts once, for its own resource only, even after a successful exit', async () => {
  const resizePolicy = [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }]
  const resources = { requests: { cpu: '100m', memory: '16Mi' }, limits: { cpu: '200m', memory: '32Mi' } }
  await run('jvm', { restartPolicy: 'OnFailure', containers: [shell(IDLE, { resources, resizePolicy })] })
  await resize('jvm', { limits: { cpu: '300m' } })
  assert.is(statusOf(await waitForResize('jvm'))?.restartCount, 0)
  await resize('jvm', { limits: { memory: '64Mi' } })
  const restarted = statusOf(await waitForResize('jvm'))
  assert.equal([restarted?.restartCount, restarted?.lastState?.terminated?.reason], [1, 'Resized'])
  assert.equal(await kernelLimits('jvm'), [64, 300])
  await restartAgent()
  await resize('jvm', { limits: { cpu: '400m' } })
  assert.is(statusOf(await waitForResize('jvm'))?.restartCount, 1)
  await resize('jvm', { requests: { memory: '24Mi' } })
  assert.is(statusOf(await waitForResize('jvm'))?.restartCount, 2)
})

test('a resize that does not fit changes nothing, across restarts, until there is room', async () => {
  const withCpu = (cpu: string) => ({ requests: { cpu }, limits: { cpu, memory: '32Mi' } })
  await Promise.all([
    run('neighbor', { containers: [shell(IDLE, { resources: { requests: { cpu: '1' } } })] }),
    run('web', { containers: [shell(IDLE, { resources: withCpu('200m') })] }),
  ])
  const pendingFor = (reason: string) => (pod: Pod) => conditionOf(pod, 'PodResizePending')?.reason === reason
  await resize('web', withCpu('3'))
  const infeasible = await machine.waitForPod('web', pendingFor('Infeasible'))
  assert.match(conditionOf(infeasible, 'PodResizePending')?.message ?? '', 'cpu, requested: 3, capacity: 2')

  await resize('web', withCpu('1500m'))
  await machine.waitForPod('web', pendingFor('Deferred'))
  await restartAgent(async () => machine.dockerd.engine.stop((await findContainer('web')).id, 0))
  const deferred = await machine.waitForPod('web', (pod) => statusOf(pod)?.restartCount === 1 && isReady(pod))
  assert.ok(pendingFor('Deferred')(deferred))
  assert.equal(
    [statusOf(deferred)?.allocatedResources?.cpu, statusOf(deferred)?.resources?.limits?.cpu],
    ['200m', '200m'],
  )
  assert.equal(await kernelLimits('web'), [32, 200])

  await remove('neighbor')
  await waitForResize('web')
  assert.equal(await kernelLimits('web'), [32, 1500])
  assert.ok((await machine.events('web')).some((event) => event.startsWith('ResizeInfeasible: ')))
})

test('a memory limit below the usage waits until the usage falls', async () => {
  await run('cache', { containers: [shell(`${hold(40)} & ${IDLE}`, { resources: sized('96Mi', '500m') })] })
  const { memory } = await cgroupOf('cache')
  const isHeld = () => readNumber(memory, IS_V2 ? 'memory.current' : 'memory.usage_in_bytes') > 40 * MIB
  await until(isHeld, { what: 'the memory to be in use' })
  await resize('cache', sized('24Mi', '500m'))
  const stuck = await machine.waitForPod('cache', (pod) => conditionOf(pod, 'PodResizeInProgress')?.reason === 'Error')
  assert.match(conditionOf(stuck, 'PodResizeInProgress')?.message ?? '', 'more memory than the new limit of 24Mi')
  assert.is(statusOf(stuck)?.resources?.limits?.memory, '96Mi')
  assert.equal(await kernelLimits('cache'), [96, 500])
  await exec('cache', 'killall dd')
  assert.is(statusOf(await waitForResize('cache'))?.restartCount, 0)
  assert.equal(await kernelLimits('cache'), [24, 500])
})

test('a container whose size differs without a resize is reported and left alone', async () => {
  const resizePolicy = [{ resourceName: 'memory', restartPolicy: 'RestartContainer' }]
  const started = await run('tuned', { containers: [shell(IDLE, { resources: sized('32Mi', '200m'), resizePolicy })] })
  const container = machine.dockerd.engine.docker.getContainer((await findContainer('tuned')).id)
  await restartAgent(() => container.update({ Memory: 80 * MIB, MemorySwap: 80 * MIB }))
  const pod = await machine.waitForPod('tuned', (one) => statusOf(one)?.resources?.limits?.memory === '80Mi')
  assert.not.ok(conditionOf(pod, 'PodResizeInProgress'))
  assert.is(statusOf(pod)?.containerID, statusOf(started)?.containerID)
  assert.equal(await kernelLimits('tuned'), [80, 200])
})

test('pod-level limits apply to each container and to their sum, in a cgroup that is removed with the pod', async () => {
  const env = [{ name: 'LIMIT', valueFrom: { resourceFieldRef: { resource: 'limits.memory', divisor: '1Mi' } } }]
  const pod = await run('shared', {
    resources: { limits: { memory: '96Mi', cpu: '500m' } },
    volumes: [{ name: 'scratch', emptyDir: { medium: 'Memory' } }],
    containers: [
      shell(IDLE, { env, volumeMounts: [{ name: 'scratch', mountPath: '/scratch' }] }),
      shell(IDLE, { name: 'b', resources: { limits: { cpu: '100m' } } }),
    ],
  })
  const own = await cgroupOf('shared')
  const shared = { cpu: dirname(own.cpu), memory: dirname(own.memory) }
  assert.equal(
    [limitsIn(own), await kernelLimits('shared', 'b'), limitsIn(shared)],
    [
      [96, 500],
      [96, 100],
      [96, 500],
    ],
  )
  assert.is(weightIn(shared), weightIn(await cgroupOf('shared', 'b')), 'the pod requests what its containers do')
  assert.equal(statusOf(pod)?.resources, { limits: { cpu: '500m', memory: '96Mi' } })
  assert.is(await exec('shared', 'echo $LIMIT'), '96')
  assert.match(await exec('shared', 'grep /scratch /proc/mounts'), `size=${96 * 1_024}k`)

  const oomKills = async (name: string) => {
    const text = readFileSync(join((await cgroupOf('shared', name)).memory, 'memory.oom_control'), 'utf8')
    return Number(/^oom_kill (\d+)/m.exec(text)?.[1])
  }
  // On cgroup v1 only the largest process is killed; on v2 its whole container is.
  const hasKilled = IS_V2
    ? async () => /^oom_kill [1-9]/m.test(readFileSync(join(shared.memory, 'memory.events'), 'utf8'))
    : async () => (await oomKills('c')) + (await oomKills('b')) > 0
  for (const name of ['c', 'b']) await exec('shared', `(${hold(60)}) >/dev/null 2>&1 &`, name)
  await until(hasKilled, { what: 'the sum to exceed the limit', timeoutMs: 20_000 })
  await remove('shared')
  assert.equal([shared.cpu, shared.memory].filter(existsSync), [])
})

test.run()
