/** Assigns machines to policies and determines each machine's update state. Pure. */
import { selects } from '../../crds/kind/label-selector.ts'
import type { Machine, UPDATE_PHASES } from '../../crds/machine/machine.ts'
import { rebootLocksOf } from '../../crds/update-policy/reboot-locks.ts'
import type { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../lib/controller/conditions.ts'

export type Release = NonNullable<UpdatePolicy['spec']['release']>
export type Phase = (typeof UPDATE_PHASES)[number]
type Named = Pick<Release, 'version' | 'sha256'>

export interface Membership {
  readonly machines: readonly Readonly<Machine>[]
  /** Selected machines that belong to another policy, with that policy's name. */
  readonly others: ReadonlyMap<string, string>
}

/**
 * Assigns each machine to the oldest policy that selects it, so that a new policy never overrides existing ones. A
 * machine that holds a reboot slot stays with the policy that granted it.
 */
export function assignMachines(
  policies: readonly Readonly<UpdatePolicy>[],
  machines: readonly Readonly<Machine>[],
): Map<string, Membership> {
  const byAge = policies.filter(({ metadata }) => !metadata.deletionTimestamp).toSorted(byCreation)
  const owners = new Map<string, string>()
  for (const policy of byAge)
    for (const { machine } of rebootLocksOf(policy).grants)
      if (machine !== undefined && !owners.has(machine)) owners.set(machine, policy.metadata.name)
  const selected = byAge.map(({ metadata, spec }) => {
    const those = machines.filter((machine) => selects(spec.machineSelector ?? {}, machine.metadata.labels))
    for (const machine of those)
      if (!owners.has(machine.metadata.name)) owners.set(machine.metadata.name, metadata.name)
    return [metadata.name, those] as const
  })
  return new Map(
    selected.map(([policy, those]) => {
      const own = machines.filter(({ metadata }) => owners.get(metadata.name) === policy)
      const others = those.flatMap(({ metadata: { name } }) => {
        const owner = owners.get(name) ?? policy
        return owner === policy ? [] : [[name, owner] as const]
      })
      return [policy, { machines: own, others: new Map(others) }]
    }),
  )
}

function byCreation({ metadata: one }: Readonly<UpdatePolicy>, { metadata: other }: Readonly<UpdatePolicy>): number {
  const [first, second] = [one, other].map((each) => `${each.creationTimestamp ?? ''} ${each.name}`)
  return (first ?? '') < (second ?? '') ? -1 : 1
}

export function isReady({ status }: Readonly<Machine>): boolean {
  return findCondition(status?.conditions, 'Ready')?.status === 'True'
}

export type UpdateState =
  /** Runs the target release and is healthy. */
  | 'there'
  /** The target release failed on it and is not retried. */
  | 'failed'
  /** A reboot activates the target release. */
  | 'staged'
  | 'behind'
  /** Its agent reports no update status, or cannot install this release. */
  | 'unable'

const AT_REST: ReadonlySet<Phase> = new Set(['Idle', 'Confirmed', 'Held'])
/** Phases in which a machine waits for a reboot slot. */
export const WAITING: ReadonlySet<Phase> = new Set(['Staged', 'Queued', 'Granted'])

export function isSame(one: Named, other: Named): boolean {
  if (one.sha256 !== undefined && other.sha256 !== undefined) return one.sha256 === other.sha256
  return one.version === other.version
}

/** The value of `status.release`. */
export function releaseName(release: Release | undefined): string {
  if (release === undefined) return 'packages'
  return release.sha256 === undefined ? release.version : `${release.version}@${release.sha256}`
}

const STANDS_STILL: ReadonlySet<Phase> = new Set<Phase>(['Blocked', 'Unable'])

/** `release` is undefined for package updates. */
export function getUpdateState({ status }: Readonly<Machine>, release: Release | undefined): UpdateState {
  const update = status?.update
  if (update === undefined) return 'unable'
  const isWaiting = WAITING.has(update.phase) && update.staged !== undefined
  if (release === undefined) return isWaiting && update.engine !== 'rauc' ? 'staged' : 'there'
  if (update.rejected?.some((each) => isSame(each, release))) return 'failed'
  if (isWaiting && update.staged && isSame(update.staged, release)) return 'staged'
  // A machine that waits with nothing staged has a manually requested reboot.
  const isAtRest = AT_REST.has(update.phase) || (WAITING.has(update.phase) && update.staged === undefined)
  if (update.version === release.version && isAtRest) return 'there'
  return STANDS_STILL.has(update.phase) || update.engine === 'packages' ? 'unable' : 'behind'
}

/** The state during a rollback. `there` means that the machine does not run the release. */
export function getRollbackState({ spec, status }: Readonly<Machine>, release: Release): UpdateState {
  const update = status?.update
  if (update?.version !== release.version) return 'there'
  if (!spec?.desiredUpdate?.rollback) return 'behind'
  if (STANDS_STILL.has(update.phase)) return 'unable'
  return WAITING.has(update.phase) ? 'staged' : 'behind'
}
