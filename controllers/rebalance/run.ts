/**
 * The rebalance loop: observe the fleet, plan one move, apply it, and repeat. It marks no machine and keeps no state,
 * so it may stop at any point.
 */
import { FLEET_KINDS, SimulatedFleet } from '../simulated-fleet.ts'
import { type ApplyOptions, applyMove } from './apply.ts'
import type { Move } from './move.ts'
import { type KeptWorkloads, planNextMove } from './plan.ts'

/** A callback that throws stops the rebalance. */
export interface RebalanceOptions extends ApplyOptions {
  /** Makes the moves only in a copy of the fleet. */
  readonly dryRun?: boolean | undefined
  readonly beforeMove?: (move: Move) => unknown
  /** `machine` is where the group runs now, which may differ from the planned target. */
  readonly afterMove: (move: Move, machine: string) => unknown
}

/** The rebalance gave up, and repeating it at once would not help. */
export class RebalanceError extends Error {}

/** Placement rules that contradict each other could otherwise move workloads in a circle. */
const MAX_MOVES_PER_WORKLOAD = 2

/** Resolves when no allowed move helps any more. */
export async function rebalance(options: RebalanceOptions): Promise<KeptWorkloads> {
  let fleet = await observe(options)
  const maxMoves = MAX_MOVES_PER_WORKLOAD * fleet.workloads.size
  for (let moves = 0; moves <= maxMoves; moves++) {
    const { move, kept } = await planNextMove(fleet)
    if (move === undefined) return kept
    await runMove(move, options)
    if (options.dryRun) {
      for (const workload of move.group) fleet.bind(workload, move.to)
    } else {
      fleet = await observe(options)
    }
  }
  throw new RebalanceError('the fleet does not settle; check for placement rules that contradict each other')
}

async function observe({ client, signal }: RebalanceOptions): Promise<SimulatedFleet> {
  const lists = FLEET_KINDS.map(async (kind) => {
    const { items } = await client.list(kind, { signal })
    return [kind, items] as const
  })
  return new SimulatedFleet().load(await Promise.all(lists), signal)
}

/** Rejects with a `RebalanceError` unless the group becomes ready on another machine. */
async function runMove(move: Move, options: RebalanceOptions): Promise<void> {
  const name = move.group[0]?.name
  await options.beforeMove?.(move)
  const machine = options.dryRun ? move.to : await applyMove(move, options)
  if (machine === undefined) {
    const seconds = options.timeoutMs / 1_000
    throw new RebalanceError(`${name} has no ready replacement after ${seconds} s; nothing more is moved`)
  }
  await options.afterMove(move, machine)
  if (machine === move.from) throw new RebalanceError(`${name} was placed on ${machine} again; nothing more is moved`)
}
