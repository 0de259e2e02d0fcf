/** One agent with a real Docker engine against the real API server: what a user sees of pods on a machine. */
import * as assert from 'uvu/assert'
import { Event, Pod } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('pods on a machine', { needs: ['root', 'docker', 'namespaces'] })

const NAMESPACE = { namespace: 'default' }

let machine: PodMachine

test.before(async () => {
  machine = await startPodMachine()
})
test.after(async () => machine?.[Symbol.asyncDispose]())

async function containersOf({ metadata }: Pod) {
  return (await machine.dockerd.engine.containers()).filter(({ labels }) =>
    Object.values(labels).includes(metadata.uid ?? ''),
  )
}

test('the first pods of a machine start concurrently', async () => {
  const names = ['first', 'second', 'third']
  await Promise.all(
    names.map((name) => machine.createPod(name, { restartPolicy: 'Never', containers: [shell('exit 0')] })),
  )
  for (const name of names) await machine.waitForPod(name, ({ status }) => status?.phase === 'Succeeded')
  const { items } = await machine.admin.list(Event, NAMESPACE)
  assert.equal(
    items.filter(({ reason }) => reason === 'FailedCreatePodSandBox').map(({ message }) => message),
    [],
  )
  for (const name of names) await machine.admin.delete(Pod, name, NAMESPACE)
})

test('a pod runs, has an address, and is gone when it is deleted', async () => {
  await machine.createPod('runs', { containers: [shell('trap "exit 0" TERM; sleep 1000 & wait')] })
  const pod = await machine.waitForPod('runs', isReady)
  const { status } = pod
  assert.is((await containersOf(pod)).length, 2)
  assert.is(status?.phase, 'Running')
  assert.match(status?.podIP ?? '', /^10\.99\.7\./)
  assert.match(status?.containerStatuses?.[0]?.containerID ?? '', /^docker:\/\/[0-9a-f]{64}$/)
  await machine.admin.delete(Pod, 'runs', NAMESPACE)
  await until(
    () =>
      machine.admin.get(Pod, 'runs', NAMESPACE).then(
        () => false,
        (error) => isApiError(error, 404),
      ),
    { what: 'it goes', timeoutMs: 20_000 },
  )
  assert.equal(await containersOf(pod), [])
})

test('a force-deleted pod leaves no container behind', async () => {
  await machine.createPod('last', { containers: [shell('sleep 1000')], terminationGracePeriodSeconds: 0 })
  const pod = await machine.waitForPod('last', isReady)
  await machine.admin.delete(Pod, 'last', NAMESPACE)
  await until(async () => (await containersOf(pod)).length === 0, { what: 'it goes', timeoutMs: 20_000 })
})

test('a finished pod reports its exit', async () => {
  await machine.createPod('good', { restartPolicy: 'Never', containers: [shell('exit 0')] })
  await machine.createPod('bad', { restartPolicy: 'Never', containers: [shell('exit 3')] })
  assert.is(
    (await machine.waitForPod('good', ({ status }) => status?.phase === 'Succeeded')).status?.containerStatuses?.[0]
      ?.state?.terminated?.reason,
    'Completed',
  )
  assert.is(
    (await machine.waitForPod('bad', ({ status }) => status?.phase === 'Failed')).status?.containerStatuses?.[0]?.state
      ?.terminated?.exitCode,
    3,
  )
})

test('init containers run first, in order', async () => {
  const init = ['one', 'two'].map((name) => shell('true', { name }))
  await machine.createPod('init', { initContainers: init, containers: [shell('sleep 1000')] })
  const { status } = await machine.waitForPod('init', isReady)
  assert.equal(
    status?.initContainerStatuses?.map(({ name, ready }) => [name, ready]),
    [
      ['one', true],
      ['two', true],
    ],
  )
})

test('a crashed container is restarted, the second time after a backoff', async () => {
  await machine.createPod('falls', { containers: [shell('exit 1')] })
  const { status } = await machine.waitForPod(
    'falls',
    ({ status }) => status?.containerStatuses?.[0]?.state?.waiting?.reason === 'CrashLoopBackOff',
  )
  assert.is(status?.containerStatuses?.[0]?.restartCount, 1)
  assert.is(status?.containerStatuses?.[0]?.lastState?.terminated?.exitCode, 1)
})

test('a missing image is reported', async () => {
  await machine.createPod('nowhere', {
    containers: [shell('true', { image: 'nobody/nothing:1', imagePullPolicy: 'Never' })],
  })
  const { status } = await machine.waitForPod(
    'nowhere',
    ({ status }) => status?.containerStatuses?.[0]?.state?.waiting?.message,
  )
  assert.is(status?.containerStatuses?.[0]?.state?.waiting?.reason, 'ErrImageNeverPull')
})

test.run()
