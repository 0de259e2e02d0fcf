/** The agent restarts Docker to move its default bridge into the pod network. */
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('a planned restart of Docker', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })

test('Docker is reported as unavailable only if it does not return from the restart', async () => {
  let isSettled = false
  let attempts = 0
  const socketPath = join(tempDir(), 'docker.sock')
  await using stoppingDocker = createServer((connection) => {
    attempts++
    connection.once('data', () => connection.destroy())
  })
  await once(stoppingDocker.listen(socketPath), 'listening')
  await using machine = await startPodMachine({ socketFor: async () => socketPath, isDockerSettled: () => isSettled })
  const listErrors = () => machine.engineStates.filter(({ error }) => error !== undefined)

  await machine.createPod('first', { containers: [shell('sleep 100000')] })
  await until(() => attempts >= 3, { what: 'the agent has retried' })
  assert.equal(listErrors(), [])

  isSettled = true
  await until(() => listErrors().length > 0, { what: 'the agent reports that Docker is unavailable' })
})

test.run()
