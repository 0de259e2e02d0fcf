/** User action Events and dry-run predictions, as kubectl shows them. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/unit/unit.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { bindKubectl } from '../../support/clients/expect-kubectl.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('user actions')
const [client] = await kubectls()
if (!client) throw new Error('there is no kubectl')
const kubectl = bindKubectl(client, () => server.kubeconfigPath)
let server: TestServer
let admin: ApiClient

test.before(async () => {
  server = await startTestServer()
  admin = server.admin
})
test.after(async () => {
  await server[Symbol.asyncDispose]()
})

const WEB = `
apiVersion: flotilla.dev/v1
kind: Unit
metadata: { name: web.service }
spec: { content: "[Service]\\nExecStart=/bin/sleep 1\\n" }`

const FORM = 'custom-columns=N:.metadata.namespace,R:.reason,M:.message,C:.count'

/** Waits for the given number of Events and returns `namespace reason message count` of each. */
async function waitForEvents(count: number): Promise<string[]> {
  const list = ['get', 'events', '-A', '--field-selector', 'source=user-actions', '--no-headers', '-o', FORM]
  const lines = await until(
    async () => {
      const found = (await kubectl(...list)).split('\n').map((line) => line.replaceAll(/ {2,}/g, ' '))
      return found.length >= count && found
    },
    { what: `${count} events`, timeoutMs: 20_000 },
  )
  return lines.toSorted()
}

test('Events record user actions, except dry runs, tokens and no-op writes', async () => {
  await kubectl.given(WEB, 'apply', '-f', '-')
  await kubectl.given(WEB, 'apply', '-f', '-')
  await kubectl.given(WEB.replace('sleep 1', 'sleep 2'), 'apply', '--dry-run=server', '-f', '-')
  const patch = (state: string, ...as: string[]) =>
    kubectl('patch', 'unit', 'web.service', '--type=merge', '-p', `{"spec":{"desiredState":"${state}"}}`, ...as)
  for (const state of ['inactive', 'launched', 'inactive']) await patch(state)
  await patch('launched', '--as=alice', '--as-group=system:masters')
  await kubectl('create', 'secret', 'generic', 'key', '--from-literal=it=hidden')
  await kubectl('create', 'secret', 'generic', 'join', '--type=bootstrap.kubernetes.io/token')
  await kubectl('create', 'namespace', 'shop')
  await kubectl('create', 'configmap', 'prices', '-n', 'shop')
  await kubectl('scale', 'unit', 'web.service', '--replicas=2')
  await kubectl('delete', 'unit', 'web.service')
  assert.equal(await waitForEvents(8), [
    'default Created admin created it 1',
    'default Created admin created it 1',
    'default Deleted admin deleted it 1',
    'default Scaled admin scaled it: spec.replicas unset → 2 1',
    'default Started admin started it: spec.desiredState inactive → launched 1',
    'default Started alice (impersonated by admin) started it: spec.desiredState inactive → launched 1',
    'default Stopped admin stopped it: spec.desiredState launched → inactive 2',
    'shop Created admin created it 1',
  ])
})

test('only a dry run reports what would start, restart and stop', async () => {
  const dry = async (...args: readonly string[]) => (await kubectl.ends(...args, '--dry-run=server')).stderr.trim()
  const file = join(tempDir(), 'web.yaml')
  const apply = (text: string, ...args: readonly string[]) => {
    writeFileSync(file, text)
    return kubectl.ends('apply', '-f', file, ...args)
  }
  assert.match((await apply(WEB, '--dry-run=server')).stderr, /^Warning: web.service would wait: 0 of 0 machines/)
  await registerSimulatedMachine(admin, 'm1', {})
  assert.is((await apply(WEB, '--dry-run=server')).stderr, 'Warning: would start web.service on m1\n')
  assert.is((await apply(WEB)).stderr, '')
  const running = { machineName: 'm1', systemd: { activeState: 'active' } }
  await admin.patch(Unit, 'web.service', { type: 'merge', body: { spec: { machineName: 'm1' } } })
  await admin.patch(Unit, 'web.service', { type: 'merge', subresource: 'status', body: { status: running } })
  const newer = await apply(WEB.replace('sleep 1', 'sleep 2'), '--dry-run=server')
  assert.is(newer.stderr, 'Warning: would restart web.service on m1\n')
  assert.is(await dry('delete', 'unit', 'web.service'), 'Warning: would stop web.service on m1')
  await registerSimulatedMachine(admin, 'm2', {})
  assert.is(await dry('taint', 'node', 'm1', 'gpu=no:NoExecute'), 'Warning: would move web.service from m1 to m2')
})

test.run()
