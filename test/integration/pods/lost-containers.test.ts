// deadline: 120 s
/** Docker loses running containers when it starts on a full disk. Deleting their configuration has the same effect. */
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { isReady, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

moveToOwnNetwork()
const test = suiteOf('containers that Docker has lost', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })

function isAlive(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8') !== ''
  } catch {
    return false
  }
}

test('lost containers are killed before their pod is restarted or reported as deleted', async () => {
  const dataRoot = join(tempDir(), 'docker')
  await using machine = await startPodMachine({ network: 'shared', options: ['--live-restore'], dataRoot })
  const { admin, dockerd } = machine
  for (const name of ['deleted', 'kept']) await machine.createPod(name, { containers: [shell('exec sleep 1000')] })
  for (const name of ['deleted', 'kept']) await machine.waitForPod(name, isReady)
  const pids = (await dockerd.engine.containers()).map(({ pid }) => pid)
  await dockerd.stop()
  const containers = join(dataRoot, 'containers')
  for (const id of readdirSync(containers)) rmSync(join(containers, id, 'config.v2.json'))
  assert.is(pids.filter(isAlive).length, 4)
  await admin.delete(Pod, 'deleted', { namespace: 'default' })
  await dockerd.start()
  await machine.waitForDeletion('deleted')
  assert.equal(pids.filter(isAlive), [])
  await machine.waitForPod('kept', (pod) => isReady(pod) && pod.status?.containerStatuses?.[0]?.restartCount === 1)
})

test.run()
