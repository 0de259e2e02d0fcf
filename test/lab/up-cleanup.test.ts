// extended, deadline: 120 s
/** However `up` exits, it leaves nothing on the host except its data directory. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import * as assert from 'uvu/assert'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { findLabResources } from '../support/lab/traces.ts'
import { startProcess } from '../support/processes/process.ts'
import { BUNDLE, flotilla, type Product, QUICKSTART, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'
import { within } from '../support/within.ts'

const test = suiteOf('cleanup after up', { needs: ['lab'] })

async function applyQuickstart(product: Product): Promise<void> {
  const { code, stderr } = await flotilla(['apply', '-f', QUICKSTART], product)
  assert.is(code, 0, stderr)
  await runs(product, 'web.service')
}

/** Queries the machine's systemd directly, because the status in the API may be stale. */
function runs(product: Product, unit: string): Promise<boolean> {
  const query = async () => {
    const { stdout } = await flotilla(['exec', `unit/${unit}`, '--', 'systemctl', 'is-active', unit], product)
    return stdout.trim() === 'active'
  }
  return until(query, { what: `${unit} active`, timeoutMs: 20_000 })
}

function down(dataDir: string) {
  return flotilla(['down', '--data-dir', dataDir], { kubeconfig: '/dev/null' })
}

async function machineIds({ admin }: Product): Promise<(string | undefined)[]> {
  return (await admin.list(Machine)).items.map(({ status }) => status?.machineID)
}

let running: Product
test.before(async () => {
  running = await startProduct(['up', '--machines', '2'])
})
test.after(async () => void (await running?.stop()))

test('a second up on the same data directory fails with a one-line error and does not affect the first', async () => {
  const argv = ['up', '--machines', '1', '--listen', '127.0.0.1:0', '--data-dir', running.dataDir]
  const { code, stderr } = await flotilla(argv, running)
  assert.is(code, 1)
  assert.match(stderr, /^flotilla: .+ in use by another process\n$/)
  await applyQuickstart(running)
})

test('Ctrl-C at a terminal leaves no process, mount, namespace, cgroup or interface behind', async () => {
  const { admin, dataDir, process: up } = running
  assert.ok((await findLabResources(dataDir)).length > 10, 'while it runs there is much to see')
  await admin.close()
  process.kill(-up.pid, 'SIGINT') // a terminal signals the whole process group
  assert.is((await up.exited).code, 0)
  assert.equal(await findLabResources(dataDir), [])
})

test('SIGTERM while the machines boot leaves nothing behind', async () => {
  const dataDir = tempDir()
  const argv = [process.execPath, BUNDLE, 'up', '--machines', '2', '--listen', '127.0.0.1:0', '--data-dir', dataDir]
  const running = await startProcess(argv)
  await running.waitForLine(/controllers/)
  assert.equal(await running.stop('SIGTERM', { timeoutMs: 20_000 }), { code: 0, signal: null })
  assert.equal(await findLabResources(dataDir), [])
})

test('closing the terminal leaves nothing behind', async () => {
  const dataDir = tempDir()
  const argv = [BUNDLE, 'up', '--machines', '1', '--listen', '127.0.0.1:0', '--data-dir', dataDir]
  const child = spawn(process.execPath, argv, { stdio: ['ignore', 'pipe', 'pipe'] })
  const exited = once(child, 'exit')
  for await (const line of createInterface({ input: child.stdout })) if (line.startsWith('ready:')) break
  child.stdout.destroy()
  child.stderr.destroy()
  child.kill('SIGHUP')
  assert.equal(await within(20_000, exited, 'up to stop'), [0, null])
  assert.equal(await findLabResources(dataDir), [])
})

let killed: string

test('kill -9 stops the machines, down removes the rest, and a new up resumes with the same data', async () => {
  const first = await startProduct(['up', '--machines', '1'])
  const { dataDir } = first
  await applyQuickstart(first)
  const ids = await machineIds(first)
  await first.admin.close()
  await first.process.crash()
  const processes = async () => (await findLabResources(dataDir)).filter((trace) => trace.startsWith('process'))
  await until(async () => (await processes()).length === 0, { what: 'every process to be dead' })
  const cleaned = await down(dataDir)
  assert.equal([cleaned.code, cleaned.stderr], [0, ''])
  assert.match(cleaned.stdout, /^removed network namespace/m)
  assert.equal(await findLabResources(dataDir), [])
  assert.match((await down(dataDir)).stdout, /nothing to remove/)
  const second = await startProduct(['up', '--machines', '1'], { dataDir })
  assert.equal(await machineIds(second), ids)
  assert.is((await second.admin.list(Unit)).items.length, 8)
  await runs(second, 'web.service')
  await second.admin.close()
  await second.process.crash()
  killed = dataDir
})

test('a new up recovers from a killed one without down', async () => {
  await using next = await startProduct(['up', '--machines', '1'], { dataDir: killed })
  await next.stop()
  assert.equal(await findLabResources(killed), [])
})

test('two instances of up do not interfere, and down does not touch a running one', async () => {
  const [one, other] = await Promise.all([
    startProduct(['up', '--machines', '1']),
    startProduct(['up', '--machines', '1']),
  ])
  assert.is.not(one.endpoints.api, other.endpoints.api)
  await applyQuickstart(one)
  assert.is((await other.admin.list(Unit)).items.length, 0)
  const refused = await down(one.dataDir)
  assert.is(refused.code, 1)
  assert.match(refused.stderr, /in use by a running flotilla/)
  await one.stop()
  assert.equal(await findLabResources(one.dataDir), [])
  await applyQuickstart(other)
  await other.stop()
  assert.equal(await findLabResources(other.dataDir), [])
})

test.run()
