/** `up` with the controllers in a separate process, as it runs them on hosts with spare cores. */
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/unit/unit.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { createRootSandbox, type HostSandbox } from '../../support/lab/host-sandbox.ts'
import { findProcessesMatching } from '../../support/lab/traces.ts'
import { runProcess } from '../../support/processes/process.ts'
import { type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('up with the controllers in a separate process', { needs: ['root', 'namespaces'] })
const content = '[Service]\nExecStart=/bin/sleep infinity\n'

const start = (costume: HostSandbox) => startProduct(['up', '--here', '--controllers', 'apart'], costume)

function controllersOf({ dataDir }: Pick<Product, 'dataDir'>): number[] {
  const processes = findProcessesMatching([dataDir]).map((text) => /^process (\d+) .* controllers /.exec(text)?.[1])
  return processes.flatMap((pid) => (pid === undefined ? [] : [Number(pid)]))
}

async function runs({ admin }: Product, name: string): Promise<void> {
  await admin.create(Unit, { metadata: { name }, spec: { content } })
  const isActive = async () =>
    findCondition((await admin.get(Unit, name)).status?.conditions, 'Active')?.status === 'True'
  await until(isActive, { what: `${name} to run`, timeoutMs: 20_000 })
}

test('units are scheduled and run after the controllers are killed, and shutdown leaves no process', async () => {
  await using product = await start(createRootSandbox())
  const [first = 0, ...others] = controllersOf(product)
  assert.ok(first > 0 && others.length === 0, 'one process of their own')
  await runs(product, 'a.service')
  process.kill(first, 'SIGKILL')
  await runs(product, 'b.service')
  assert.is(controllersOf(product).includes(first), false)
  assert.is((await product.stop()).code, 0)
  assert.equal(findProcessesMatching([product.dataDir]), [])
})

test('the controllers exit when up is killed, and down kills hung ones', async () => {
  const costume = createRootSandbox()
  const down = () => runProcess([...costume.before, ...costume.program, 'down', '--data-dir', costume.dataDir], costume)
  {
    await using product = await start(costume)
    await product.process.crash()
    await until(() => controllersOf(costume).length === 0, { what: 'the controllers to end' })
  }
  await using product = await start(costume)
  const hanging = controllersOf(costume)
  for (const pid of hanging) process.kill(pid, 'SIGSTOP')
  assert.match((await down()).stderr, /is already supervising these services/)
  assert.equal(controllersOf(costume), hanging, 'those of a living up are left alone')
  await product.process.crash()
  assert.match((await down()).stdout, /^stopped the controllers$/m)
  await until(() => controllersOf(costume).length === 0, { what: 'the controllers to be gone' })
  assert.match((await down()).stdout, /nothing to remove/)
})

test.run()
