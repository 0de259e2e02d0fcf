/** Plans one policy: which machines keep, lose or get a reboot slot, and the writes to each. Pure. */
import type { Machine } from '../../crds/machine.ts'
import type { Opening } from '../../crds/reboot-windows.ts'
import type { UpdatePolicy } from '../../crds/update-policy.ts'
import { type Grant, holderOf, strategyOf, type Turns, turnsOf } from '../../crds/update-turns.ts'
import { type Aim, aimInTurn, aimOf, type Candidate } from './aim.ts'
import { changesAtRest, changesInTurn } from './changes.ts'
import { type Course, courseOf, type Failure } from './course.ts'
import type { Change } from './machine-change.ts'
import { isReady, isSame, type Membership, type Release, releaseName } from './members.ts'
import { inOrder } from './order.ts'
import { type Away, createRoom, type Servers } from './room.ts'
import { type Member, type Progress, progressOf } from './stages.ts'
import { type Terms, termsOf } from './terms.ts'
import { type Desired, isEnded, isPostponed, judgeTurn, TURN, type Turn } from './turn.ts'

export interface Rollout {
  readonly policy: Readonly<UpdatePolicy>
  readonly membership: Membership
  readonly terms: Terms
  readonly course: Course
  /** Undefined unless a staged rollout is in progress. */
  readonly progress: Progress | undefined
  readonly members: readonly Member[]
  readonly failures: readonly Failure[]
  readonly turns: Turns
  readonly given: readonly Grant[]
  readonly ended: readonly Turn[]
  /** Why the next machine has to wait. */
  readonly inTheWay: string | undefined
  readonly changes: readonly Change[]
}

export function planRollout(
  policy: Readonly<UpdatePolicy>,
  membership: Membership,
  servers: Servers,
  now: Date,
): Rollout {
  const { machines } = membership
  const terms = termsOf(policy, now)
  const failures = failuresOf(policy, machines, terms)
  const course = courseOf(policy, machines.length, failures)
  const turns = judgeTurns(policy, machines, course, terms, servers)
  const byMachine = new Map(turns.map((turn) => [turn.machine, turn]))
  const members = machines.map((machine): Candidate => {
    return { machine, hasTurn: byMachine.has(machine), ...aimOf(machine, policy, course, terms) }
  })
  const { release } = policy.spec
  const isNew = policy.status?.release !== releaseName(release)
  const isStaged = release !== undefined && course.goes === 'on' && strategyOf(policy) !== 'immediate'
  const progress = isStaged ? progressOf(policy, release, members, isNew, now) : undefined
  const ended = turns.filter((turn) => isEnded(turn, now))
  const left = endTurns(turnsOf(policy), ended)
  const { given, inTheWay } = giveTurns({ policy, members, terms, progress, left, servers })
  return {
    ...{ policy, membership, terms, course, progress, members, failures, given, ended, inTheWay },
    turns: {
      holders: [...left.holders, ...given.map(({ holder }) => holder)].toSorted(),
      grants: [...left.grants, ...given],
    },
    changes: [
      ...changesInTurn(policy, turns, members, terms),
      ...changesAtRest(policy, fetchingInOrder(members, release, servers), terms),
    ],
  }
}

function fetchingInOrder(members: readonly Candidate[], release: Release | undefined, servers: Servers): Candidate[] {
  const isBehind = ({ standing }: Candidate) => standing === 'behind'
  return [...members.filter((member) => !isBehind(member)), ...inOrder(members.filter(isBehind), release, servers)]
}

function failuresOf(policy: Readonly<UpdatePolicy>, machines: readonly Readonly<Machine>[], terms: Terms): Failure[] {
  const { release } = policy.spec
  const grants = new Map(turnsOf(policy).grants.map((grant) => [grant.machine, grant]))
  return machines.flatMap((machine): Failure[] => {
    const refusal = release && machine.status?.update?.rejected?.find((each) => isSame(each, release))
    if (refusal) return [{ machine, why: refusal.reason }]
    const grant = grants.get(machine.metadata.name)
    const verdict = grant && judgeTurn(grant, machine, undefined, terms)
    return verdict?.is === 'failed' ? [{ machine, why: verdict.why }] : []
  })
}

/**
 * Slots whose reboot has not begun are rechecked, because other machines may have failed or the limits may have
 * changed.
 */
function judgeTurns(
  policy: Readonly<UpdatePolicy>,
  machines: readonly Readonly<Machine>[],
  course: Course,
  terms: Terms,
  servers: Servers,
): Turn[] {
  const byName = new Map(machines.map((machine) => [machine.metadata.name, machine]))
  const turns = turnsOf(policy).grants.flatMap((grant): Turn[] => {
    if (grant.machine === undefined) return []
    const machine = byName.get(grant.machine)
    const aim = machine && aimOf(machine, policy, course, terms)
    const objection = terms.holdsAll?.message ?? (aim && objectionTo(grant, aim, course))
    return [{ grant, machine, verdict: judgeTurn(grant, machine, objection, terms) }]
  })
  const places = createPlaces(policy, machines, turns, servers)
  return turns.map((turn) => (hasBegun(turn) || turn.machine === undefined ? turn : places(turn, turn.machine)))
}

function hasBegun({ verdict }: Turn): boolean {
  return verdict.is !== 'leaving' && verdict.is !== 'allowed'
}

