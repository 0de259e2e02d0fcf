/** Static pods with the real agent and Docker, before and after an API server is available. */
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import * as assert from 'uvu/assert'
import { machineIdentity } from '../../../bin/up/machines.ts'
import { LABEL } from '../../../crds/keys/containers.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { runAgent } from '../../../node-agent/main.ts'
import type { EngineContainer } from '../../../node-agent/pods/engine.ts'
import { openUnitDriver } from '../../../node-agent/units/open.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { log } from '../../support/log.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { BUSYBOX, type Dockerd, startDockerd } from '../../support/pods/dockerd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('static pods', { needs: ['root', 'docker', 'namespaces'] })
const step = scenario(test)
const [kubectl] = await kubectls()
const IN_DEFAULT = { namespace: 'default' }
const dataDir = tempDir()
const manifests = join(tempDir(), 'manifests')
const options = { dataDir: tempDir(), store: 'embedded' } as const

let server: TestServer
let identity: Awaited<ReturnType<typeof machineIdentity>>
let admin: ApiClient
let dockerd: Dockerd
let agent: { stop(): Promise<void> }

test.before(async () => {
  const startingDocker = startDockerd()
  // Another test's listener could take an ephemeral port while the server is down.
  const [port] = await freePorts(1)
  server = await startTestServer({ ...options, listen: `127.0.0.1:${port}` })
  identity = await machineIdentity(server, 'm1', server.url, '127.0.0.1')
  await server.close()
  dockerd = await startingDocker
  agent = await startAgent()
})
test.after(async () => {
  await agent?.stop()
  await server?.[Symbol.asyncDispose]()
  await dockerd?.[Symbol.asyncDispose]()
})

async function startAgent() {
  const { driver } = await openUnitDriver({ kind: 'process', dataDir, log })
  const config = new KubeConfig()
  config.loadFromString(identity.kubeconfig)
  const client = connect({ kubeconfig: config })
  const stopping = new AbortController()
  const tls = { cert: identity.certificate, key: identity.key, ca: identity.ca }
  const running = runAgent({
    client,
    name: 'm1',
    driver,
    dataDir,
    manifests,
    log,
    address: '127.0.0.1',
    signal: stopping.signal,
    serverWaitMs: 100,
    dockerSocket: dockerd.socket,
    serve: { host: '127.0.0.1', port: 0, tls },
  })
  return {
    stop: async () => {
      stopping.abort()
      await running
      await client.close()
      await driver.close()
    },
  }
}

/** On the machine's own network: the engine of tests has no other. */
function save(script: string): void {
  const containers = [{ name: 'c', image: BUSYBOX, command: ['sh', '-c', script] }]
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'web' }, spec: { hostNetwork: true, containers } }
  mkdirSync(manifests, { recursive: true })
  writeFileSync(join(manifests, 'new'), JSON.stringify(pod))
  renameSync(join(manifests, 'new'), join(manifests, 'web.json'))
}

function container(holds: (one: EngineContainer) => boolean = () => true): Promise<EngineContainer> {
  const isIt = (one: EngineContainer) => one.labels[LABEL.container] === 'c' && one.state === 'running' && holds(one)
  const check = async () => (await dockerd.engine.containers()).find(isIt)
  return until(check, { what: `a container: ${holds}`, timeoutMs: 20_000 }) as Promise<EngineContainer>
}

function mirror(holds: (pod: Pod) => unknown): Promise<Pod> {
  const check = async () => {
    const pod = await admin.get(Pod, 'web-m1', IN_DEFAULT)
    return holds(pod) ? pod : undefined
  }
  return until(check, { what: `web-m1: ${holds}`, timeoutMs: 20_000 }) as Promise<Pod>
}

const isReady = ({ status }: Pod) => status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True')

let first: EngineContainer

step('a pod runs without any server', async () => {
  save('echo hello; trap "exit 0" TERM; sleep 1000 & wait')
  first = await container()
})

step('a mirror pod appears once a server is available, and kubectl can access its containers', async () => {
  server = await startTestServer({ ...options, listen: new URL(server.url).host })
  admin = server.admin
  const { metadata, spec } = await mirror(isReady)
  assert.is(spec.nodeName, 'm1')
  assert.equal([metadata.annotations?.['kubernetes.io/config.source'], spec.serviceAccountName], ['file', undefined])
  const runKubectl = async (...words: string[]) => {
    const ended = await kubectl?.run(words, { kubeconfig: server.kubeconfigPath })
    return `${ended?.stdout}${ended?.stderr}`.trim()
  }
  assert.is(await runKubectl('logs', 'web-m1'), 'hello')
  assert.is(await runKubectl('exec', 'web-m1', '--', 'echo', 'inside'), 'inside')
  assert.match(await runKubectl('drain', 'm1'), /node\/m1 (?:drained|evicted)/)
})

step('neither deleting the mirror pod nor restarting the agent affects the pod', async () => {
  const before = await mirror(isReady)
  await admin.delete(Pod, 'web-m1', IN_DEFAULT)
  const after = await mirror((pod) => pod.metadata.uid !== before.metadata.uid && isReady(pod))
  assert.is(after.status?.startTime, before.status?.startTime)
  await agent.stop()
  agent = await startAgent()
  await admin.delete(Pod, 'web-m1', IN_DEFAULT)
  await mirror((pod) => pod.metadata.uid !== after.metadata.uid && isReady(pod))
  assert.is((await container()).id, first.id)
})

step('a changed manifest replaces the pod, and a removed one leaves nothing behind', async () => {
  save('trap "exit 0" TERM; sleep 2000 & wait')
  const second = await container(({ id }) => id !== first.id)
  await mirror((pod) => pod.status?.containerStatuses?.[0]?.containerID === `docker://${second.id}`)
  rmSync(join(manifests, 'web.json'))
  const isGone = (error: unknown) => isApiError(error, 404)
  await until(() => admin.get(Pod, 'web-m1', IN_DEFAULT).then(() => false, isGone), { what: 'its mirror goes' })
  const areNone = async () => (await dockerd.engine.containers()).length === 0
  await until(areNone, { what: 'its containers go', timeoutMs: 40_000 })
})

step('a scheduled pod restarts without a server', async () => {
  const plain = { name: 'c', image: BUSYBOX, command: ['sleep', '1000'] } as Pod['spec']['containers'][number]
  const spec = { nodeName: 'm1', hostNetwork: true, automountServiceAccountToken: false, containers: [plain] }
  await admin.create(Pod, { metadata: { name: 'plain' }, spec: spec as Pod['spec'] }, IN_DEFAULT)
  const before = await container()
  await agent.stop()
  await server.close()
  for (const { id } of await dockerd.engine.containers()) await dockerd.engine.remove(id)
  agent = await startAgent()
  assert.is.not((await container()).id, before.id)
})

test.run()
