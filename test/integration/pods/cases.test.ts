// deadline: 240 s
/** Table-driven checks from inside containers. All pods run concurrently on one Docker engine. */
import { mkdirSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { ConfigMap, Pod, Secret } from '../../../crds/kubernetes/index.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { type PodMachine, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type Case, COMPANION, type Container, ENTRY_IMAGE, HOST_DIR } from './cases/case.ts'
import { CONFINEMENT, SURROUNDINGS } from './cases/confinement.ts'
import { COMMANDS, ENVIRONMENT } from './cases/environment.ts'
import { ENDS, summarizeStatus } from './cases/termination.ts'
import { VOLUMES } from './cases/volumes.ts'

moveToOwnNetwork()
const test = suiteOf('the environment inside containers', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const NAMESPACE = { namespace: 'default' }
const TABLES = {
  environment: ENVIRONMENT,
  commands: COMMANDS,
  volumes: VOLUMES,
  confinement: CONFINEMENT,
  surroundings: SURROUNDINGS,
}
/** More would only wait for each other. */
const AT_ONCE = 10
const socket = createServer()
type Status = NonNullable<NonNullable<Pod['status']>['containerStatuses']>[number]
let machine: PodMachine

test.before(async () => {
  mkdirSync(join(HOST_DIR, 'folder/there'), { recursive: true })
  symlinkSync('folder', join(HOST_DIR, 'link'))
  socket.listen(join(HOST_DIR, 'socket'))
  machine = await startPodMachine({ network: 'shared' })
  await createEntryImage()
  const { admin } = machine
  const binaryData = { bytes: Buffer.from([0, 255]).toString('base64') }
  const data = { both: 'first', only: 'first', 'dotted.key': 'yes' }
  await admin.create(ConfigMap, { metadata: { name: 'first' }, data, binaryData }, NAMESPACE)
  await admin.create(Secret, { metadata: { name: 'second' }, stringData: { both: 'second' } }, NAMESPACE)
  const all = pods()
  while (all.length > 0) {
    await Promise.all(all.splice(0, AT_ONCE).map(([name, spec]) => createPod(name, spec)))
    await untilAllHaveSpoken()
  }
  await Promise.all(Object.values(ENDS).map(({ spec }, at) => machine.createPod(`ends-${at}`, spec)))
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
  socket.close()
  rmSync(HOST_DIR, { recursive: true, force: true })
})

async function createEntryImage(): Promise<void> {
  const { docker } = machine.dockerd.engine
  const container = await docker.createContainer({ Image: BUSYBOX, HostConfig: { NetworkMode: 'none' } })
  const changes = ['ENTRYPOINT ["echo", "entry"]', 'CMD ["word"]', 'WORKDIR /www', 'USER 1234', 'ENV COLOR=green']
  const [repo, tag] = ENTRY_IMAGE.split(':')
  await container.commit({ repo, tag, changes: changes.join('\n') })
  await container.remove()
}

/** Where a case runs: in its own pod, or in that of its table. */
function placeOf(table: string, { pod }: Case, at: number): { readonly pod: string; readonly container: string } {
  return pod ? { pod: `${table}-${at}`, container: 'c' } : { pod: table, container: `c${at}` }
}

function pods(): [string, Pod['spec']][] {
  const specs = new Map<string, Pod['spec']>()
  for (const [table, cases] of Object.entries(TABLES))
    for (const [at, one] of Object.values<Case>(cases).entries()) {
      const place = placeOf(table, one, at)
      const command = one.script && { command: ['sh', '-c', one.script] }
      const container = { name: place.container, image: BUSYBOX, ...command, ...one.container } as Container
      const { containers = [], ...spec } = specs.get(place.pod) ?? one.pod ?? {}
      const fixed = { nodeName: 'm1', restartPolicy: 'Never', automountServiceAccountToken: false }
      specs.set(place.pod, { ...fixed, ...spec, containers: [...containers, container] })
    }
  return [...specs]
}

async function createPod(name: string, spec: Pod['spec']): Promise<void> {
  const labels = { 'app.kubernetes.io/name': 'environment' }
  await machine.admin.create(Pod, { metadata: { name, labels }, spec }, NAMESPACE)
}

const wordsOf = ({ state }: Status) => state?.terminated ?? state?.waiting?.message

/** Afterward each case only reads its output; a case without output fails at that point. */
async function untilAllHaveSpoken(): Promise<void> {
  const silent = async () => {
    const { items } = await machine.admin.list(Pod, NAMESPACE)
    const found = items
      .filter(({ metadata }) => !metadata.name.startsWith('ends-'))
      .flatMap(({ metadata, status }) =>
        (status?.containerStatuses ?? [{ name: 'c' } as Status])
          .filter((one) => one.name !== COMPANION && wordsOf(one) === undefined)
          .map(({ name }) => `${metadata.name}/${name}`),
      )
    if (found.length > 0) throw new Error(found.join())
    return true
  }
  await until(silent, { what: 'all containers have done what they do', timeoutMs: 10_000 }).catch(console.error)
}

for (const [table, cases] of Object.entries(TABLES))
  for (const [at, [promise, one]] of Object.entries<Case>(cases).entries())
    test(`${table}: ${promise}`, async () => {
      const place = placeOf(table, one, at)
      const { status } = await machine.admin.get(Pod, place.pod, NAMESPACE)
      const { containerID, state } = status?.containerStatuses?.find(({ name }) => name === place.container) ?? {}
      const id = containerID?.replace('docker://', '')
      const words = id
        ? await machine.dockerd.engine.output(id, 100)
        : `${state?.waiting?.reason}: ${state?.waiting?.message}`
      if (typeof one.output === 'string') assert.is(words, one.output)
      else assert.match(words, one.output)
    })

async function comesTo(pod: string, is: string): Promise<void> {
  const check = async () => {
    const now = summarizeStatus(await machine.admin.get(Pod, pod, NAMESPACE))
    if (now !== is) throw new Error(now)
    return true
  }
  await until(check, { what: is, timeoutMs: 20_000 })
}

for (const [at, [promise, { is, change }]] of Object.entries(ENDS).entries())
  test(`termination: ${promise}`, async () => {
    const pod = `ends-${at}`
    if (change) {
      await comesTo(pod, 'Running Running c:running')
      await machine.admin.patch(Pod, pod, { type: 'merge', body: { spec: change }, ...NAMESPACE })
    }
    await comesTo(pod, is)
  })

test('all pods can be deleted and leave nothing behind', async () => {
  const { admin, dockerd, dataDir } = machine
  const { items } = await admin.list(Pod, NAMESPACE)
  for (const { metadata } of items) await admin.delete(Pod, metadata.name, { ...NAMESPACE, graceSeconds: 1 })
  const left = async () => {
    const { items } = await admin.list(Pod, NAMESPACE)
    if (items.length > 0) throw new Error(items.map(summarizeStatus).join('\n'))
    return true
  }
  await until(left, { what: 'they go', timeoutMs: 25_000 })
  await until(() => readdirSync(join(dataDir, 'agent/pods')).length === 0, { what: 'their folders go' })
  assert.equal(await dockerd.engine.containers(), [])
  assert.equal((await dockerd.engine.docker.listVolumes()).Volumes ?? [], [])
})

test.run()
