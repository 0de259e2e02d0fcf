/**
 * A naive reference implementation of the placement rules, without indexes or precomputation. It reads the problem, not
 * the API objects derived from it.
 */
import { machineIdOf, type Problem, type ProblemMachine, type ProblemUnit } from './problem.ts'

/** Maps unit names to machine names. Unbound units are absent. */
export type Placement = ReadonlyMap<string, string>

type Verdict = string | undefined
interface Sight extends Problem {
  readonly unit: ProblemUnit
  readonly machine: ProblemMachine
  readonly placement: Placement
}
interface OracleRule {
  readonly isMachineOnly: boolean
  readonly requiredDuringExecution: boolean
  readonly judge: (view: Sight) => Verdict
}

/** Only the forms that problems use. */
export function matches(pattern: string, name: string): boolean {
  if (pattern === 'a*') return name.startsWith('a')
  if (pattern === 'w@*.service') return name.startsWith('w@')
  if (pattern === '*b.service') return name.endsWith('b.service')
  if (pattern === 'w@[12].service') return name === 'w@1.service' || name === 'w@2.service'
  return pattern === name
}

const RULES: readonly OracleRule[] = [
  {
    isMachineOnly: true,
    requiredDuringExecution: false,
    judge: ({ machine }) => (machine.ready ? undefined : 'not ready (AgentReady)'),
  },
  {
    isMachineOnly: true,
    requiredDuringExecution: false,
    judge: ({ machine }) => (machine.cordoned ? 'cordoned' : undefined),
  },
  { isMachineOnly: true, requiredDuringExecution: true, judge: machineId },
  { isMachineOnly: true, requiredDuringExecution: true, judge: metadata },
  {
    isMachineOnly: true,
    requiredDuringExecution: true,
    judge: ({ unit: { zones }, machine: { zone } }) =>
      zones === undefined || (zone !== undefined && zones.includes(zone))
        ? undefined
        : `lacks label ${zones.length === 1 ? `zone=${zones[0]}` : `zone in (${zones.join(', ')})`}`,
  },
  { isMachineOnly: true, requiredDuringExecution: false, judge: (view) => taint(view, 'NoSchedule') },
  { isMachineOnly: true, requiredDuringExecution: true, judge: (view) => taint(view, 'NoExecute') },
  { isMachineOnly: false, requiredDuringExecution: true, judge: peers },
  { isMachineOnly: false, requiredDuringExecution: true, judge: conflicts },
  { isMachineOnly: false, requiredDuringExecution: true, judge: replaced },
  { isMachineOnly: false, requiredDuringExecution: false, judge: resources },
  { isMachineOnly: false, requiredDuringExecution: false, judge: spread },
  { isMachineOnly: false, requiredDuringExecution: false, judge: most },
]

/** The unit is evaluated as if it were unbound. */
export function refuses(view: Sight, which: (rule: OracleRule) => boolean = () => true): Verdict {
  const placement = new Map(view.placement)
  placement.delete(view.unit.name)
  for (const rule of RULES.filter(which)) {
    const verdict = rule.judge({ ...view, placement })
    if (verdict !== undefined) return verdict
  }
  return undefined
}

export const keeping = ({ requiredDuringExecution }: OracleRule): boolean => requiredDuringExecution

function machineId({ unit, machine }: Sight): Verdict {
  const own = machineIdOf(machine.name)
  const { machineId: wanted } = unit
  return wanted === undefined || wanted === own || wanted === own.slice(0, 8) ? undefined : `not machine ${wanted}`
}

function metadata({ unit, machine }: Sight): Verdict {
  for (const key of new Set(unit.metadata.map((pair) => pair.slice(0, 4)))) {
    const wanted = unit.metadata.filter((pair) => pair.startsWith(key))
    const own = `${key}=${key === 'disk' ? machine.disk : machine.zone}`
    if (!wanted.includes(own)) return `has no metadata ${wanted.join(' or ')}`
  }
  return undefined
}

function taint({ unit, machine }: Sight, effect: string): Verdict {
  const { taint: found } = machine
  return found?.effect === effect && !unit.tolerates ? `tainted gpu:${effect}` : undefined
}

function peers({ unit, machine, placement, machines }: Sight): Verdict {
  for (const peer of unit.peers.filter((each) => each !== unit.name)) {
    const at = placement.get(peer)
    const known = machines.some(({ name }) => name === at)
    if (!known) return `${peer} is not placed`
    if (at !== machine.name) return `${peer} is on ${at}`
  }
  return undefined
}

