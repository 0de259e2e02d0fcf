import { createServer } from 'node:http'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { openObjectCache } from '../../../../node-agent/object-cache.ts'
import type { EngineContainer } from '../../../../node-agent/pods/engine.ts'
import { emptyObservedPod } from '../../../../node-agent/pods/observed-pod.ts'
import { findWorkloads } from '../../../../node-agent/update/workloads.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('the workloads of a machine')
const POD = { metadata: { name: 'web', namespace: 'default', uid: 'u1' }, spec: { containers: [{ name: 'c' }] } } as Pod

/** Names the healthy workloads, given the state of the pod's container and its status on the API server. */
async function healthy(state: string, reported: object, dockerSocket = join(tempDir(), 'none')): Promise<string[]> {
  const dataDir = tempDir()
  await openObjectCache<Pod>(dataDir, 'Pod').save([POD])
  const container = { id: 'now', state, labels: {} } as EngineContainer
  const workloads = await findWorkloads({
    dataDir,
    dockerSocket,
    driver: { observe: async () => new Map() },
    pods: () => [{ ...emptyObservedPod('u1'), containers: new Map([['c', [container]]]) }],
    reportedUnits: async () => [],
    reportedPods: async () => [{ ...POD, status: { containerStatuses: [{ name: 'c', ...reported }] } } as Pod],
  })
  return workloads.filter(({ isRunning }) => isRunning).map(({ name }) => name)
}

test('a pod is healthy only if its current containers are running and ready', async () => {
  assert.equal(await healthy('running', { ready: true, containerID: 'docker://now' }), ['pod default/web'])
  assert.equal(await healthy('exited', { ready: true, containerID: 'docker://now' }), [])
  assert.equal(await healthy('running', { ready: false, containerID: 'docker://now' }), [])
  assert.equal(await healthy('running', { ready: true, containerID: 'docker://before-the-reboot' }), [])
})

test('Docker is healthy if it answers a ping', async () => {
  const socket = join(tempDir(), 'docker.sock')
  const docker = createServer(({ url }, response) => response.writeHead(url === '/_ping' ? 200 : 404).end())
  await new Promise<void>((resolve) => docker.listen(socket, resolve))
  try {
    assert.equal(await healthy('exited', {}, socket), ['Docker'])
  } finally {
    docker.close()
  }
})

test.run()
