// deadline: 120 s
/** Flux checks the server's version, and its manifests use many recent fields. Its controllers are not run. */
import * as assert from 'uvu/assert'
import { startTestServer } from '../../support/api/api-server.ts'
import { recentKubectl } from '../../support/clients/kubectl.ts'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('Flux', { needs: ['flux', 'kubectl 1.34'] })

const flux = (kubeconfig: string, ...args: string[]) =>
  runProcess(['flux', '--kubeconfig', kubeconfig, ...args], { env: { HOME: tempDir() }, timeoutMs: 90_000 })

test('"flux check --pre" passes', async () => {
  await using api = await startTestServer()
  const { code, stderr } = await flux(api.kubeconfig, 'check', '--pre')
  assert.is(code, 0, stderr)
  assert.match(stderr, /Kubernetes 1\.34\.0\+flotilla >=1\.3\d/)
  assert.match(stderr, 'prerequisites checks passed')
})

test('the manifests of "flux install" pass strict validation', async () => {
  await using api = await startTestServer()
  const { stdout: input } = await flux(api.kubeconfig, 'install', '--export')
  const args = ['apply', '--server-side', '--validate=strict', '-f', '-']
  const { code, stdout, stderr } = await recentKubectl().run(args, { kubeconfig: api.kubeconfig, input })
  assert.is(code, 0, stderr)
  assert.match(stdout, 'deployment.apps/source-controller serverside-applied')
})

test.run()
