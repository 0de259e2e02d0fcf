import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { DataCopy, Machine, Unit, VolumeBackup, VolumeTransfer } from '../../../../crds/index.ts'
import { findCopyProblems, findCurrent, isKept } from '../../../../lib/domain/data-copies/copies.ts'
import { propertyRuns } from '../../../support/inputs/input-counts.ts'
import { DAY_MS } from '../volume-transfer/simulation.ts'
import { type Directory, MACHINES, Model, type Subject, UNIT } from './model.ts'

const test = suite('random operations on copies of data')

/** Plays a user and the faults, and judges by the writes on the disks. */
class Scenario {
  readonly fleet: Model
  /** Writes that the user has not given up. */
  readonly valued = new Set<number>()
  /** Writes that the application must have, unless a problem is reported. */
  readonly expected = new Set<number>()
  readonly named = new Set<string>()
  readonly outcomes: string[] = []
  restoreServer = () => {}
  #counter = 0

  constructor(subject: Subject) {
    this.fleet = new Model(subject)
    this.fleet.onDelete = (directory) => this.#checkDeletion(directory)
  }

  nextName() {
    return `t${this.#counter++}`
  }

  listKept() {
    return this.fleet.list(DataCopy).filter(isKept)
  }

  findCurrentDirectory() {
    return this.fleet.directories.get(findCurrent(this.fleet.list(DataCopy))?.metadata.name ?? '')
  }

  /** The user has lost or given up these writes. */
  stopExpecting(writes: readonly number[] = []) {
    for (const write of writes) this.expected.delete(write)
  }

  async transfer(spec: object, seed: number) {
    const name = this.nextName()
    const target = this.fleet.subject === 'claim' ? { claimName: 'data' } : { unitName: UNIT }
    this.fleet.put(VolumeTransfer, name, { spec: { ...target, ...spec } })
    await this.fleet.run(undefined, seed)
    const { phase } = this.fleet.status(name)
    assert.ok(phase === 'Succeeded' || phase === 'Failed', `the transfer stays in ${phase}`)
    this.outcomes.push(`${Object.keys(spec)} ${phase}`)
    return phase === 'Succeeded'
  }

  /** Only a revert gives up the replaced writes. After a restore or reset, a deletion must name their copy. */
  async replace(spec: object, seed: number) {
    const replaced = this.findCurrentDirectory()
    const lost = [...this.fleet.directories.values()].filter(({ isErased }) => isErased)
    if (!(await this.transfer(spec, seed))) return
    for (const directory of [replaced, ...lost]) this.stopExpecting(directory?.writes)
    if ('copyName' in spec && !replaced?.isErased) for (const write of replaced?.writes ?? []) this.valued.delete(write)
  }

