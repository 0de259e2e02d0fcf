/** Derives the steps from a seed. The same seed gives the same operations, but the fleet's state decides their hosts. */
import { type Random, seeded } from '../../support/inputs/random.ts'
import { shuffled } from '../schedule.ts'
import { DEPLOYED, STORES, type SubjectName } from './applications.ts'

/** `rollout` is for an operation that must tell its Rollout from the others in the namespace `default`. */
type Change = 'subject' | 'web' | 'notes' | 'rows' | 'volumes' | 'machines' | 'members' | 'policy' | 'key' | 'rollout'

interface Kind {
  /** An operation on a machine acts on one that runs its subject. */
  readonly subjects?: readonly SubjectName[]
  /** Two operations that change the same thing do not run at once, because one would undo the other's effect. */
  readonly changes: readonly Change[]
  readonly runsAlone?: true
  /** Its effect includes that the workloads keep running, so no crash and no other operation may take a host away. */
  readonly needsAllHosts?: true
}

const MOVABLE = [...STORES, ...DEPLOYED]
const MEMBERSHIP = ['machines', 'members', 'volumes'] as const

export const KINDS = {
  deploy: { subjects: DEPLOYED, changes: ['subject'] },
  'broken-atomic': { subjects: DEPLOYED, changes: ['subject'] },
  'broken-wait': { subjects: DEPLOYED, changes: ['subject'] },
  'killed-deploy': { subjects: DEPLOYED, changes: ['subject', 'rollout'] },
  'killed-broken': { subjects: DEPLOYED, changes: ['subject', 'rollout'] },
  undo: { subjects: DEPLOYED, changes: ['subject'] },
  restart: { subjects: DEPLOYED, changes: ['subject'] },
  compose: { changes: ['web', 'rows', 'volumes'] },
  outage: { changes: ['rows', 'volumes'] },
  'leak-pod': { subjects: STORES, changes: ['rows', 'volumes'], needsAllHosts: true },
  'leak-unit': { subjects: STORES, changes: ['rows', 'volumes'], needsAllHosts: true },
  'delete-namespace': { changes: ['web', 'notes', 'rows', 'volumes'] },
  backup: { subjects: STORES, changes: ['subject'] },
  restore: { subjects: STORES, changes: ['rows'] },
  move: { subjects: STORES, changes: ['volumes'] },
  policy: { changes: ['policy', 'rollout'] },
  drain: { subjects: MOVABLE, changes: ['machines'] },
  'drain-volumes': { subjects: STORES, changes: ['machines', 'volumes'] },
  reboot: { subjects: MOVABLE, changes: ['machines'] },
  rebalance: { changes: ['machines'] },
  'add-machine': { changes: MEMBERSHIP },
  'replace-machine': { subjects: STORES, changes: MEMBERSHIP },
  'replace-server': { subjects: STORES, changes: MEMBERSHIP },
  'lose-machine': { subjects: STORES, changes: [...MEMBERSHIP, 'rows'] },
  'lose-server': { subjects: STORES, changes: [...MEMBERSHIP, 'rows'] },
  // It takes back whatever another operation has changed since the backup.
  'restore-server': { subjects: STORES, changes: [], runsAlone: true, needsAllHosts: true },
  'rotate-secrets': { changes: ['key'] },
  'rotate-backup-key': { changes: ['key'] },
  // It revokes the credentials with which another command has started.
  'rotate-ca': { changes: [], runsAlone: true },
  upgrade: { changes: ['members'] },
} as const satisfies Record<string, Kind>

export type OperationKind = keyof typeof KINDS

const DISK_FAULTS = ['read-only-disk', 'fail-disk', 'hang-disk'] as const
export type DiskFault = (typeof DISK_FAULTS)[number]

const LINK_FAULTS = ['drop-udp', 'one-way-link', 'flapping-link'] as const
export type LinkFault = (typeof LINK_FAULTS)[number]

/** `kill-command` kills the operator's command. `power-off-primary` hits the primary of the replicated database. */
export const CRASHES = [
  'power-off',
  'power-off-primary',
  'power-off-all',
  ...DISK_FAULTS,
  ...LINK_FAULTS,
  'kill-server',
  'kill-etcd',
  'kill-controllers',
  'kill-agent',
  'kill-dockerd',
  'kill-command',
] as const

export interface Operation {
  readonly kind: OperationKind
  readonly subject: SubjectName
}

export interface Crash {
  readonly kind: (typeof CRASHES)[number]
  /** From the start of the step. */
  readonly afterS: number
}

export interface Step {
  readonly operations: readonly Operation[]
  readonly crash?: Crash
  /** For the choices that depend on the fleet's state. */
  readonly seed: number
}

const ALL_KINDS = Object.keys(KINDS) as OperationKind[]
const PAIR_CHANCE = 0.45
const CRASH_CHANCE = 0.3
const LATEST_CRASH_S = 8

const kindOf = (kind: OperationKind): Kind => KINDS[kind]

export function canRunTogether(first: Operation, second: Operation): boolean {
  const changesOf = ({ kind, subject }: Operation): string[] =>
    kindOf(kind).changes.map((change) => (change === 'subject' ? subject : change))
  if (kindOf(first.kind).runsAlone || kindOf(second.kind).runsAlone) return false
  if (kindOf(first.kind).needsAllHosts && reducesRedundancy(second)) return false
  if (kindOf(second.kind).needsAllHosts && reducesRedundancy(first)) return false
  return !changesOf(first).some((change) => changesOf(second).includes(change))
}

export function isDiskFault(kind: string): kind is DiskFault {
  return DISK_FAULTS.some((fault) => fault === kind)
}

