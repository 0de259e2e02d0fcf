/** Image pulls, and image garbage collection on a full disk. */
import pino from 'pino'
import * as assert from 'uvu/assert'
import { Pod, Secret } from '../../../crds/kubernetes/index.ts'
import { createImageCleaner } from '../../../node-agent/pods/image-cleaner.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { type ImageRegistry, startImageRegistry } from '../../support/pods/image-registry.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('images of pods', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const NAMESPACE = { namespace: 'default' }
let machine: PodMachine
let registry: ImageRegistry

test.before(async () => {
  registry = await startImageRegistry()
  machine = await startPodMachine({ network: 'shared' })
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
  await registry?.[Symbol.asyncDispose]()
})

const waitForEvent = (name: string, event: string) =>
  until(async () => (await machine.events(name)).some((one) => one.startsWith(event)), { what: `${name}: ${event}` })
const waits = (image: string) => ({ containers: [{ name: 'c', image: `${registry.host}/${image}` }] as never })

test('a full disk removes only unused images that were pulled for pods', async () => {
  const { engine } = machine.dockerd
  const [ours, theirs] = [`${registry.host}/ours:1`, `${registry.host}/theirs:1`]
  await engine.pull(theirs, undefined, new AbortController().signal)
  await machine.createPod('pulls', waits('ours:1'))
  await machine.waitForPod('pulls', isReady)
  await waitForEvent('pulls', 'Pulled: Successfully pulled image')
  const cleaner = () => createImageCleaner(engine, machine.dataDir, pino({ level: 'silent' }))
  assert.equal(await cleaner().clean(0, 0), [])
  await machine.admin.delete(Pod, 'pulls', { ...NAMESPACE, graceSeconds: 1 })
  await machine.waitForDeletion('pulls')
  assert.equal(await cleaner().clean(1, 1), [])
  const { id } = (await engine.image(ours)) ?? {}
  assert.equal(await cleaner().clean(0, 0), [id])
  assert.is(await engine.image(ours), undefined)
  assert.ok(await engine.image(theirs))
  assert.ok(await engine.image(BUSYBOX))
})

test('an image missing from its registry is reported and retried with backoff', async () => {
  await machine.createPod('missing', waits('missing:1'))
  const waitingFor = (reason: string) =>
    machine.waitForPod('missing', ({ status }) => status?.containerStatuses?.[0]?.state?.waiting?.reason === reason)
  await waitingFor('ImagePullBackOff')
  await waitForEvent('missing', 'BackOff: Back-off pulling image')
})

test('every matching pull secret is tried, and a missing one is reported', async () => {
  await using guarded = await startImageRegistry('app:right')
  const logins = {
    old: [`${guarded.host}/app`, 'app:revoked'],
    new: [`${guarded.host.replace('127', '12*')}/app`, 'app:right'],
  }
  for (const [name, [key = '', login = '']] of Object.entries(logins)) {
    const data = { '.dockerconfigjson': btoa(JSON.stringify({ auths: { [key]: { auth: btoa(login) } } })) }
    await machine.admin.create(Secret, { metadata: { name }, type: 'kubernetes.io/dockerconfigjson', data }, NAMESPACE)
  }
  const imagePullSecrets = ['typo', 'old', 'new'].map((name) => ({ name }))
  await machine.createPod('private', {
    imagePullSecrets,
    containers: [{ name: 'c', image: `${guarded.host}/app:1` }] as never,
  })
  await machine.waitForPod('private', isReady)
  await waitForEvent('private', 'FailedToRetrieveImagePullSecret: Unable to retrieve some image pull secrets (typo)')
})

test('an unresponsive registry blocks only its own pod, which can still be deleted', async () => {
  await machine.createPod('waits', waits('silent:1'))
  await waitForEvent('waits', 'Pulling')
  await machine.createPod('other', { containers: [shell('exec sleep 1000')] })
  await machine.waitForPod('other', isReady)
  await machine.admin.delete(Pod, 'waits', NAMESPACE)
  await machine.waitForDeletion('waits')
})

test.run()
