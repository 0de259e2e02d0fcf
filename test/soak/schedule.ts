/** Derives the rounds of faults from a seed. The same seed gives the same rounds, whatever the fleet does. */
import { type Random, seeded } from '../support/inputs/random.ts'

export const SERVERS = ['s1', 's2', 's3'] as const
export const MACHINES = ['m1', 'm2', 'm3'] as const

const HOST_FAULTS = [
  'power off',
  'freeze host',
  'cut in',
  'cut out',
  'cut both',
  'cut from servers',
  'fill disk',
  'read-only disk',
  'fail disk',
  'hang disk',
] as const
export const SERVER_FAULTS = [
  ...HOST_FAULTS,
  ...(['kill server', 'kill etcd', 'kill controllers'] as const),
  ...(['freeze server', 'freeze etcd', 'freeze controllers'] as const),
  ...(['starve server', 'starve etcd', 'starve controllers'] as const),
]
export const MACHINE_FAULTS = [
  ...HOST_FAULTS,
  ...(['kill agent', 'freeze agent', 'starve agent', 'restart dockerd', 'kill dockerd'] as const),
]

export type FaultKind = (typeof SERVER_FAULTS)[number] | (typeof MACHINE_FAULTS)[number]

export interface Step {
  readonly kind: FaultKind
  readonly hosts: readonly string[]
  /** The pause before the fault. */
  readonly afterS: number
  readonly forS: number
}

export interface Round {
  /** The steps of a lane run in order, and the lanes run concurrently. */
  readonly lanes: readonly (readonly Step[])[]
  /** When the workloads get a new version. */
  readonly rolloutAtS: number
  /** Whether the round begins with a new OS release. */
  readonly hasUpdate: boolean
}

const ROUND_S = 40
/** From well below the 8 s lease to well above it. */
const DURATION_S = { least: 2, most: 20 }
/** Two servers at once lose the quorum. */
const TWO_HOSTS_CHANCE = 0.15
/** An update restarts every agent. Later rounds have none, so that a leak has time to show. */
const UPDATE_ROUNDS = [1, 3]
/** These restart a Flotilla process. */
const FATAL: readonly FaultKind[] = [
  'power off',
  'read-only disk',
  'fail disk',
  'kill server',
  'kill controllers',
  'kill agent',
]

export function shuffled<T>(random: Random, items: readonly T[]): T[] {
  const rest = [...items]
  return items.flatMap(() => rest.splice(random.below(rest.length), 1))
}

/** Deals every kind once before any repeats. One host is spared the fatal kinds, so that its leaks accumulate. */
function createLane(random: Random, kinds: readonly FaultKind[], hosts: readonly string[]): () => Step[] {
  const spared = random.pick(hosts)
  const deck: FaultKind[] = []
  const nextStep = (): Step => {
    if (deck.length === 0) deck.push(...shuffled(random, kinds))
    const kind = deck.pop() as FaultKind
    const targets = hosts.filter((host) => host !== spared || !FATAL.includes(kind))
    const isInstant = kind.startsWith('kill ') || kind.startsWith('restart ')
    return {
      kind,
      hosts: shuffled(random, targets).slice(0, random.chance(TWO_HOSTS_CHANCE) ? 2 : 1),
      afterS: 1 + random.below(4),
      forS: isInstant ? 0 : DURATION_S.least + random.below(DURATION_S.most - DURATION_S.least + 1),
    }
  }
  return () => {
    const steps: Step[] = []
    while (steps.reduce((sum, { afterS, forS }) => sum + afterS + forS, 0) < ROUND_S) steps.push(nextStep())
    return steps
  }
}

/** Never ends. */
export function* scheduleRounds(seed: number): Generator<Round> {
  const random = seeded(seed)
  const lanes = [createLane(random, SERVER_FAULTS, SERVERS), createLane(random, MACHINE_FAULTS, MACHINES)]
  for (let round = 1; ; round++)
    yield {
      lanes: lanes.map((next) => next()),
      rolloutAtS: random.below(ROUND_S),
      hasUpdate: UPDATE_ROUNDS.includes(round),
    }
}
