// deadline: 1800 s
/**
 * Runs seeded sequences of commands, edits and crashes under Compose and, as a tenant, on a fleet whose machines are
 * also drained and rebooted. FLOTILLA_TEST_SEEDS sets the number of seeds.
 */
import * as assert from 'uvu/assert'
import { Machine } from '../../../crds/index.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { createTenant } from '../../support/auth/team.ts'
import { startUserDocker, type UserDocker, writeFiles, writeProject } from '../../support/compose/compose.ts'
import {
  COMPOSE_FLEET_REQUIREMENTS,
  type ComposeFleet,
  listMachines,
  runInContainer,
  startComposeFleet,
} from '../../support/compose/compose-fleet.ts'
import { labFaults } from '../../support/lab/lab-faults.ts'
import { findInitPid } from '../../support/lab/traces.ts'
import { type Finished, runProcess } from '../../support/processes/process.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { composeCommand, suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { type Registry, startRegistry } from './registry.ts'
import { type Instance, listInstances, listUndisturbed, readOutcome } from './sequences/outcome.ts'
import { EXIT_FILE, planSteps, renderProject, type Step, TASKS } from './sequences/steps.ts'

interface System {
  run(args: readonly string[]): Promise<Finished>
  list(): Promise<Instance[]>
}

interface Sequence {
  readonly name: string
  readonly cwd: string
  readonly compose: System
  readonly flotilla: System
  readonly edits: string[]
}

const SEEDS = Number(process.env.FLOTILLA_TEST_SEEDS ?? 3)
const MACHINES = ['m1', 'm2']
const TIMEOUT_MS = 90_000
/** The fleet attributes a failure within 10 s after a disruption to itself, and starts that service again. */
const AFTERMATH_MS = 15_000

tolerateSlowHost()

const test = suiteOf('sequences under Compose and Flotilla', { needs: COMPOSE_FLEET_REQUIREMENTS })
let user: UserDocker
let fleet: ComposeFleet
let registry: Registry

const eventually = <T>(what: string, condition: () => Promise<T>) => until(condition, { what, timeoutMs: TIMEOUT_MS })

async function serveRegistry(machine: string): Promise<void> {
  const pid = await eventually(`${machine} runs`, () => findInitPid(fleet.product.dataDir, machine))
  await registry.serveTo(pid)
}

test.before(async () => {
  user = await startUserDocker()
  registry = await startRegistry(user)
  fleet = await startComposeFleet(user.env)
  for (const machine of MACHINES) await serveRegistry(machine)
})
test.after(async () => {
  for (const resource of [registry, fleet, user]) await resource?.[Symbol.asyncDispose]()
})

async function createSequence(name: string): Promise<Sequence> {
  const cwd = writeProject(name, { 'compose.yaml': renderProject(name, []) })
  const { kubeconfig } = await createTenant(fleet.product, name)
  await registry.publish(name, 1)
  const listEngines = async () => (await listMachines(fleet.product)).map(({ engine }) => engine)
  const compose: System = {
    run: (args) => runProcess([...(composeCommand() ?? []), ...args], { cwd, env: user.env, timeoutMs: TIMEOUT_MS }),
    list: () => listInstances([user.engine], name),
  }
  const flotilla: System = {
    run: (args) => fleet.tryRun(['compose', ...args], { cwd, kubeconfig }),
    list: async () => listInstances(await listEngines(), name),
  }
  return { name, cwd, compose, flotilla, edits: [] }
}

/** Does nothing if the service is not running. */
async function crash(system: System, service: string, code: number): Promise<void> {
  const victim = (await system.list()).find((instance) => instance.service === service)
  if (victim === undefined) return
  await runInContainer(victim, `echo ${code} >${EXIT_FILE}`)
  await eventually(`${service} exits`, async () => (await system.list()).every(({ run }) => run !== victim.run))
}

