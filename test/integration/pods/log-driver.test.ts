// deadline: 120 s
/** Pods on a Docker whose default log driver cannot reach its collector, so that it starts no container that uses it. */
import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../crds/keys/containers.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { sandboxOptions } from '../../../node-agent/pods/container-options.ts'
import { runTestSandbox } from '../../../node-agent/pods/watchdog/test-sandbox.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { isReady, type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf("Docker's default log driver", { needs: ['root', 'docker', 'namespaces', 'iproute2'] })
const SPEC = { automountServiceAccountToken: false, containers: [shell('echo started; exec sleep 600')] }
const collectorPath = join(tempDir(), 'fluentd.sock')
let machine: PodMachine

test.before(async () => {
  const options = ['--log-driver', 'fluentd', '--log-opt', `fluentd-address=unix://${collectorPath}`]
  machine = await startPodMachine({ network: 'shared', options })
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
})

async function listSandboxes(podName: string): Promise<string[]> {
  const containers = await machine.dockerd.engine.containers()
  const ofPod = containers.filter(({ labels }) => labels[LABEL.name] === podName)
  return ofPod.filter(({ labels }) => labels[LABEL.container] === undefined).map(({ id }) => id)
}

/** Creates a pod with the sandbox of release 0.5.0, which has Docker's default log driver. */
async function createEarlierSandbox(podName: string): Promise<string> {
  await machine.createPod(podName, { ...SPEC, hostNetwork: true })
  const pod = await machine.admin.get(Pod, podName, { namespace: 'default' })
  const host = { memory: { capacityBytes: 1, minOomScoreAdj: 0 }, runtime: undefined, hasIpv6: false }
  const options = sandboxOptions(pod, 0, undefined, host)
  const { LogConfig: _, ...HostConfig } = options.HostConfig ?? {}
  return machine.dockerd.engine.create({ ...options, HostConfig })
}

async function startCollector(): Promise<Server> {
  const collector = createServer((socket) => socket.resume().unref())
  await once(collector.listen(collectorPath), 'listening')
  return collector
}

test('a pod starts, and its log is readable', async () => {
  await machine.createPod('new', SPEC)
  const { status } = await machine.waitForPod('new', isReady)
  const id = status?.containerStatuses?.[0]?.containerID?.replace('docker://', '') ?? ''
  const hasLog = async () => (await machine.dockerd.engine.output(id, 1)).includes('started')
  await until(hasLog, { what: "the container's log" })
})

test("Docker passes the watchdog's test", async () => {
  await runTestSandbox({ socketPath: machine.dockerd.socket, loadedImages: machine.loadedImages })
})

test('an upgraded agent keeps a running sandbox, and replaces one that could not start', async () => {
  const { engine } = machine.dockerd
  await machine.stopAgent()
  const stuckId = await createEarlierSandbox('stuck')
  assert.match((await engine.start(stuckId).catch(String)) ?? '', 'failed to initialize logging driver')
  const runningId = await createEarlierSandbox('running')
  const collector = await startCollector()
  await engine.start(runningId).finally(() => collector.close())

  machine.startAgent()
  await machine.waitForPod('running', isReady)
  assert.equal(await listSandboxes('running'), [runningId])
  await machine.waitForPod('stuck', isReady)
})

test.run()
