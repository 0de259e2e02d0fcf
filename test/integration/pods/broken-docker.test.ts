// deadline: 300 s
/** A broken container stops only its own pod, and pods are reported and deleted without Docker. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { readProcessTable, signalContainer } from '../../../node-agent/pods/processes.ts'
import { type DockerProxy, startDockerProxy } from '../../support/pods/docker-proxy.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('broken containers and a dead Docker', { needs: ['root', 'docker', 'namespaces'] })
const NAMESPACE = { namespace: 'default' }
const TIMEOUT_MS = 90_000
let machine: PodMachine
let proxy: DockerProxy

test.before(async () => {
  const socketFor = async (socket: string) => {
    proxy = await startDockerProxy(socket)
    return proxy.socket
  }
  machine = await startPodMachine({ socketFor, options: ['--live-restore'] })
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
  proxy?.[Symbol.dispose]()
})

const idOf = ({ status }: Pod): string => status?.containerStatuses?.[0]?.containerID?.replace('docker://', '') ?? ''
const readyOf = ({ status }: Pod) => status?.conditions?.find(({ type }) => type === 'Ready')
const kill = (pod: Pod): void => signalContainer(idOf(pod), 'SIGKILL', readProcessTable())
const reread = ({ metadata }: Pod): Promise<Pod> => machine.admin.get(Pod, metadata.name, NAMESPACE)

async function waitFor(what: string, check: () => Promise<boolean>): Promise<void> {
  await until(check, { what, timeoutMs: TIMEOUT_MS })
}

async function startPod(name: string): Promise<Pod> {
  await machine.createPod(name, { terminationGracePeriodSeconds: 1, containers: [shell('exec sleep 1000')] })
  return machine.waitForPod(name, isReady)
}

function waitForRestart(pod: Pod): Promise<void> {
  return waitFor(`${pod.metadata.name} restarts`, async () => {
    const current = await reread(pod)
    return isReady(current) && idOf(current) !== idOf(pod)
  })
}

async function deleteAndWait(pod: Pod): Promise<void> {
  const { name } = pod.metadata
  await machine.admin.delete(Pod, name, NAMESPACE)
  await waitFor(`${name} is deleted`, async () => {
    const { items } = await machine.admin.list(Pod, NAMESPACE)
    return items.every(({ metadata }) => metadata.name !== name)
  })
  assert.not.ok(readProcessTable().has(idOf(pod)))
}

test('containers whose calls fail or hang, and damaged files, affect no other pod and are recovered', async () => {
  const [failing, hung, damaged] = [await startPod('failing'), await startPod('hung'), await startPod('damaged')]
  await machine.stopAgent()
  proxy.intercept = async (_method, path) => {
    if (path.includes(idOf(hung))) await new Promise(() => undefined)
    return path.includes(idOf(failing)) ? 'fail' : undefined
  }
  const { uid = '' } = damaged.metadata
  const record = JSON.stringify({ metadata: { uid }, containers: [null, { id: 'x' }] })
  writeFileSync(join(machine.dataDir, 'agent/objects/ContainerRecord', `${uid}.json`), record)
  rmSync(join(machine.dataDir, 'agent/pods', uid), { recursive: true })
  for (const file of ['last-words/c-0', 'etc/hosts'])
    mkdirSync(join(machine.dataDir, 'agent/pods', uid, file), { recursive: true })
  kill(damaged)
  kill(hung)
  machine.startAgent()
  await waitForRestart(damaged)

  const isExplained = async () => (await machine.events('failing')).some((one) => /broken: .*injected/.test(one))
  await waitFor('the pod names its fault', isExplained)
  assert.equal((await reread(failing)).status?.containerStatuses, failing.status?.containerStatuses)
  await deleteAndWait(failing)
  await waitForRestart(hung)
  assert.not.ok(machine.engineStates.some(({ error }) => error))
})

test('without Docker, a restarted agent reports the pods that have stopped, and completes deletions', async () => {
  proxy.intercept = undefined
  const [running, lost, deleted] = [await startPod('running'), await startPod('lost'), await startPod('deleted')]
  await machine.stopAgent()
  await machine.dockerd.stop()
  try {
    kill(lost)
    machine.startAgent()
    await deleteAndWait(deleted)
    await waitFor('the pod is lost', async () => readyOf(await reread(lost))?.reason === 'ContainersLost')
    assert.match(machine.engineStates.at(-1)?.error ?? '', 'cannot connect to Docker')
  } finally {
    await machine.dockerd.start()
  }
  await waitForRestart(lost)
  assert.equal((await reread(running)).status, running.status)
})

test('a Docker that starts no container is reported until a test sandbox runs', async () => {
  proxy.intercept = async (_method, path) => (path.includes('/start') ? 'fail' : undefined)
  await machine.createPod('unstarted', { containers: [shell('exec sleep 1000')] })
  const problem = (): string => machine.engineStates.at(-1)?.error ?? ''
  await waitFor('Docker is reported', async () => /test container: .*injected/.test(problem()))
  proxy.intercept = undefined
  await waitFor('the report ends', async () => problem() === '')
})

test.run()
