// deadline: 120 s
/** A followed log is complete although Docker rotates its files. */
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { isReady, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'

const test = suiteOf('a noisy log', { needs: ['root', 'docker', 'namespaces'] })
const [kubectl] = await kubectls()
/** Docker stores each `<` as six bytes, so these lines fill four files. */
const LINES = 6_000
const PADDING = '<'.repeat(1_000)

test('kubectl logs -f prints each line once, and ends with the container', async () => {
  await using machine = await startPodMachine()
  const script = `echo 0; until [ -e /go ]; do sleep 0.1; done; seq ${LINES} | sed 's/$/${PADDING}/'`
  const spec = { nodeName: 'm1', restartPolicy: 'Never', containers: [shell(script)] } as Pod['spec']
  await machine.admin.create(Pod, { metadata: { name: 'noisy' }, spec }, { namespace: 'default' })
  await machine.waitForPod('noisy', isReady)
  const options = { kubeconfig: machine.server.kubeconfigPath, timeoutMs: 90_000 }
  const [followed] = await Promise.all([
    kubectl?.run(['logs', '-f', 'noisy'], options),
    kubectl?.run(['exec', 'noisy', '--', 'touch', '/go'], options),
  ])
  assert.is(followed?.code, 0)
  const numbers = followed?.stdout.replaceAll(PADDING, '').trimEnd().split('\n') ?? []
  assert.is(numbers.length, LINES + 1)
  assert.ok(numbers.every((number, index) => number === String(index)))
})

test.run()
