// deadline: 90 s
/** `up` on a host without systemd: the quickstart's services run as child processes, as root and as an unprivileged user. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { followQuickStart } from '../../support/clients/quick-start.ts'
import {
  createRootSandbox,
  createUnprivilegedSandbox,
  type HostSandbox,
  NOBODY,
} from '../../support/lab/host-sandbox.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { type Finished, runProcess } from '../../support/processes/process.ts'
import { flotilla, type Product, QUICKSTART, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until, untilMatches } from '../../support/until.ts'

const RUNNING = ['web.service', 'worker@1.service', 'worker@2.service']
const REFUSED = ['greeter.socket', 'tick.timer']

/** The unmodified quickstart, except for a free port. */
function quickstart(port: number): string {
  const texts = readdirSync(QUICKSTART).map((name) => readFileSync(join(QUICKSTART, name), 'utf8'))
  return texts.join('\n---\n').replaceAll('8080', String(port))
}

function isAlive(pid: number): boolean {
  try {
    return !/\) [ZX]/.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

function active(unit: Unit) {
  return unit.status?.conditions?.find(({ type }) => type === 'Active')
}

function uidOf(pid: number): number {
  return Number(/^Uid:\t(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
}

/** The user, arguments and current process of the scenario. */
interface Stage {
  readonly uid: number
  readonly args: readonly string[]
  readonly port: number
  readonly product: Product
  start(): Promise<void>
  /** kill -9 */
  crash(): Promise<void>
  down(): Promise<Finished>
}

async function setStage(uid: number, costume: HostSandbox, args: readonly string[]): Promise<Stage> {
  let product = await startProduct(['up', ...args], costume)
  const argv = [...costume.before, ...costume.program, 'down', '--data-dir', costume.dataDir]
  const [port = 0] = await freePorts(1)
  return {
    uid,
    args,
    port,
    get product() {
      return product
    },
    start: async () => {
      product = await startProduct(['up', ...args], costume)
    },
    crash: async () => {
      await product.admin.close()
      await product.process.crash()
    },
    down: () => runProcess(argv, { env: costume.env }),
  }
}

async function units({ admin }: Product, names: readonly string[], reason: string): Promise<Unit[]> {
  const check = async () => {
    const { items } = await admin.list(Unit)
    const found = names.flatMap((name) => items.find(({ metadata }) => metadata.name === name) ?? [])
    const reasons = found.map((unit) => active(unit)?.reason)
    if (found.length === names.length && reasons.every((one) => one === reason)) return found
    throw new Error(`${names} are ${reasons}`)
  }
  return until(check, { what: `${names} to be ${reason}`, timeoutMs: 10_000 })
}

async function pids(product: Product): Promise<number[]> {
  return (await units(product, RUNNING, 'Running')).map(({ status }) => status?.systemd?.mainPID ?? 0)
}

type Promised = (stage: Stage) => Promise<void>
const scenarios: (readonly [title: string, run: Promised])[] = []
const scenario = (title: string, run: Promised) => void scenarios.push([title, run])

scenario('up reports why it uses this host as the machine, and which driver it chose', async ({ product, args }) => {
  const output = product.process.lines.join('\n')
  if (args.length === 0) assert.match(output, /^.+ Using this host as the only machine \(--here\)\.$/m)
  assert.match(output, /systemd is not running on this machine: services run as child processes/)
  const [machine, ...others] = (await product.admin.list(Machine)).items
  assert.is(others.length, 0)
  assert.is(machine?.status?.unitDriver, 'process')
})

scenario("the README's quick start leads to a page", async ({ product, port }) => {
  const url = await followQuickStart(product, port)
  assert.match(await (await fetch(url)).text(), /hello from the fleet/)
})

scenario("the quickstart's services run", async ({ product, port, uid }) => {
  const { code, stderr } = await flotilla(['apply', '-f', '-'], { ...product, input: quickstart(port) })
  assert.is(code, 0, stderr)
  for (const pid of await pids(product)) assert.is(uidOf(pid), uid)
  await units(product, ['once.service'], 'Completed')
})

scenario(
  'a unit that needs systemd is rejected with the reason, and its dependents stay loaded',
  async ({ product }) => {
    for (const unit of await units(product, REFUSED, 'NotSupported')) {
      assert.match(active(unit)?.message ?? '', /^a (socket|timer) unit .*systemd/)
      assert.is(unit.status?.currentState, 'inactive')
    }
    await units(product, ['greeter.service', 'tick.service'], 'Stopped')
  },
)

scenario("journal shows a service's output, and exec runs as the agent's user", async ({ product, uid }) => {
  const journal = async () => (await flotilla(['journal', 'worker@2.service'], product)).stdout
  await untilMatches(journal, /worker 2 is working/, {})
  const run = await flotilla(['exec', 'unit/web.service', '--', 'id', '-u'], product)
  assert.is(run.stdout.trim(), String(uid))
})

scenario("kill -9 of a service's process shows the restart within 2 s", async ({ product }) => {
  const [pid = 0] = await pids(product)
  process.kill(pid, 'SIGKILL')
  const check = async () => (await product.admin.get(Unit, 'web.service')).status?.systemd?.restarts === 1
  await until(check, { what: 'the restart to show', timeoutMs: 2_000 })
})

scenario('services survive kill -9 of up, and the next up adopts them', async (stage) => {
  const before = await pids(stage.product)
  await stage.crash()
  assert.ok(before.every(isAlive))
  await stage.start()
  await until(async () => (await pids(stage.product)).join() === before.join(), { what: 'the same processes' })
  assert.ok(before.every(isAlive))
})

scenario('Ctrl-C stops the services too', async ({ product }) => {
  const before = await pids(product)
  assert.is((await product.stop()).code, 0)
  assert.not.ok(before.some(isAlive))
})

scenario('after kill -9 down stops the services', async (stage) => {
  await stage.start()
  const running = async () => {
    const all = await pids(stage.product)
    return all.every(isAlive) && all
  }
  const left = await until(running, { what: 'the services to run again' })
  await stage.crash()
  const { code, stdout } = await stage.down()
  assert.is(code, 0)
  assert.match(stdout, /^stopped web\.service$/m)
  assert.not.ok(left.some(isAlive))
  assert.match((await stage.down()).stdout, /nothing to remove/)
})

function defineSuite(who: string, uid: number, dress: () => HostSandbox, args: readonly string[]): () => void {
  const test = suiteOf(`up without systemd, as ${who}`, { needs: ['root', 'namespaces'] })
  let stage: Stage
  test.before(async () => {
    stage = await setStage(uid, dress(), args)
  })
  test.after(async () => {
    await stage?.product.stop()
    await stage?.down()
  })
  for (const [title, run] of scenarios) test(title, () => run(stage))
  return test.run
}

const asRoot = defineSuite('root', 0, createRootSandbox, ['--here'])
const asNobody = defineSuite('nobody', NOBODY, createUnprivilegedSandbox, [])
asRoot()
asNobody()
