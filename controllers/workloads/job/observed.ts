/** What a Job's next step depends on. */
import type { Job, Pod } from '../../../crds/core/index.ts'

export type Condition = NonNullable<NonNullable<Job['status']>['conditions']>[number]

export interface Observed {
  readonly job: Readonly<Job>
  /** Its own, those that have ended included. */
  readonly pods: readonly Readonly<Pod>[]
  readonly nowMs: number
}

export function conditionOf({ status }: Readonly<Job>, type: string): Condition | undefined {
  return status?.conditions?.find((one) => one.type === type && one.status === 'True')
}
