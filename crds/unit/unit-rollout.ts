/** Schemas of the status fields that let another controller take over the rollout or restart of a unit set. */
import * as z from 'zod'

export const RolloutStatus = z.strictObject({
  lastProgressTime: z.string().describe('Time from which the progress deadline is measured.'),
  steps: z.int().describe('Highest sum of updated instances and of those among them that were available.'),
  isUpdate: z.boolean().describe('Whether existing instances are updated or restarted, and not only created.'),
})
export type RolloutStatus = z.output<typeof RolloutStatus>

export const RestartStatus = z.strictObject({
  requestedAt: z.string().describe('Time of the request, which identifies the restart.'),
  phase: z
    .enum(['Pending', 'Running', 'Stalled', 'Complete', 'Canceled'])
    .describe('State of the restart. A stalled restart continues when its obstacle is gone.'),
  restartedReplicas: z.int().describe('Number of instances that were restarted and are available again.'),
  message: z.string().describe('What the restart waits for, or why it has stopped.'),
})
