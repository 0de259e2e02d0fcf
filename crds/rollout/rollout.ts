import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { parseDurationMs } from '../kind/duration.ts'
import { defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { Conditions } from '../kind/metadata.ts'
import { recordAt } from '../kind/record.ts'
import { ComposePlan, RawObject } from './compose-plan.ts'
import { findStepErrors } from './steps.ts'

const Step = z.strictObject({
  name: z.string().min(1).max(63).describe('Unique within the Rollout.'),
  after: z.array(z.string()).optional().describe('Steps that must run first. Otherwise the order of the list applies.'),
  apply: z.array(RawObject).optional().describe('The objects to apply. The server moves them to sealedPlan.'),
})

const Command = z
  .strictObject({
    defaultNamespace: z.string().describe('Namespace of the objects that name none.'),
    namespace: z.string().optional().describe('The value of --namespace.'),
    output: z.enum(['json', 'yaml', 'name']).optional().describe('The value of --output.'),
    sources: z
      .array(
        z.strictObject({
          name: z.string().describe('The file.'),
          duplicateFields: z.array(z.string()).describe('Fields that the object has twice.'),
        }),
      )
      .describe('Where each object comes from.'),
    compose: ComposePlan.optional().describe('For a Compose project: the order of its services, and what to delete.'),
  })
  .describe('Set by the commands of Flotilla, so that the log has their output. The server moves it to sealedPlan.')

const Creator = z
  .strictObject({
    user: z.string().describe('User name.'),
    groups: z.array(z.string()).describe('Groups of the user.'),
    uid: z.string().optional().describe('UID of the user.'),
    extra: z.record(z.string(), z.array(z.string())).optional().describe('Further attributes of the user.'),
    heldBy: z
      .strictObject({
        user: z.string().describe('Owner of the token.'),
        secretName: z.string().describe('Secret of the token.'),
      })
      .optional()
      .describe('The user token behind the identity.'),
    boundSecret: z
      .strictObject({ name: z.string().describe('Name of the Secret.'), uid: z.string().describe('Its UID.') })
      .optional()
      .describe("The Secret to which a ServiceAccount's token is bound."),
    impersonatedBy: z.string().optional().describe('The user who impersonated this one.'),
  })
  .describe('Set by the server. Every request of the Rollout is authorized, admitted and audited as this user.')

const Spec = z
  .strictObject({
    steps: z.array(Step).min(1).describe('Each step starts once the objects of the earlier ones are healthy.'),
    project: z.string().min(1).max(253).optional().describe('Rollouts of one project run one at a time, oldest first.'),
    onFailure: z.enum(['Revert', 'Keep']).optional().describe('What becomes of the changes. Defaults to Revert.'),
    timeout: z.string().optional().describe('Time for each step to become healthy. Defaults to 5m; 0 means no limit.'),
    minReady: z.string().optional().describe('How long the result must stay healthy. Defaults to 10s.'),
    serverSide: z.boolean().optional().describe('Uses server-side apply.'),
    forceConflicts: z.boolean().optional().describe('Takes over the fields of other managers in a server-side apply.'),
    fieldManager: z.string().optional().describe("Field manager of the writes. Defaults to kubectl's."),
    canceled: z.boolean().optional().describe('Stops the Rollout as if it had failed. Cannot be unset.'),
    acknowledged: z.boolean().optional().describe('The failure is known, so "flotilla status" does not report it.'),
    command: Command.optional(),
    creator: Creator.optional(),
    sealedPlan: z.string().optional().describe('Set by the server: the encrypted objects. Removed at the end.'),
    planDigest: z.string().optional().describe('Set by the server: a keyed hash of the objects.'),
    targetDigests: z
      .array(z.string())
      .optional()
      .describe('Set by the server: a keyed hash of the name of each object.'),
  })
  .describe('Only canceled and acknowledged can be changed.')
export type RolloutSpec = z.output<typeof Spec>

const Status = z.strictObject({
  phase: z
    .enum(['Progressing', 'Reverting', 'Succeeded', 'Rejected', 'Failed', 'Reverted', 'RevertFailed'])
    .optional()
    .describe('Absent until it starts. Rejected: nothing was changed. Failed: the changes were kept.'),
  message: z.string().optional().describe('The result. It names only objects in the namespace of the Rollout.'),
  deadline: z.string().optional().describe('When the current wait fails.'),
  completionTime: z.string().optional().describe('When the Rollout ended.'),
  conditions: Conditions.optional().describe('At the end, one of Complete and Failed is True.'),
  sealedJournal: z.string().optional().describe('Encrypted: what is needed to continue or revert. Removed at the end.'),
  sealedLog: z.string().optional().describe('Encrypted: the output, which the subresource log returns.'),
})
export type RolloutStatus = z.output<typeof Status>

export const Rollout = defineKind({
  ...FLOTILLA,
  kind: 'Rollout',
  plural: 'rollouts',
  scope: 'Namespaced',
  status: true,
  description: 'Applies objects in steps, and reverts them unless they become healthy. Deleting the object cancels it.',
  subresources: [{ name: 'log', group: FLOTILLA.group, version: FLOTILLA.version, kind: 'Rollout', verbs: ['get'] }],
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Status', type: 'string', jsonPath: '.status.phase', description: 'State of the Rollout.' },
    { name: 'Creator', type: 'string', jsonPath: '.spec.creator.user', description: 'The user that it acts as.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
    { name: 'Message', type: 'string', jsonPath: '.status.message', description: 'The result.', priority: 1 },
  ],
  recordCreator: (object, { user, groups, uid, extra, heldBy, boundSecret, impersonatedBy }) => {
    const spec = recordAt(object, 'spec')
    const creator = { user, groups, uid, extra, heldBy, boundSecret, impersonatedBy }
    if (spec) object.spec = { ...spec, creator: JSON.parse(JSON.stringify(creator)) }
  },
  check: (object, previous): Violation[] => {
    const spec = object.spec as RolloutSpec
    return previous ? [] : [...findStepErrors(spec.steps), ...findSettingErrors(spec)]
  },
})
export type Rollout = ObjectOf<typeof Rollout>

function findSettingErrors(spec: RolloutSpec): Violation[] {
  const violations: Violation[] = []
  for (const field of ['timeout', 'minReady'] as const) {
    try {
      parseDurationMs(spec[field] ?? '0')
    } catch {
      violations.push({ path: ['spec', field], message: 'must be a duration, such as 90s or 5m' })
    }
  }
  if (spec.forceConflicts && !spec.serverSide)
    violations.push({ path: ['spec', 'forceConflicts'], message: 'requires serverSide' })
  return violations
}
