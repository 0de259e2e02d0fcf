/**
 * Any sequence of changes converges on the same instances, despite controller crashes between writes and delayed agent
 * reports. No rollout exceeds maxUnavailable, and unrelated objects are not modified.
 */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { machinesForGlobal } from '../../../../controllers/scheduler/simulate.ts'
import { type Action, plan } from '../../../../controllers/unit-set/plan.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import type { Unit } from '../../../../crds/unit/unit.ts'
import { isGlobal, isParent, parentUid } from '../../../../crds/unit/unit-set.ts'
import { isInDesiredState } from '../../../../lib/domain/workloads/unit-state.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'
import { type Random, seeded } from '../../../support/inputs/random.ts'
import { machine, unit } from '../../../support/objects/objects.ts'

const test = suite('random changes of a set')
const HISTORIES = inputCount(150)
const CHANGES = 25
const ROUNDS_TO_SETTLE = 200
const NAME = 'web.service'
const FOREIGN = 'web.2.service'
const MACHINES = ['m1', 'm2', 'm3', '1']
type Spec = Partial<Unit['spec']>

interface World {
  parent: Unit
  readonly units: Map<string, Unit>
  readonly machines: Map<string, Machine>
}

function begin(): World {
  const parent = unit(NAME, { spec: { replicas: 2 }, metadata: { uid: 'p', generation: 1 } })
  return { parent, units: new Map(), machines: new Map(MACHINES.map((name) => [name, machine(name)])) }
}

function planned({ parent, units, machines }: World): Action[] {
  const all = [...units.values()]
  const children = all.filter((each) => parentUid(each) === 'p')
  const present = new Set(children.flatMap(({ spec }) => spec.machineName || []))
  const view = { parent, machines: [...machines.values()], units: all, present, now: new Date() }
  const isEverywhere = isParent(parent) && isGlobal(parent.spec)
  return plan({
    parent,
    children,
    machines: isEverywhere ? machinesForGlobal(view).machines : [],
    now: new Date(0),
    healthyForMs: () => 60_000,
    isReachable: (name) => machines.get(name)?.status?.conditions?.[0]?.status === 'True',
    isNameTaken: (name) => units.has(name) && parentUid(units.get(name) as Unit) !== 'p',
  })
}

/** Applies an action as the API server would. */
function perform(world: World, action: Action): void {
  const { parent, units } = world
  if (action.do === 'delete') units.delete(action.child.metadata.name)
  else if (action.do === 'create') {
    if (units.has(action.name)) throw new Error(`${action.name} exists`)
    const owner = { apiVersion: 'flotilla.dev/v1', kind: 'Unit', name: NAME, uid: 'p', controller: true }
    const metadata = {
      generation: 1,
      ownerReferences: [owner],
      labels: { ...action.labels },
      annotations: { ...action.annotations },
    }
    units.set(action.name, unit(action.name, { spec: action.spec, metadata }))
  } else if (action.do === 'update') {
    const { name, generation = 0 } = action.child.metadata
    const metadata = { ...action.child.metadata, labels: { ...action.labels }, generation: generation + 1 }
    units.set(name, { ...action.child, metadata, spec: action.spec })
  } else {
    const { counts, condition, rollout } = action.report
    const conditions = condition ? [{ ...condition, lastTransitionTime: '' }] : []
    const { generation } = parent.metadata
    world.parent = { ...parent, status: { ...counts, rollout, conditions, observedGeneration: generation } }
  }
}

/** Simulates the scheduler and agents: a bound, reachable instance runs unless its content makes it fail. */
function report({ units, machines }: World, name: string): void {
  const seen = units.get(name)
  if (!seen || parentUid(seen) !== 'p') return
  const machineName = seen.spec.machineName || [...machines.keys()].sort()[0]
  if (machineName === undefined || machines.get(machineName)?.status?.conditions?.[0]?.status !== 'True') return
  const metadata = { ...seen.metadata, generation: (seen.metadata.generation ?? 0) + (seen.spec.machineName ? 0 : 1) }
  const isHealthy = !seen.spec.content.includes('fail') && seen.spec.desiredState === 'launched'
  const active = {
    type: 'Active',
    status: isHealthy ? 'True' : 'False',
    reason: isHealthy ? 'Running' : 'Failed',
  } as const
  const condition = { ...active, message: '', lastTransitionTime: '', observedGeneration: metadata.generation }
  const currentState = seen.spec.desiredState
  const spec = { ...seen.spec, machineName }
  units.set(name, { ...seen, metadata, spec, status: { currentState, machineName, conditions: [condition] } })
}

const content = (what: string) => `[Service]\nExecStart=/bin/${what}\n`
const SPECS: readonly Spec[] = [
  { content: content('a') },
  { content: content('b') },
  { content: content('fail') },
  { replicas: 0 },
  { replicas: 3 },
  { replicas: 5 },
  { maxUnavailable: 2 },
  { maxUnavailable: '50%' },
  { desiredState: 'inactive' },
  { desiredState: 'launched' },
  { failover: 'exclusive' },
  { template: { labels: { app: 'web' } } },
]

