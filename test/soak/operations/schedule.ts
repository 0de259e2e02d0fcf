/** Derives the steps from a seed. The same seed gives the same operations, but the fleet's state decides their hosts. */
import { type Random, seeded } from '../../support/inputs/random.ts'
import { shuffled } from '../schedule.ts'
import { type ApplicationName, DEPLOYED, STORES } from './applications.ts'

interface Kind {
  /** An operation on a machine acts on one that runs its subject. */
  readonly subjects?: readonly ApplicationName[]
  /** Two operations that change the same thing do not run at once, because one would undo the other's effect. */
  readonly changes: readonly ('subject' | 'rows' | 'volumes' | 'machines' | 'members' | 'policy' | 'key')[]
  readonly runsAlone?: true
}

const MOVABLE = [...STORES, ...DEPLOYED]
const MEMBERSHIP = ['machines', 'members', 'volumes'] as const

export const KINDS = {
  deploy: { subjects: DEPLOYED, changes: ['subject'] },
  'broken-atomic': { subjects: DEPLOYED, changes: ['subject'] },
  'broken-wait': { subjects: DEPLOYED, changes: ['subject'] },
  undo: { subjects: DEPLOYED, changes: ['subject'] },
  restart: { subjects: DEPLOYED, changes: ['subject'] },
  outage: { changes: ['rows', 'volumes'] },
  backup: { subjects: STORES, changes: [] },
  restore: { subjects: STORES, changes: ['rows'] },
  move: { subjects: STORES, changes: ['volumes'] },
  policy: { changes: ['policy'] },
  drain: { subjects: MOVABLE, changes: ['machines'] },
  'drain-volumes': { subjects: STORES, changes: ['machines', 'volumes'] },
  reboot: { subjects: MOVABLE, changes: ['machines'] },
  rebalance: { changes: ['machines'] },
  'add-machine': { changes: MEMBERSHIP },
  'replace-machine': { subjects: STORES, changes: MEMBERSHIP },
  'replace-server': { subjects: STORES, changes: MEMBERSHIP },
  'lose-machine': { subjects: STORES, changes: [...MEMBERSHIP, 'rows'] },
  'lose-server': { subjects: STORES, changes: [...MEMBERSHIP, 'rows'] },
  'rotate-secrets': { changes: ['key'] },
  'rotate-backup-key': { changes: ['key'] },
  // It revokes the credentials with which another command has started.
  'rotate-ca': { changes: [], runsAlone: true },
  upgrade: { changes: ['members'] },
} as const satisfies Record<string, Kind>

export type OperationKind = keyof typeof KINDS

/** `kill-command` kills the operator's command. The others are faults of the injector. */
export const CRASHES = [
  'power-off',
  'kill-server',
  'kill-etcd',
  'kill-controllers',
  'kill-agent',
  'kill-dockerd',
  'kill-command',
] as const

export interface Operation {
  readonly kind: OperationKind
  readonly subject: ApplicationName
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
  return !changesOf(first).some((change) => changesOf(second).includes(change))
}

function chooseOperation(random: Random, kind: OperationKind): Operation {
  return { kind, subject: random.pick(kindOf(kind).subjects ?? STORES) }
}

function chooseCrash(random: Random, kind: Crash['kind']): Crash {
  return { kind, afterS: 1 + random.below(LATEST_CRASH_S) }
}

/** Never ends. Deals every kind once before any repeats. */
export function* scheduleSteps(seed: number): Generator<Step> {
  const random = seeded(seed)
  const deck: Operation[] = []
  for (;;) {
    if (deck.length === 0) deck.push(...shuffled(random, ALL_KINDS).map((kind) => chooseOperation(random, kind)))
    const first = deck.shift() as Operation
    const partnerAt = random.chance(PAIR_CHANCE) ? deck.findIndex((other) => canRunTogether(first, other)) : -1
    const operations = partnerAt < 0 ? [first] : [first, ...deck.splice(partnerAt, 1)]
    const crash = random.chance(CRASH_CHANCE) && chooseCrash(random, random.pick(CRASHES))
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
    return { operations, ...(crashKind && { crash: chooseCrash(random, crashKind) }), seed: random.below(2 ** 31) }
  })
}