  write() {
    const used = this.fleet.findUsed()
    if (used === undefined) return
    used.writes.push(this.#counter++)
    for (const write of used.writes) {
      this.valued.add(write)
      this.expected.add(write)
    }
  }

  checkUse() {
    const copies = this.fleet.list(DataCopy)
    const used = this.fleet.findUsed()
    const current = this.findCurrentDirectory()
    if (used) assert.is(used.entry.name, current?.entry.name, 'it runs on a copy that is not current')
    if (findCopyProblems(copies).length > 0) return void this.outcomes.push('problem')
    const unused = [...this.expected].filter((write) => this.#isStored(write) && !current?.writes.includes(write))
    assert.equal(unused, [], 'data is left unused without a problem')
  }

  #isStored(write: number) {
    return [...this.fleet.directories.values()].some(({ writes, isErased }) => !isErased && writes.includes(write))
  }

  #checkDeletion({ entry, writes }: Directory) {
    if (this.named.has(entry.name)) return
    this.outcomes.push('unnamed deletion')
    const isBackedUp = (write: number) => [...this.fleet.backups.values()].some((saved) => saved.includes(write))
    const destroyed = writes.filter((write) => this.valued.has(write) && !this.#isStored(write) && !isBackedUp(write))
    assert.equal(destroyed, [], `${entry.name} had the last copy of these writes`)
  }
}

const pick = <T>(items: readonly T[], choice: number) => items[choice % items.length]

const OPERATIONS: Record<string, (scenario: Scenario, choice: number) => unknown> = {
  move: (scenario, choice) => scenario.transfer({ machineName: pick(MACHINES, choice) }, choice),
  'move anywhere': (scenario, choice) => scenario.transfer({}, choice),
  reset: (scenario, choice) => scenario.replace({ empty: true }, choice),
  revert: (scenario, choice) => {
    const copyName = pick(scenario.listKept(), choice)?.metadata.name
    return copyName && scenario.replace({ copyName }, choice)
  },
  restore: (scenario, choice) => {
    const backupName = pick([...scenario.fleet.backups.keys()], choice)
    return backupName && scenario.replace({ backupName }, choice)
  },
  'back up': (scenario) => {
    const { fleet } = scenario
    const used = fleet.findUsed()
    if (used === undefined) return
    const name = scenario.nextName()
    const source =
      fleet.subject === 'claim' ? { kind: 'PersistentVolumeClaim', name: 'data' } : { kind: 'Unit', name: UNIT }
    const status = { phase: 'Completed', snapshotTime: new Date(fleet.nowMs).toISOString() }
    fleet.put(VolumeBackup, name, { spec: { source }, status })
    fleet.backups.set(name, [...used.writes])
  },
  discard: (scenario) => {
    for (const { metadata } of scenario.listKept())
      scenario.fleet.put(DataCopy, metadata.name, { spec: { discard: 'IfSafe' } })
  },
  'discard by name': (scenario, choice) => {
    const name = pick(scenario.listKept(), choice)?.metadata.name
    if (name === undefined) return
    scenario.named.add(name)
    scenario.stopExpecting(scenario.fleet.directories.get(name)?.writes)
    scenario.fleet.put(DataCopy, name, { spec: { discard: 'Force' } })
  },
  'wait a week': ({ fleet }) => {
    fleet.nowMs += 7 * DAY_MS
  },
  'lose the directory': (scenario, choice) =>
    Object.assign(scenario.findCurrentDirectory() ?? {}, { isErased: true, isUnnoticed: choice % 2 === 0 }),
  'power off': (scenario) => scenario.fleet.powerOff(scenario.findCurrentDirectory()?.machine ?? 'm1'),
  repair: ({ fleet }) => {
    for (const name of MACHINES) {
      fleet.setReady(name, true)
      fleet.put(Machine, name, { spec: { unschedulable: false } })
    }
  },
}

const UNIT_OPERATIONS: typeof OPERATIONS = {
  ...OPERATIONS,
  drain: ({ fleet }) => {
    fleet.put(Machine, fleet.get(Unit, UNIT)?.spec.machineName || 'm1', { spec: { unschedulable: true } })
    fleet.put(Unit, UNIT, { spec: { machineName: '' } })
  },
  unload: ({ fleet }) => fleet.put(Unit, UNIT, { spec: { desiredState: 'inactive' } }),
  start: ({ fleet }) => fleet.put(Unit, UNIT, { spec: { desiredState: 'launched' } }),
  'back up the server': (scenario) => {
    scenario.restoreServer = scenario.fleet.snapshot()
  },
  'restore the server': (scenario) => {
    scenario.restoreServer()
    OPERATIONS.repair?.(scenario, 0)
  },
}

for (const subject of ['claim', 'none', 'reschedule'] as const) {
  const title = subject === 'claim' ? 'a claim' : `a Unit with failover: ${subject}`
  const operations = subject === 'claim' ? OPERATIONS : UNIT_OPERATIONS
  test(`the data of ${title} is neither deleted unnamed nor left unused without a problem`, async () => {
    const outcomes = new Set<string>()
    const step = fc.tuple(fc.constantFrom(...Object.keys(operations)), fc.nat(100))
    const property = fc.asyncProperty(fc.array(step, { maxLength: 30, size: 'max' }), async (steps) => {
      const scenario = new Scenario(subject)
      await scenario.fleet.run()
      scenario.restoreServer = scenario.fleet.snapshot()
      for (const [name, choice] of steps) {
        scenario.write()
        scenario.fleet.nowMs += 1_000
        await operations[name]?.(scenario, choice)
        await scenario.fleet.run(undefined, choice)
        scenario.checkUse()
      }
      for (const outcome of scenario.outcomes) outcomes.add(outcome)
    })
    await fc.assert(property, propertyRuns(150))
    const transfers = ['machineName', 'empty', 'copyName', 'backupName'].map((field) => `${field} Succeeded`)
    for (const outcome of [...transfers, 'problem', 'unnamed deletion']) assert.ok(outcomes.has(outcome), outcome)
  })
}

test.run()