function change(world: World, random: Random): void {
  const { parent, units, machines } = world
  const edit = (spec: Spec) => {
    const metadata = { ...parent.metadata, generation: (parent.metadata.generation ?? 0) + 1 }
    const next: Unit['spec'] = { ...parent.spec, ...spec }
    if (spec.replicas !== undefined) delete next.placement
    if (spec.placement?.global) delete next.replicas
    world.parent = { ...parent, metadata, spec: next }
  }
  const [name, machineName] = [random.pick([...units.keys(), NAME]), random.pick(MACHINES)]
  const chosen = units.get(name)
  const changes: (() => unknown)[] = [
    () => edit(random.pick(SPECS)),
    () => edit(random.pick(SPECS)),
    () => edit({ placement: { global: true } }),
    () => machines.delete(machineName),
    () => machines.set(machineName, machine(machineName, { ready: random.pick(['True', 'Unknown']) })),
    () => chosen && parentUid(chosen) && units.delete(name),
    () =>
      chosen &&
      parentUid(chosen) &&
      units.set(name, { ...chosen, spec: { ...chosen.spec, content: content('edited') } }),
    () => units.has(FOREIGN) || units.set(FOREIGN, unit(FOREIGN, { spec: { content: content('mine') } })),
  ]
  random.pick(changes)()
}

/** A reconcile that may crash, and reports from some agents. */
function work(world: World, random: Random): void {
  const foreign = world.units.get(FOREIGN)
  const isForeign = foreign !== undefined && parentUid(foreign) === undefined
  const actions = planned(world)
  checkRoll(world, actions)
  for (const action of actions.slice(0, random.chance(0.3) ? random.below(actions.length + 1) : actions.length))
    perform(world, action)
  if (isForeign) assert.is(world.units.get(FOREIGN), foreign, 'a unit of somebody else was touched')
  for (const name of [...world.units.keys()]) if (random.chance(0.5)) report(world, name)
}

/** A rollout takes down at most maxUnavailable of the running instances that remain. */
function checkRoll({ parent }: World, actions: readonly Action[]): void {
  const taken = actions.filter(
    (action) => action.do === 'update' && runs(action.child) && action.spec.content !== action.child.spec.content,
  )
  const { maxUnavailable } = parent.spec
  const most = typeof maxUnavailable === 'number' ? maxUnavailable : maxUnavailable === '50%' ? 2 : 1
  if (parent.spec.desiredState === 'launched') assert.ok(taken.length <= Math.max(1, most), `${taken.length} at once`)
}

function runs(child: Readonly<Unit>): boolean {
  return child.spec.desiredState === 'launched' && isInDesiredState(child)
}

function settle(world: World): void {
  for (let round = 0; round < ROUNDS_TO_SETTLE; round++) {
    const actions = planned(world)
    for (const action of actions) perform(world, action)
    const before = [...world.units.values()]
    for (const name of [...world.units.keys()]) report(world, name)
    const isQuiet = before.every((each) => {
      const after = world.units.get(each.metadata.name)
      return after?.metadata.generation === each.metadata.generation
    })
    if (actions.length === 0 && isQuiet && planned(world).length === 0) return
  }
  throw new Error(`does not settle: ${JSON.stringify(planned(world)).slice(0, 500)}`)
}

/** Instance names and their content, ignoring the placement of replicas. */
function picture({ units }: World): string[] {
  const own = [...units.values()].filter((each) => parentUid(each) === 'p')
  const lines = own.map(({ metadata, spec }) =>
    JSON.stringify([
      metadata.name,
      metadata.labels,
      Object.entries({ ...spec, ...(isGlobal(spec) ? {} : { machineName: '' }) }).toSorted(),
    ]),
  )
  return lines.toSorted()
}

test(`${HISTORIES} random change sequences converge on the same state as a newly created unit`, () => {
  for (let seed = 0; seed < HISTORIES; seed++) {
    const random = seeded(seed)
    const world = begin()
    for (let n = 0; n < CHANGES; n++) {
      change(world, random)
      for (let runs = random.below(4); runs > 0; runs--) work(world, random)
    }
    // With healthy machines and no failures, the result depends only on the spec.
    for (const name of MACHINES) world.machines.set(name, machine(name))
    const { metadata, spec } = world.parent
    const generation = (metadata.generation ?? 0) + 1
    world.parent = {
      ...world.parent,
      metadata: { ...metadata, generation },
      spec: { ...spec, content: content('last') },
    }
    settle(world)
    const fresh: World = { ...begin(), parent: { ...world.parent, status: {} } }
    const foreign = world.units.get(FOREIGN)
    if (foreign && !parentUid(foreign)) fresh.units.set(FOREIGN, foreign)
    settle(fresh)
    assert.equal(picture(world), picture(fresh), `seed ${seed}`)
  }
})

test.run()
