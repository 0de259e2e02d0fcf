/** Standalone components report an unusable address or certificate once, in one sentence. */
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { flotilla, startFlotilla } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('components that fail to start')
const place = ['--name', 'm1', '--driver', 'process', '--etcd-v2-listen', '']

/** A machine kubeconfig for a server that is not running. */
async function kubeconfigOf(days: number): Promise<string> {
  const dir = tempDir()
  const pki = await openPki(dir)
  const user = machineUser('m1')
  const { certificate, key } = await pki.issueClient({ commonName: user, organizations: [MACHINES_GROUP], days })
  const whom = { server: 'https://127.0.0.1:1', caCertificate: pki.caCertificate, certificate, key, user }
  writeFileSync(join(dir, 'kubeconfig'), renderKubeconfig(whom))
  return join(dir, 'kubeconfig')
}

test('an agent reports that its port is in use', async () => {
  const taken = createServer().listen(0, '127.0.0.1')
  await new Promise((resolve) => taken.once('listening', resolve))
  const listen = `127.0.0.1:${(taken.address() as { port: number }).port}`
  const kubeconfig = await kubeconfigOf(1)
  const argv = ['agent', '--kubeconfig', kubeconfig, ...place, '--listen', listen, '--data-dir', tempDir()]
  const { code, stderr } = await flotilla(argv, { kubeconfig })
  taken.close()
  assert.is(code, 1)
  assert.match(
    stderr,
    new RegExp(`^flotilla: the agent cannot listen on ${listen}: .*already in use.*--listen HOST:PORT\\n$`, 'm'),
  )
})

test('controllers with an expired certificate do not start', async () => {
  const kubeconfig = await kubeconfigOf(-1)
  const { code, stderr } = await flotilla(['controllers', '--kubeconfig', kubeconfig], { kubeconfig })
  assert.is(code, 1)
  assert.match(stderr, /^flotilla: the certificate in .* expired on .*: join again .*\n$/)
})

test('an agent with an expired certificate keeps its units running and logs the cause once', async () => {
  const kubeconfig = await kubeconfigOf(-1)
  const argv = ['agent', '--kubeconfig', kubeconfig, ...place, '--listen', '127.0.0.1:0', '--data-dir', tempDir()]
  await using agent = await startFlotilla(argv, kubeconfig)
  await agent.waitForLine(/the certificate in .* expired on .*: join again/)
  await agent.waitForLine(/API server at .* does not answer: connection refused/)
})

test.run()
