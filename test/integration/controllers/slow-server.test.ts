// deadline: 120 s
/** A control plane that freezes for a while, with the default lease: clients wait for it, and its controllers resume. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, Pod } from '../../../crds/index.ts'
import { freezeFor } from '../../support/processes/freeze.ts'
import { flotilla, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('a frozen control plane')
const FREEZE_MS = 8_000

test('the CLI and join survive a frozen server, and the controllers keep their leadership', async () => {
  await using product = await startProduct([
    'up',
    '--machines',
    '0',
    '--controllers',
    'in-process',
    '--log-level',
    'info',
  ])
  const { admin, process: up } = product
  await up.waitForLine(/became leader/)
  const line = (await flotilla(['token', 'create'], product)).stdout.trim().split(' ').slice(1)

  const frozen = freezeFor(up.pid, FREEZE_MS)
  const commands = [
    ['get', 'machines'],
    [...line, '--name', 'h1', '--config-dir', tempDir()],
  ]
  const finished = Promise.all(commands.map((args) => flotilla(args, product)))
  await frozen
  for (const { code, stderr } of await finished) assert.is(code, 0, stderr)

  await up.waitForLine(/controllers resume/)
  const labels = { app: 'after' }
  const template = { metadata: { labels }, spec: { containers: [{ name: 'c', image: 'absent.invalid/a:1' }] } }
  const spec = { selector: { matchLabels: labels }, template }
  await admin.create(Deployment, { metadata: { name: 'after', namespace: 'default' }, spec })
  await until(async () => (await admin.list(Pod)).items.length === 1, { what: 'a pod of the Deployment' })
  assert.is(up.lines.filter((text) => text.includes('became leader')).length, 1)
})

test.run()
