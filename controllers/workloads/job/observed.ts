/** The inputs of a Job's plan. */
import type { Job, Pod } from '../../../crds/kubernetes/index.ts'

export type Condition = NonNullable<NonNullable<Job['status']>['conditions']>[number]

export interface Observed {
  readonly job: Readonly<Job>
  /** The pods that it controls, including terminal ones. */
  readonly pods: readonly Readonly<Pod>[]
  readonly nowMs: number
}

export function conditionOf({ status }: Readonly<Job>, type: string): Condition | undefined {
  return status?.conditions?.find((one) => one.type === type && one.status === 'True')
}

/** Returns the `Complete` or `Failed` condition, or undefined while the Job runs. */
export function finalCondition(job: Readonly<Job>): Condition | undefined {
  return conditionOf(job, 'Complete') ?? conditionOf(job, 'Failed')
}
