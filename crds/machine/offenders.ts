/** The workloads that a machine has stopped or throttled, because they were using up one of its resources. */
import * as z from 'zod'

export const Offender = z.strictObject({
  workload: z.string().describe('The workload, as NAMESPACE/KIND/NAME. The namespace of a Unit is empty.'),
  container: z.string().optional().describe('The container that used the most.'),
  volume: z.string().optional().describe("The pod's emptyDir in memory that it filled."),
  claim: z.string().optional().describe('The claim through which it filled a disk.'),
  directory: z.string().optional().describe('The directory on the machine through which a pod filled a disk.'),
  resource: z.enum(['memory', 'tasks', 'disk', 'inodes']).describe('What it was using up.'),
  used: z.string().describe('How much it used, as a quantity.'),
  action: z
    .enum(['Killed', 'Stopped', 'Throttled'])
    .describe(
      'Killed: it restarts with a backoff. Stopped: it waits for the shortage to end. Throttled: it still runs.',
    ),
  time: z.string().describe('When the machine last acted.'),
})
export type Offender = z.output<typeof Offender>

/** Such as "1310Mi of memory" or "3000 tasks". */
export function formatUse({ resource, used }: Pick<Offender, 'resource' | 'used'>): string {
  return resource === 'memory' || resource === 'disk' ? `${used} of ${resource}` : `${used} ${resource}`
}

/** The writer can be a database, and deleting its log to free space would destroy it. */
export function adviseFreeingSpace(commands: string): string {
  return `enlarge the disk, or delete files that you can spare, but never a database's: run ${commands}`
}
