// deadline: 300 s
/**
 * A rolling restart under systemd restarts each instance once and in place, whichever process is killed. The
 * simulation's `sweep/restart` kills each daemon after every write.
 */
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/unit/unit.ts'
import { parentName } from '../../../crds/unit/unit-set.ts'
import { readRestartStamp } from '../../../lib/domain/workloads/unit-restart-request.ts'
import { type LabFleet, startLabFleet, type TestUnitSpec } from '../../support/lab/lab-fleet.ts'
import { killCommandWhen, startKillableControllers } from '../../support/processes/kills.ts'
import { flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'

const test = suiteOf('rolling restarts of units', { needs: ['lab'] })
const TIMEOUT_MS = 180_000
const RECORD_START = 'ExecStartPre=/bin/sh -c "echo %n >> /run/starts"'
const SLEEP = 'ExecStart=/bin/sleep infinity'
let lab: LabFleet

test.before(async () => {
  lab = await startLabFleet(2, ['--controllers', 'separate'])
})
test.after(async () => lab?.[Symbol.asyncDispose]())

async function createSet(name: string, spec: TestUnitSpec): Promise<Readonly<Unit>[]> {
  await lab.apply({ [name]: { service: [RECORD_START, SLEEP], ...spec } })
  await lab.waitForUnit(name, ({ status }) => status?.readyReplicas === (spec.spec?.replicas ?? 2), TIMEOUT_MS)
  const { items } = await lab.product.admin.list(Unit)
  return items.filter((unit) => parentName(unit) === name)
}

/** The lab's own shells end with the agents that the tests kill. */
async function exec(machine: string, command: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(['exec', machine, '--', ...command.split(' ')], lab.product)
  assert.is(code, 0, stderr)
  return stdout
}

/** Counts on the machine that each instance had when it was read, so that a moved instance lacks a start. */
async function countStarts(instances: readonly Readonly<Unit>[]): Promise<number[]> {
  const counts: number[] = []
  for (const { metadata, spec } of instances) {
    const lines = await exec(spec.machineName ?? '', `grep -cxF ${spec.unitName ?? metadata.name} /run/starts`)
    counts.push(Number(lines))
  }
  return counts
}

test('a restart completes after SIGKILL of the client, and of the leader', async () => {
  const name = 'web@.service'
  const { product } = lab
  const instances = await createSet(name, { spec: { replicas: 3, minReadySeconds: 2 } })
  await using controllers = await startKillableControllers(product)
  await using kills = await controllers.killAtEachStep(Unit, ({ spec }) => readRestartStamp(spec) && 'first stamp')
  await killCommandWhen(['restart', name], product, async () => (await product.admin.get(Unit, name)).status?.restart)
  await lab.waitForUnit(name, ({ status }) => status?.restart?.phase === 'Complete', TIMEOUT_MS)
  assert.equal(await countStarts(instances), [2, 2, 2])
  assert.equal(kills.steps, ['first stamp'])
})

test('an agent that is killed while it restarts an instance of a Global unit does not repeat the restart', async () => {
  const killAgent = 'ExecStop=/bin/systemctl kill --signal=KILL --kill-who=main flotilla-agent'
  const instances = await createSet('log.service', { service: [RECORD_START, SLEEP, killAgent], xFleet: 'Global=true' })
  const readAgentPid = () => exec('m1', 'systemctl show -P MainPID flotilla-agent')
  const agentPid = await readAgentPid()
  await flotilla(['restart', 'log.service'], { ...lab.product, timeoutMs: TIMEOUT_MS })
  await lab.waitForUnit('log.service', ({ status }) => status?.restart?.phase === 'Complete', TIMEOUT_MS)
  assert.equal(await countStarts(instances), [2, 2])
  assert.is.not(await readAgentPid(), agentPid)
})

test.run()
