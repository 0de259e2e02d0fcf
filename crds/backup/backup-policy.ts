import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { defineKind, type Metadata, type ObjectOf } from '../kind/kind.ts'
import { selects } from '../kind/label-selector.ts'
import { LabelSelector } from '../kind/metadata.ts'
import { controllerOf } from '../kind/owners.ts'
import { isTimeZone } from '../kind/time-zone.ts'
import { checkSchedule } from './backup-repository.ts'
import { RestoreTestPolicy } from './restore-test.ts'
import { DEFAULT_RETENTION, KEEP_ALL, Retention } from './retention.ts'

export const DEFAULT_POLICY = 'default'
export const DEFAULT_MAX_PAUSE_SECONDS = 30
export const HIGHEST_MAX_PAUSE_SECONDS = 3_600

const Spec = z.strictObject({
  claims: z
    .strictObject({
      namespaces: z.array(z.string()).min(1).optional().describe('Namespaces of the claims. Defaults to all.'),
      selector: LabelSelector.optional().describe('Labels of the claims. Defaults to any.'),
    })
    .optional()
    .describe('The PersistentVolumeClaims to back up. {} selects all.'),
  units: z
    .strictObject({ selector: LabelSelector.optional().describe('Labels of the Units. Defaults to any.') })
    .optional()
    .describe('The Units whose StateDirectory= to back up. {} selects all.'),
  schedule: z.string().default('0 */6 * * *').describe('When to back up, in the format of a CronJob.'),
  timeZone: z.string().optional().describe('Time zone of the schedule. Defaults to UTC.'),
  suspend: z
    .boolean()
    .optional()
    .describe('If true, the selected volumes get no scheduled backups, except with another claim of their pod.'),
  retention: Retention.default(DEFAULT_RETENTION).describe(
    'The backups to keep of each volume. A backup stays if any rule keeps it. A reduction takes effect after a day.',
  ),
  freeze: z
    .boolean()
    .optional()
    .describe('If false, files are copied while the application writes, so a database may not recover from them.'),
  maxPauseSeconds: z
    .int()
    .min(1)
    .max(HIGHEST_MAX_PAUSE_SECONDS)
    .default(DEFAULT_MAX_PAUSE_SECONDS)
    .describe('Longest time for which the application is frozen.'),
  maxPrimaryPauseSeconds: z
    .number()
    .min(0.1)
    .max(3_600)
    .optional()
    .describe('Further limits the pause of a replica that may be the primary. Defaults to 3, or 0.7 for etcd.'),
  dump: z
    .strictObject({
      command: z.array(z.string()).min(1).describe('Runs in a pod that uses the claim, or as root beside a Unit.'),
      container: z.string().optional().describe('Defaults to the first container that mounts the claim.'),
      timeoutSeconds: z.int().min(1).max(86_400).default(3_600).describe('Longest time that the command may take.'),
    })
    .optional()
    .describe('Saves the standard output of a command instead of the files. Nothing is frozen.'),
  restoreTest: RestoreTestPolicy,
})

export const BackupPolicy = defineKind({
  ...FLOTILLA,
  kind: 'BackupPolicy',
  plural: 'backuppolicies',
  scope: 'Cluster',
  description: 'Selects claims and Units, and sets the schedule, retention and method of their backups.',
  fields: () => ({ spec: Spec }),
  columns: [
    { name: 'Schedule', type: 'string', jsonPath: '.spec.schedule', description: 'When backups start.' },
    { name: 'Suspend', type: 'boolean', jsonPath: '.spec.suspend', description: 'Whether the schedule is suspended.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
  ],
  check: (object) => {
    const {
      claims,
      units,
      schedule,
      timeZone = 'UTC',
      freeze,
      dump,
      restoreTest,
    } = object.spec as z.output<typeof Spec>
    const invalid = (field: string, message: string) => [{ path: ['spec', field], message }]
    if (!claims && !units) return invalid('claims', 'set claims, units or both; {} selects all')
    if (dump && freeze) return invalid('freeze', 'cannot be combined with dump')
    if (!isTimeZone(timeZone)) return invalid('timeZone', 'unknown time zone')
    const violations = checkSchedule('schedule', schedule, timeZone)
    if (restoreTest?.schedule === undefined) return violations
    return [...violations, ...checkSchedule('restoreTest.schedule', restoreTest.schedule, timeZone)]
  },
})
export type BackupPolicy = ObjectOf<typeof BackupPolicy>

/**
 * The policy of a claim, or of a Unit, which has no namespace: the first by name that selects it, `default` last. An
 * ephemeral claim has none, because its backups would accumulate under ever new names.
 */
export function policyFor(
  policies: readonly Readonly<BackupPolicy>[],
  metadata: Readonly<Metadata>,
): Readonly<BackupPolicy> | undefined {
  const { namespace, labels } = metadata
  if (controllerOf(metadata)?.kind === 'Pod') return undefined
  const rank = ({ metadata: { name } }: BackupPolicy) => (name === DEFAULT_POLICY ? '~' : name)
  return policies
    .filter(({ spec }) => {
      const rule: BackupPolicy['spec']['claims'] = namespace ? spec.claims : spec.units
      return rule && (rule.namespaces?.includes(namespace ?? '') ?? true) && selects(rule.selector ?? {}, labels)
    })
    .sort((a, b) => (rank(a) < rank(b) ? -1 : 1))[0]
}

/** Takes the metadata of a claim or Unit. One that is deleted or has no policy keeps all its backups. */
export function volumeRetention(
  policies: readonly Readonly<BackupPolicy>[],
  metadata: Readonly<Metadata> | undefined,
): Retention {
  if (metadata === undefined) return KEEP_ALL
  return policyFor(policies, metadata)?.spec.retention ?? KEEP_ALL
}

interface PauseLimit {
  readonly maxPauseSeconds?: number | undefined
  readonly maxPrimaryPauseSeconds?: number | undefined
}

/** Takes the spec of a policy, and the status of a backup. */
export function pauseLimitSeconds(policy: PauseLimit | undefined, backup: PauseLimit | undefined): number {
  const limit = policy?.maxPauseSeconds ?? DEFAULT_MAX_PAUSE_SECONDS
  if (backup?.maxPauseSeconds === undefined) return limit
  return Math.min(limit, policy?.maxPrimaryPauseSeconds ?? backup.maxPauseSeconds)
}

export function serverRetention(policies: readonly Readonly<BackupPolicy>[]): Retention {
  return policies.find(({ metadata }) => metadata.name === DEFAULT_POLICY)?.spec.retention ?? DEFAULT_RETENTION
}