export function isLinkFault(kind: string): kind is LinkFault {
  return LINK_FAULTS.some((fault) => fault === kind)
}

export function evictsPods({ kind }: Operation): boolean {
  return kindOf(kind).changes.includes('machines')
}

/** Such an operation may take a server or a member of the database out of service, and may last for minutes. */
function reducesRedundancy(operation: Operation): boolean {
  const { changes, runsAlone = false } = kindOf(operation.kind)
  return evictsPods(operation) || changes.includes('members') || runsAlone
}

function allowsCrash({ kind }: Operation): boolean {
  return !kindOf(kind).needsAllHosts
}

/** Some faults last until the other hosts have reacted, for which all of those must be in service. */
function canDisturb(crash: Crash['kind'], operations: readonly Operation[]): boolean {
  const needsOtherHosts = crash === 'power-off-primary' || isDiskFault(crash) || isLinkFault(crash)
  return operations.every(allowsCrash) && !(needsOtherHosts && operations.some(reducesRedundancy))
}

function chooseOperation(random: Random, kind: OperationKind): Operation {
  return { kind, subject: random.pick(kindOf(kind).subjects ?? STORES) }
}

function chooseCrash(random: Random, kind: Crash['kind']): Crash {
  return { kind, afterS: 1 + random.below(LATEST_CRASH_S) }
}

function createDeck(random: Random): Operation[] {
  return shuffled(random, ALL_KINDS).map((kind) => chooseOperation(random, kind))
}

/** The steps that no run may miss. Removes their operations from the deck, and avoids those on machines. */
function dealOpening(random: Random, deck: Operation[]): Step[] {
  const deal = (matches: (operation: Operation) => boolean): Step => ({
    operations: deck.splice(deck.findIndex(matches), 1),
    seed: random.below(2 ** 31),
  })
  const dealOneOf = (...kinds: OperationKind[]): Step => deal(({ kind }) => kinds.includes(kind))
  const calm = [dealOneOf('compose'), dealOneOf('leak-pod', 'leak-unit'), dealOneOf('restore-server')]
  const accidents = shuffled(random, [dealOneOf('killed-deploy', 'killed-broken'), dealOneOf('delete-namespace')])
  // One of the accidents shares its step with a crash, which leaves more time for the rest of the deck.
  const crashes = ['power-off-primary', 'power-off-all', random.pick(DISK_FAULTS), random.pick(LINK_FAULTS)] as const
  const disturbed = shuffled(random, crashes).map((kind, at) => {
    const step = at === 0 ? (accidents.pop() as Step) : deal((one) => allowsCrash(one) && !reducesRedundancy(one))
    return { ...step, crash: chooseCrash(random, kind) }
  })
  return shuffled(random, [...calm, ...accidents, ...disturbed])
}

/** Never ends. Deals every kind once before any repeats. */
export function* scheduleSteps(seed: number): Generator<Step> {
  const random = seeded(seed)
  const deck = createDeck(random)
  yield* dealOpening(random, deck)
  for (;;) {
    if (deck.length === 0) deck.push(...createDeck(random))
    const first = deck.shift() as Operation
    const partnerAt = random.chance(PAIR_CHANCE) ? deck.findIndex((other) => canRunTogether(first, other)) : -1
    const operations = partnerAt < 0 ? [first] : [first, ...deck.splice(partnerAt, 1)]
    const crashes = CRASHES.filter((kind) => canDisturb(kind, operations))
    const crash = crashes.length > 0 && random.chance(CRASH_CHANCE) && chooseCrash(random, random.pick(crashes))
    yield { operations, ...(crash && { crash }), seed: random.below(2 ** 31) }
  }
}

/** In the syntax of `parseSteps`. */
export function formatStep({ operations, crash }: Step): string {
  const names = operations.map(({ kind, subject }) => (kindOf(kind).subjects ? `${kind}:${subject}` : kind))
  return [...names, ...(crash ? [crash.kind] : [])].join('+')
}

function parseOperation(random: Random, word: string): Operation {
  const [name, subjectName] = word.split(':')
  const kind = ALL_KINDS.find((one) => one === name)
  if (kind === undefined) throw new Error(`"${word}" is not one of ${[...ALL_KINDS, ...CRASHES].join(', ')}.`)
  if (subjectName === undefined) return chooseOperation(random, kind)
  const { subjects = [] } = kindOf(kind)
  const subject = subjects.find((one) => one === subjectName)
  if (subject === undefined) throw new Error(`${kind} takes ${subjects.join(', ') || 'no subject'}.`)
  return { kind, subject }
}

/** Parses steps such as `backup:db,drain+deploy+kill-agent`. The seed chooses what they leave open. */
export function parseSteps(text: string, seed: number): Step[] {
  const random = seeded(seed)
  return text.split(',').map((stepText) => {
    const words = stepText.split('+')
    const crashKind = CRASHES.find((kind) => words.includes(kind))
    const operations = words.filter((word) => word !== crashKind).map((word) => parseOperation(random, word))
    if (operations.length === 0) throw new Error(`"${stepText}" needs an operation, as in deploy+${crashKind}.`)
    if (crashKind && !operations.every(allowsCrash))
      throw new Error(`"${stepText}" cannot have a crash, because its operation expects the workloads to keep running.`)
    if (crashKind && !canDisturb(crashKind, operations))
      throw new Error(`${crashKind} needs an operation that leaves the other hosts in service, such as deploy.`)
    return { operations, ...(crashKind && { crash: chooseCrash(random, crashKind) }), seed: random.below(2 ** 31) }
  })
}
