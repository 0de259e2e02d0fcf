/** How many pods a Deployment wants, and has room for meanwhile. Pure. */
import type { Deployment, ReplicaSet } from '../../../crds/core/index.ts'

export interface Observed {
  readonly deployment: Readonly<Deployment>
  /** Its own. */
  readonly sets: readonly Readonly<ReplicaSet>[]
  /** How many pods of a set have not ended yet, those on their way out too. */
  readonly podsLeft: (set: Readonly<ReplicaSet>) => number
  readonly nowMs: number
}

export function replicasOf({ spec }: Readonly<ReplicaSet>): number {
  return spec.replicas ?? 1
}

interface Limits {
  readonly wanted: number
  /** How many more there may be meanwhile, and how many fewer can be used. */
  readonly surge: number
  readonly unavailable: number
}

export function limitsOf({ spec }: Readonly<Deployment>): Limits {
  const wanted = spec.replicas ?? 1
  const { type, rollingUpdate = {} } = spec.strategy ?? {}
  if (type === 'Recreate') return { wanted, surge: 0, unavailable: wanted }
  const part = (amount: unknown, round: (value: number) => number): number =>
    typeof amount === 'string' && amount.endsWith('%')
      ? round((wanted * Number.parseInt(amount, 10)) / 100)
      : Number(amount ?? 0)
  const surge = part(rollingUpdate.maxSurge, Math.ceil)
  const unavailable = Math.min(wanted, part(rollingUpdate.maxUnavailable, Math.floor))
  // With neither nothing could ever move.
  return { wanted, surge, unavailable: surge === 0 && unavailable === 0 ? 1 : unavailable }
}
