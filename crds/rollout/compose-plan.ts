/** How the objects of a Rollout form a Compose project. An index refers to the objects of all steps, in their order. */
import * as z from 'zod'
import { MAX_OBJECTS } from './steps.ts'

/** The server leaves its nulls as they are, because only the schema of its own kind knows their meaning. */
export const RawObject = z.looseObject({}).meta({ nullable: true, 'x-kubernetes-preserve-unknown-fields': true })

const Index = z.number().int().min(0)
const Indexes = z.array(Index).max(MAX_OBJECTS)
const Uids = z.array(z.string()).max(MAX_OBJECTS)
const Entries = z.record(z.string(), z.string())

const Dependency = z.strictObject({
  service: z.string().describe('Name of an earlier service.'),
  condition: z
    .enum(['service_started', 'service_healthy', 'service_completed_successfully'])
    .describe('As in depends_on.'),
  required: z.boolean().describe('If false, a failure only causes a warning.'),
})
export type Dependency = z.output<typeof Dependency>

const Limits = z.strictObject({
  unhealthyAfterMs: z.number().optional().describe('How long Docker may take to call a container unhealthy.'),
  maxRestarts: z.number().optional().describe('The wait fails after this many restarts of a container.'),
})
export type Limits = z.output<typeof Limits>

const Service = z.strictObject({
  name: z.string().describe('Name in the Compose file.'),
  workload: Index.describe('Index of its workload.'),
  resources: Indexes.describe('The objects that must exist before its pods do.'),
  dependsOn: z.array(Dependency).max(MAX_OBJECTS).describe('What it waits for.'),
  limits: Limits.describe('When a wait for it gives up before the timeout.'),
  replaced: Uids.describe('The workloads that must be gone first.'),
})

const PinChanges = z.strictObject({
  set: Entries.describe('The entries to write.'),
  remove: z.array(z.string()).describe('The keys to remove.'),
  previous: Entries.describe('The entries that a revert writes.'),
  isOptional: z.boolean().describe('A refusal only causes a warning.'),
})
export type PinChanges = z.output<typeof PinChanges>

export const ComposePlan = z.strictObject({
  project: z.string().describe('Name of the project.'),
  origin: z.string().max(300).describe('The user, host and process of the command, for those who wait for it.'),
  stateDigest: z
    .string()
    .optional()
    .describe('Hash of the objects that the plan expects to find. A plan without changes has none, and is not stored.'),
  createdNamespace: z.string().optional().describe('UID of the Namespace, if the command has just created it.'),
  unchanged: Indexes.describe('The objects that need no write, and thus have only a name.'),
  shared: Indexes.describe('The objects that belong to no single service.'),
  services: z.array(Service).max(MAX_OBJECTS).describe('Dependencies come first.'),
  obsolete: Uids.describe('The objects to delete.'),
  wait: z.boolean().describe('The value of --wait.'),
  isRollback: z.boolean().describe('The plan returns to an earlier apply.'),
  wording: z.enum(['services', 'quiet']).optional().describe('The output is that of "flotilla compose".'),
  pins: PinChanges.describe("Changes to the record of the images' digests."),
  history: z
    .strictObject({
      before: RawObject.optional().describe('Stored before the first write.'),
      after: RawObject.optional().describe('Stored after a success.'),
      afterFailure: RawObject.optional().describe('Stored after a failure that is not reverted.'),
    })
    .describe('Versions of the Secret that "flotilla compose rollback" reads.'),
  mountRecord: RawObject.optional().describe('Stored after a success, or deleted if it has no data.'),
  supersededSecrets: Uids.describe('Deleted after a success, unless they are still in use.'),
})
export type ComposePlan = z.output<typeof ComposePlan>
