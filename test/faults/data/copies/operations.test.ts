// deadline: 900 s
/**
 * {claim, Unit} × the commands that could start a workload empty or delete its last copy. Each test is a row, whose
 * workloads begin on m1 with the data `old`. `test/simulation/scenarios/copies.ts` has the same rows as API requests.
 */

import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine, PersistentVolumeClaim, Pod, Unit } from '../../../../crds/index.ts'
import { findCondition } from '../../../../lib/controller/conditions.ts'
import { type Copy, findCurrent } from '../../../../lib/domain/data-copies/copies.ts'
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { runCommand } from '../../../support/clients/cli.ts'
import { expireCopy } from '../../../support/lab/undo-periods.ts'
import { suiteOf } from '../../../support/requirements.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { DATA_REQUIREMENTS } from '../lab.ts'
import { eventually, listCopies, run, specPatch, waitForKeptCopy } from './clients.ts'
import { type Cell, inEach, Table } from './table.ts'

const test = suiteOf('copies of data', { needs: DATA_REQUIREMENTS })
let table: Table

test.before(async () => {
  table = await Table.start()
})
test.before.each(() => table.clear())
test.after(() => table?.[Symbol.asyncDispose]())

function waitForCurrentCopy({ user, workload }: Cell, state: string): Promise<Copy> {
  return eventually(`the current copy is ${state}`, async () => {
    const current = findCurrent(await listCopies(user, workload))
    if (current?.status?.state !== state) throw new Error(JSON.stringify(current?.status))
    return current
  })
}

async function hasProblem({ user, workload }: Cell): Promise<boolean> {
  const { problems }: FleetReport = JSON.parse(await run(user, 'status --all -o json'))
  return problems.some(({ object }) => object.name === workload.owner.name)
}

const expectProblem = (cell: Cell) => eventually('a problem', () => hasProblem(cell))
const expectNoProblem = (cell: Cell) => eventually('no problem', async () => !(await hasProblem(cell)))

/** Waits until the scheduler has found no machine for the workload. */
async function expectUnschedulable({ user: { api }, workload }: Cell): Promise<void> {
  const { name, namespace } = workload.owner
  await eventually('a refusal by the scheduler', async () => {
    if (workload.kind === 'claim') {
      const { status } = await api.get(Pod, `${name}-0`, { namespace })
      return status?.conditions?.some((condition) => condition.reason === 'Unschedulable')
    }
    const { metadata, status } = await api.get(Unit, name)
    const scheduled = findCondition(status?.conditions, 'Scheduled')
    return scheduled?.status === 'False' && scheduled.observedGeneration === metadata.generation
  })
}

async function stop(cell: Cell): Promise<void> {
  await cell.setRunning(false)
  await cell.workload.expectRunning()
}

/** Leaves `old` in the kept source, and `new` in the current copy on m2. */
async function moveAndWrite({ move, workload }: Cell): Promise<void> {
  await move('m2')
  await workload.expectRunning('m2: old')
  await workload.write('new')
}

async function expireKeptCopy({ user, workload }: Cell): Promise<void> {
  await expireCopy(await waitForKeptCopy(user, workload), user.api, table.faults.inside)
}

async function runPrintedCommand({ user, workload }: Cell, verb: 'revert' | 'discard'): Promise<void> {
  const { stdout } = await runCommand(['why', workload.volume], user)
  const [, command] = new RegExp(`flotilla (volume ${verb} \\S+ --copy [\\w.-]*\\w)`).exec(stdout) ?? []
  assert.ok(command, stdout)
  await run(user, command)
}

test('drain: data stays or moves with its workload, even a stopped one', async () => {
  const running = await table.startRow('drain')
  const stopped = await table.startRow('stopped')
  await inEach(stopped, stop)
  await run(table.admin, 'drain m1')
  await inEach(running, async (cell) => {
    if (cell.workload.kind === 'claim') await expectUnschedulable(cell)
  })
  await run(table.admin, 'uncordon m1')
  await inEach(running, async ({ workload }) => {
    await workload.expectRunning('m1: old')
    await workload.expectStored('m1: old')
  })

  await run(table.admin, 'drain m1 --move-volumes')
  await inEach(stopped, ({ setRunning }) => setRunning(true))
  await inEach([...running, ...stopped], async ({ workload }) => {
    await workload.expectRunning('m2: old')
    await workload.expectStored('m1: old', 'm2: old')
  })
})

test('drain: a claim that was deleted while in use is kept, and can be brought back', async () => {
  const cells = [table.buildCell('deleted', 'claim')]
  await table.startCells(cells)
  await inEach(cells, ({ user, workload: { owner } }) =>
    user.api.delete(PersistentVolumeClaim, owner.name, { namespace: owner.namespace }),
  )
  const taints = [{ key: 'flotilla.dev/drain', effect: 'NoSchedule' }]
  await table.admin.api.patch(Machine, 'm1', specPatch({ unschedulable: true, taints }))
  await inEach(cells, ({ user, workload }) => waitForKeptCopy(user, workload))
  await run(table.admin, 'uncordon m1')
  await inEach(cells, async ({ workload, discard, revert }) => {
    assert.is(await discard(), 'refused', 'the only copy is not discarded')
    await revert()
    await workload.expectRunning('m1: old')
  })
})

test('unload: a workload waits for the machine with its data, although another one is free', async () => {
  const cells = await table.startRow('unload')
  await inEach(cells, stop)
  await run(table.admin, 'cordon m1')
  await inEach(cells, async (cell) => {
    await cell.setRunning(true)
    await expectUnschedulable(cell)
  })
  await run(table.admin, 'uncordon m1')
  await inEach(cells, async ({ workload }) => {
    await workload.expectRunning('m1: old')
    await workload.expectStored('m1: old')
  })
})

