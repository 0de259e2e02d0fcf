/** Records a failed Rollout. One that its command has reported is never a problem of the diagnosis. */
import { Rollout } from '../../../crds/index.ts'
import { isFinished, OUTDATED } from '../../../lib/domain/rollouts/state.ts'
import { type Detector, toRef } from './detector.ts'

export const failedRollouts: Detector<Rollout> = {
  kind: Rollout,
  isRelevant: (_, { bytes }) => bytes.includes('"Failed"'),
  detect: (before, rollout) => {
    const failure = rollout.status?.conditions?.find(({ type }) => type === 'Failed')
    if (failure === undefined || failure.reason === OUTDATED || isFinished(before)) return []
    const { creator } = rollout.spec
    const reason = `Rollout${failure.reason}`
    return [
      {
        type: 'Problem',
        object: toRef(rollout),
        reason,
        summary: 'has failed',
        cause: failure.message,
        user: creator?.user,
      },
    ]
  },
}
