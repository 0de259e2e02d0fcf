// extended, deadline: 120 s
/** Finding the network namespaces of pods on a machine whose processes come and go. */
import * as assert from 'uvu/assert'
import { runOrThrow } from '../../../lib/os/command.ts'
import { BRIDGE } from '../../../node-agent/network/names.ts'
import { listContainerNamespaces } from '../../../node-agent/network/sockets.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'

moveToOwnNetwork()

const test = suiteOf('the namespaces of containers', { needs: NAMESPACE_REQUIREMENTS })
/** A few percent of the scans of util-linux 2.38 meet an exiting process. */
const LISTINGS = 400
const SHORT_PROCESSES = 'while :; do for n in $(seq 40); do : & done; wait; done'

test('a pod is found while other processes exit', async () => {
  await using pod = await startProcess(['unshare', '--net', '--', 'sh', '-c', 'echo ready; exec sleep 600'])
  await pod.waitForLine(/^ready$/)
  const links = [`link add ${BRIDGE} type bridge`, `link add pod master ${BRIDGE} type veth peer eth0 netns ${pod.pid}`]
  await runOrThrow('ip', ['-batch', '-'], { input: `${links.join('\n')}\n` })

  await using _churn = await startProcess(['sh', '-c', SHORT_PROCESSES])
  for (let listing = 0; listing < LISTINGS; listing++)
    assert.equal(await listContainerNamespaces(), [{ pid: String(pod.pid), isPod: true }])
})

test.run()