async function reboot(name: string, abrupt: boolean): Promise<void> {
  const readMachine = () => fleet.product.admin.get(Machine, name)
  const before = await readMachine()
  await labFaults(fleet.product).reboot(name, { abrupt })
  await eventually(`${name} is back`, async () => {
    const machine = await readMachine()
    return isMachineReady(machine) && machine.status?.bootID !== before.status?.bootID
  })
  await serveRegistry(name)
}

async function compareCommand({ compose, flotilla }: Sequence, args: readonly string[]): Promise<void> {
  const [expected, actual] = await Promise.all([compose.run(args), flotilla.run(args)])
  const isRun = args[0] === 'run'
  assert.is(expected.code, isRun ? 3 : 0, expected.stderr)
  assert.is(actual.code, expected.code, actual.stdout + actual.stderr)
  if (isRun) assert.is(actual.stdout, expected.stdout)
}

async function perform(sequence: Sequence, step: Step): Promise<unknown> {
  const { name, cwd, compose, flotilla, edits } = sequence
  switch (step.type) {
    case 'command':
      return compareCommand(sequence, step.args)
    case 'edit':
      edits.push(step.service)
      return writeFiles(cwd, { 'compose.yaml': renderProject(name, edits) })
    case 'publish':
      return registry.publish(name, 2)
    case 'crash':
      return Promise.all([compose, flotilla].map((system) => crash(system, step.service, step.code)))
    case 'drain':
      await fleet.run(['drain', step.machine, '--timeout=3m'])
      return fleet.run(['uncordon', step.machine])
    default:
      return reboot(step.machine, step.type === 'power cut')
  }
}

/** Returns the containers of both systems once the fleet has Compose's outcome. */
async function expectSameOutcome({ compose, flotilla }: Sequence) {
  const underCompose = await eventually('Compose settles', async () => {
    const instances = await compose.list()
    return instances.every(({ service, isRestarting }) => !isRestarting && !TASKS.includes(service)) && instances
  })
  const expected = await readOutcome(underCompose)
  assert.ok(expected.ledger.includes('seed 1'))
  const onFlotilla = await eventually(`the outcome is ${JSON.stringify(expected)}`, async () => {
    const instances = await flotilla.list()
    const actual = await readOutcome(instances)
    assert.equal(actual, expected, JSON.stringify(actual))
    return instances
  })
  return { underCompose, onFlotilla }
}

/** No container starts or stops for the rest of a disruption's aftermath. */
async function expectNoChange(system: System, instances: readonly Instance[]): Promise<void> {
  const describe = (all: readonly Instance[]): string =>
    all
      .map(({ service, run }) => `${service} ${run}`)
      .sort()
      .join()
  const observed = new Set<string>()
  const endMs = performance.now() + AFTERMATH_MS
  await eventually('the aftermath has ended', async () => {
    observed.add(describe(await system.list()))
    return performance.now() >= endMs
  })
  assert.equal([...observed], [describe(instances)])
}

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`seed ${seed}`, async () => {
    const sequence = await createSequence(`sequence-${seed}`)
    let before = { underCompose: [] as Instance[], onFlotilla: [] as Instance[] }
    try {
      for (const step of planSteps(seed, MACHINES)) {
        console.log(`seed ${seed}: ${Object.values(step).flat().join(' ')}`)
        await perform(sequence, step)
        const after = await expectSameOutcome(sequence)
        if ('machine' in step) {
          await expectNoChange(sequence.flotilla, after.onFlotilla)
        } else {
          const expected = listUndisturbed(before.underCompose, after.underCompose)
          assert.equal(
            listUndisturbed(before.onFlotilla, after.onFlotilla),
            expected,
            'other containers were restarted',
          )
        }
        before = after
      }
    } catch (error) {
      console.log((await fleet.tryRun(['get', 'pods', '-n', sequence.name, '-o', 'wide'])).stdout)
      throw error
    } finally {
      await compareCommand(sequence, ['down', '--volumes'])
    }
  })
}

test.run()