/** A revoked slot frees its capacity only after the revocation completes. */
function createPlaces(
  policy: Readonly<UpdatePolicy>,
  machines: readonly Readonly<Machine>[],
  turns: readonly Turn[],
  servers: Servers,
): (turn: Turn, machine: Readonly<Machine>) => Turn {
  const { holders } = turnsOf(policy)
  const without = (gone: readonly Turn[]) => {
    const names = new Set(gone.map(({ grant }) => grant.holder))
    const staying = holders.filter((holder) => !names.has(holder))
    return createRoom(policy, machines, awayOf(machines, staying, holders), servers)
  }
  const waiting = turns.filter((turn) => !hasBegun(turn))
  const now = without(waiting)
  const soon = without([...waiting, ...turns.filter(({ verdict }) => verdict.is === 'withdrawn')])
  return (turn, machine) => {
    const why = soon.claim(machine)
    if (why !== undefined) return { ...turn, verdict: { is: 'withdrawn', why, isInVain: false } }
    const isHeldUp = now.claim(machine) !== undefined && !machine.spec?.desiredUpdate?.allowReboot
    return isHeldUp ? { ...turn, verdict: { is: 'held up' } } : turn
  }
}

/** Returns the slot holders and the machines that are down without a slot. */
function awayOf(
  machines: readonly Readonly<Machine>[],
  counted: readonly string[],
  holders: readonly string[] = counted,
): Away[] {
  const byHolder = new Map(machines.map((machine) => [holderOf(machine), machine]))
  const unplanned = machines.filter((machine) => !isReady(machine) && !holders.includes(holderOf(machine)))
  return [...counted.map((holder) => ({ machine: byHolder.get(holder) })), ...unplanned.map((machine) => ({ machine }))]
}

function objectionTo(grant: Grant, aim: Aim, { halted }: Course): string | undefined {
  if (aimInTurn(grant, aim) !== undefined) return undefined
  return halted ?? (aim.desired ? `it should run ${aim.desired.version} now` : 'a reboot is no longer needed')
}

function endTurns({ holders, grants }: Turns, ended: readonly Turn[]): Turns {
  const gone = new Set(ended.map(({ grant }) => grant.holder))
  return {
    holders: holders.filter((holder) => !gone.has(holder)),
    grants: grants.filter(({ holder }) => !gone.has(holder)),
  }
}

interface Giving extends Pick<Rollout, 'policy' | 'terms' | 'progress'> {
  readonly members: readonly Candidate[]
  readonly left: Turns
  readonly servers: Servers
}

function giveTurns({ policy, members, terms, progress, left, servers }: Giving): Pick<Rollout, 'given' | 'inTheWay'> {
  const { now, opening, holdsAll } = terms
  if (holdsAll || !opening.isOpen) return { given: [], inTheWay: undefined }
  if (isTooLate(opening, policy.status?.turnSeconds, now))
    return { given: [], inTheWay: 'the window closes before another machine would be back' }
  const machines = members.map(({ machine }) => machine)
  const room = createRoom(policy, machines, awayOf(machines, left.holders), servers)
  const taken: Member[] = members.filter(({ machine }) => left.holders.includes(holderOf(machine)))
  const given: Grant[] = []
  let inTheWay: string | undefined
  for (const candidate of inOrder(members.filter(isCandidate(left, now)), policy.spec.release, servers)) {
    const isItsStage = candidate.standing === 'staged' && (progress?.admits(candidate, taken) ?? true)
    const desired = (isItsStage ? candidate.desired : undefined) ?? candidate.reboot
    if (desired === undefined) continue
    const why = room.claim(candidate.machine)
    inTheWay ??= why && `${candidate.machine.metadata.name} waits: ${why}`
    if (why !== undefined) continue
    taken.push(candidate)
    given.push(grantFor(candidate.machine, desired, terms, servers))
  }
  return { given, inTheWay }
}

/** Estimates by the slowest recent reboot. An update that fits in no window may start in any. */
function isTooLate(
  opening: Extract<Opening, { isOpen: true }>,
  turnSeconds: readonly number[] = [],
  now: Date,
): boolean {
  const { openedAt, closesAt } = opening
  if (openedAt === undefined || closesAt === undefined) return false
  const neededMs = Math.max(0, ...turnSeconds) * 1_000
  return closesAt.getTime() - now.getTime() < neededMs && closesAt.getTime() - openedAt.getTime() >= neededMs
}

function isCandidate({ holders }: Turns, now: Date) {
  return ({ machine, standing, reboot }: Candidate): boolean =>
    (standing === 'staged' || reboot !== undefined) &&
    isReady(machine) &&
    machine.status?.bootID !== undefined &&
    machine.metadata.annotations?.[TURN] === undefined &&
    !isPostponed(machine, now) &&
    !holders.includes(holderOf(machine))
}

function grantFor(
  machine: Readonly<Machine>,
  { version, sha256 }: Desired,
  { now, mostMs }: Terms,
  servers: Servers,
): Grant {
  const { name } = machine.metadata
  return {
    holder: holderOf(machine),
    machine: name,
    ...(machine.status?.bootID !== undefined && { bootID: machine.status.bootID }),
    version,
    ...(sha256 !== undefined && { sha256 }),
    grantedAt: now.toISOString(),
    deadline: new Date(now.getTime() + mostMs).toISOString(),
    ...(servers.machines.has(name) && { server: true }),
  }
}
