/**
 * The rolling restart of a unit set (docs/design/units.md). The request is the set's `status.restart`. It reaches
 * an instance as a stamp: a drop-in with only a comment, which agents of every release restart the unit for.
 */
import type { Unit } from '../../../crds/unit/unit.ts'

export type Restart = NonNullable<NonNullable<Unit['status']>['restart']>
type Spec = Unit['spec']

/** The values of `do` that `units/action` accepts for a set. */
export type SetAction = 'restart' | 'cancel-restart'

const STAMP_DROP_IN = '00-flotilla-restarted-at.conf'
const STAMP_PREFIX = '# '

/** The set's restart, unless it is complete or was canceled. */
export function findUnfinishedRestart({ status }: Readonly<Unit>): Restart | undefined {
  const phase = status?.restart?.phase
  return phase === 'Complete' || phase === 'Canceled' ? undefined : status?.restart
}

/** Whether the set has a restart that has neither finished nor stalled. */
export function isRestartAdvancing({ status }: Readonly<Unit>): boolean {
  const phase = status?.restart?.phase
  return phase === 'Pending' || phase === 'Running'
}

/** The `requestedAt` of the last restart that has reached the instance. Stamps sort chronologically as strings. */
export function readRestartStamp({ dropIns }: Readonly<Spec>): string | undefined {
  const dropIn = dropIns?.find(({ name }) => name === STAMP_DROP_IN)
  return dropIn?.content.slice(STAMP_PREFIX.length).trimEnd()
}

/** Sets the stamp, or removes it if `stamp` is undefined. */
export function withRestartStamp(spec: Readonly<Spec>, stamp: string | undefined): Spec {
  if (readRestartStamp(spec) === stamp) return spec
  const dropIns = (spec.dropIns ?? []).filter(({ name }) => name !== STAMP_DROP_IN)
  if (stamp !== undefined) dropIns.push({ name: STAMP_DROP_IN, content: `${STAMP_PREFIX}${stamp}\n` })
  return { ...spec, dropIns }
}