function othersOn({ machine, placement, units, unit }: Sight): ProblemUnit[] {
  return units
    .filter(({ name }) => name !== unit.name && placement.get(name) === machine.name)
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
}

function conflicts(view: Sight): Verdict {
  const { unit } = view
  const others = othersOn(view)
  const found =
    others.find(({ name }) => unit.conflicts.some((pattern) => matches(pattern, name))) ??
    others.find((other) => other.conflicts.some((pattern) => matches(pattern, unit.name)))
  return found && `conflicts with ${found.name}`
}

function replaced(view: Sight): Verdict {
  const { unit } = view
  const over = (a: ProblemUnit, b: ProblemUnit) => a.replaces.some((pattern) => matches(pattern, b.name))
  const found = othersOn(view).find(
    (other) => over(other, unit) && !over(unit, other) && !reached(view, other).has(unit.name),
  )
  return found && `replaced by ${found.name}`
}

function resources(view: Sight): Verdict {
  const { unit, machine } = view
  const others = othersOn(view)
  if (others.length + 1 > machine.units) return 'has reached its unit limit'
  if (unit.cpu === undefined) return undefined
  const used = others.reduce((sum, { cpu = 0 }) => sum + cpu, 0)
  const text = unit.cpu === 0.5 ? '500m' : String(unit.cpu)
  return used + unit.cpu > machine.cpu ? `has insufficient cpu for ${text}` : undefined
}

/** The units that are counted together with this one, including itself. */
function together({ unit, units }: Sight): ProblemUnit[] {
  const isInstance = ({ name, app, countByApp }: ProblemUnit) => name.startsWith('w@') && !countByApp && app !== null
  if (unit.countByApp) return units.filter((each) => each === unit || (unit.app !== undefined && each.app === unit.app))
  return units.filter((each) => each === unit || (isInstance(unit) && isInstance(each)))
}

function spread(view: Sight): Verdict {
  const { unit, machine, machines, placement } = view
  if (unit.maxSkew === undefined) return undefined
  if (machine.zone === undefined) return 'has no label zone to spread over'
  const group = together(view).filter((each) => each !== unit)
  const zoneOf = (name: string | undefined) => machines.find((each) => each.name === name)?.zone
  const count = (zone: string) => group.filter(({ name }) => zoneOf(placement.get(name)) === zone).length
  const eligible = machines.filter(
    (each) => refuses({ ...view, machine: each }, ({ isMachineOnly }) => isMachineOnly) === undefined,
  )
  const fewest = Math.min(...eligible.flatMap(({ zone }) => (zone === undefined ? [] : [count(zone)])))
  return count(machine.zone) + 1 > fewest + unit.maxSkew
    ? `zone=${machine.zone} would have more than ${unit.maxSkew} above the smallest domain`
    : undefined
}

function most(view: Sight): Verdict {
  const { unit, machine, placement } = view
  const here = together(view).filter((each) => each !== unit && placement.get(each.name) === machine.name).length
  const { maxPerMachine } = unit
  return maxPerMachine !== undefined && here >= maxPerMachine ? `has ${maxPerMachine} of these already` : undefined
}

/** The sorted units that reference each other directly or transitively, including this one. */
export function bound(problem: Problem, unit: ProblemUnit): ProblemUnit[] {
  const own = reached(problem, unit)
  const mates = problem.units.filter(
    (each) => each !== unit && own.has(each.name) && reached(problem, each).has(unit.name),
  )
  return [unit, ...mates].toSorted((a, b) => (a.name < b.name ? -1 : 1))
}

/** Returns why the unit and its peers cannot run on the machine. */
export function refusesAll(problem: Problem, unit: ProblemUnit, machine: ProblemMachine, before: Placement): Verdict {
  const group = bound(problem, unit)
  if (group.length === 1) return refuses({ ...problem, unit, machine, placement: before })
  const placement = new Map(before)
  for (const { name } of group) placement.set(name, machine.name)
  for (const each of [unit, ...group.filter((mate) => mate !== unit)]) {
    const verdict = refuses({ ...problem, unit: each, machine, placement })
    if (verdict !== undefined)
      return each === unit ? verdict : `${each.name}, which must run on the same machine: ${verdict}`
  }
  return undefined
}

/** The names of the units that it follows, transitively. */
function reached({ units }: Problem, from: ProblemUnit): Set<string> {
  const found = new Set<string>()
  const open = [from]
  for (let each = open.pop(); each; each = open.pop())
    for (const peer of units.filter(({ name }) => each?.peers.includes(name) && !found.has(name))) {
      found.add(peer.name)
      open.push(peer)
    }
  return found
}