test('failover: a workload waits for its data, or the state that it has left is a problem until resolved', async () => {
  const waiting = await table.startRow('failover')
  const defaultFailover = { unitSpec: {} }
  const reverted = table.buildCell('reverted', 'unit', defaultFailover)
  const discarded = table.buildCell('discarded', 'unit', defaultFailover)
  const leaving = [reverted, discarded]
  const disposable = table.buildCell('disposable', 'unit', { unitSpec: { disposableState: true } })
  await table.startCells([...leaving, disposable])
  await inEach([...waiting, ...leaving], (cell) => waitForCurrentCopy(cell, 'Present'))

  await table.faults.cut('m1', 'both')
  await inEach(waiting, (cell) => waitForCurrentCopy(cell, 'Unreachable'))
  await inEach([...leaving, disposable], ({ workload }) => workload.expectStored('m1: old', 'm2: empty'))
  await inEach(leaving, expectProblem)
  await table.faults.heal('m1')
  await inEach(waiting, async (cell) => {
    await waitForCurrentCopy(cell, 'Present')
    await cell.workload.expectRunning('m1: old')
    await cell.workload.expectStored('m1: old')
  })
  await inEach(leaving, async (cell) => {
    await cell.workload.expectRunning('m2: empty')
    await cell.workload.write('new')
    assert.is(await cell.discard(), 'refused', 'state that was left behind is discarded only by name')
  })
  await run(table.admin, `volume backup ${reverted.workload.volume}`)
  await inEach(leaving, expectProblem)

  await Promise.all([runPrintedCommand(reverted, 'revert'), runPrintedCommand(discarded, 'discard')])
  await reverted.workload.expectRunning('m1: old')
  await reverted.workload.expectStored('m1: old', 'm2: new')
  await discarded.workload.expectStored('m2: new')
  await inEach([...waiting, ...leaving, disposable], expectNoProblem)
})

test('lost target: the source of a move is not discarded, and the workload starts empty only on request', async () => {
  await inEach(await table.startRow('lost'), async (cell) => {
    const { workload } = cell
    await moveAndWrite(cell)
    await workload.loseDirectory()
    assert.is(await cell.discard(), 'refused', 'the only copy is kept before the loss has been reported')
    await waitForCurrentCopy(cell, 'Missing')
    assert.is(await cell.discard(), 'refused', 'the only copy is kept')
    await stop(cell)
    await cell.setRunning(true)
    await expectProblem(cell)

    await cell.revert()
    await workload.expectRunning('m1: old')
    await workload.expectStored('m1: old')
    await cell.reset()
    await workload.expectRunning('m1: empty')
    await workload.expectStored('m1: old', 'm1: empty')
  })
})

test('discard: a source is deleted, data newer than a restored backup only by name, current data never', async () => {
  await inEach(await table.startRow('discard'), async (cell) => {
    const { user, workload, discard } = cell
    await moveAndWrite(cell)
    assert.is(await discard(), 'discarded', 'the source is discarded')
    await workload.expectStored('m2: new')
    assert.is(await discard(await waitForCurrentCopy(cell, 'Present')), 'refused', 'the current copy is kept')

    await run(user, `volume backup ${workload.volume}`)
    await workload.write('newest')
    await cell.restore()
    assert.is(await discard(), 'refused', 'data that the backup lacks is kept')
    await workload.expectRunning('m2: new')
    await workload.expectStored('m2: new', 'm2: newest')
    assert.is(await discard(await waitForKeptCopy(user, workload)), 'discarded', 'a named copy is discarded')
    await workload.expectStored('m2: new')
  })
})

test('expiry: the source of a move expires only while the target has the data', async () => {
  await inEach(await table.startRow('expiry'), async (cell) => {
    const { user, workload } = cell
    await moveAndWrite(cell)
    await expireKeptCopy(cell)
    await workload.expectStored('m2: new')
    await eventually('one record', async () => (await listCopies(user, workload)).length === 1)

    await cell.move('m1')
    await workload.expectRunning('m1: new')
    await workload.loseDirectory()
    await expireKeptCopy(cell)
    await waitForCurrentCopy(cell, 'Missing')
    await expectProblem(cell)
    await cell.revert()
    await workload.expectRunning('m2: new')
  })
})

test('restore: both Units that share a state directory restart on the restored state', async () => {
  const service = table.buildCell('service', 'unit')
  const { name, owner } = service.workload
  const options = { stateDirectory: name, unitSpec: { placement: { machineOf: [owner.name] } } }
  const worker = table.buildCell('worker', 'unit', options)
  await table.startCells([service, worker])
  await run(table.admin, `volume backup ${service.workload.volume}`)
  await worker.workload.write('new')
  await service.restore()
  await inEach([service, worker], ({ workload }) => workload.expectRunning('m1: old'))
  await service.workload.expectStored('m1: old', 'm1: new')
  await inEach([service, worker], expectNoProblem)
})

test('restored server: a workload continues on the target of a move that the backup lacks', async () => {
  const cells = await table.startRow('server')
  const backupFile = join(tempDir(), 'server.backup')
  await run(table.admin, `backup ${backupFile}`)
  await inEach(cells, moveAndWrite)
  await table.restoreServer(backupFile)
  await inEach(cells, async (cell) => {
    const isRecorded = async (): Promise<boolean> =>
      findCurrent(await listCopies(cell.user, cell.workload))?.spec.machineName === 'm2'
    await eventually('the current copy is on m2', isRecorded)
    await expectNoProblem(cell)
    await cell.workload.expectRunning('m2: new')
    await cell.workload.expectStored('m1: old', 'm2: new')
  })
})

test.run()
