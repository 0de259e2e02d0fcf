import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { defineKind, type ObjectOf } from '../kind/kind.ts'
import { Conditions, CountOrPercent, LabelSelector } from '../kind/metadata.ts'
import { CHANNEL_NAME } from './channel-name.ts'
import { checkUpdatePolicy } from './update-policy-check.ts'

/** Also accepts locksmith's names. */
const Strategy = z.enum(['coordinated', 'immediate', 'off', 'etcd-lock', 'reboot', 'best-effort'])

const Duration = z.string().describe('A duration such as 90s, 10m or 1h30m.')

const Release = z.strictObject({
  version: z.string().min(1).describe('Version of the release.'),
  url: z.string().optional().describe('URL of the release bundle.'),
  sha256: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .optional()
    .describe('Expected SHA-256 digest of the release bundle.'),
  compatible: z
    .string()
    .optional()
    .describe('RAUC compatible string of the release. A machine rejects the release if its own differs.'),
  allowDowngrade: z
    .boolean()
    .optional()
    .describe('If true, machines that run a newer version also install the release.'),
})

const Channel = z.strictObject({
  url: z.string().describe('URL of the directory that "flotilla os publish" writes to.'),
  name: z.string().regex(CHANNEL_NAME).describe('Name of the channel, such as stable.'),
  keyring: z
    .string()
    .optional()
    .describe(
      'CA certificates that verify the index, in PEM format. Defaults to /etc/rauc/keyring.pem on the host of the controllers.',
    ),
  interval: Duration.optional().describe('Time between polls. Defaults to 5m.'),
})

const Window = z.strictObject({
  start: z.string().describe('Daily or weekly start time, for example "04:00" or "Thu 04:00".'),
  length: z.string().describe('Duration of the window, for example 1h30m.'),
  days: z
    .array(z.enum(['Mon', 'Tue', 'Wed', 'Thu', 'Fri', 'Sat', 'Sun']))
    .optional()
    .describe('Days on which the window opens. Defaults to every day.'),
  timezone: z.string().optional().describe('IANA time zone name. Defaults to UTC.'),
})

const Blackout = z.strictObject({
  start: z.string().describe('First day of the blackout, or an RFC 3339 timestamp.'),
  end: z.string().describe('Last day of the blackout (inclusive), or an RFC 3339 timestamp.'),
  timezone: z.string().optional().describe('IANA time zone for dates without a time. Defaults to UTC.'),
})

const Stage = z.strictObject({
  name: z.string().describe('Name of the stage, unique in the policy.'),
  machineSelector: LabelSelector.optional().describe('Labels of the machines in the stage.'),
  percent: z.int().min(1).max(100).optional().describe('Size of the stage as a cumulative percentage of the machines.'),
  machines: z
    .int()
    .min(1)
    .optional()
    .describe('Size of the stage as a number of machines. Mutually exclusive with percent.'),
  pause: z
    .string()
    .optional()
    .describe('How long the machines of the stage must be healthy before the next stage begins.'),
  approval: z
    .boolean()
    .optional()
    .describe('If true, the stage begins only after it is approved (flotilla update approve).'),
})

const HealthGate = z.strictObject({
  unit: z.string().optional().describe('A systemd unit that must be active.'),
  condition: z.string().optional().describe('A condition of the Machine that must be True.'),
  noFailedUnits: z
    .boolean()
    .optional()
    .describe('Requires that no unit is failed that was not failed before the update.'),
  workloadsBack: z
    .boolean()
    .optional()
    .describe(
      'Requires that Docker and the units that stayed on the machine are running again, and that the pods that stayed or can run nowhere else are ready.',
    ),
  http: z
    .strictObject({
      port: z.int().min(1).max(65535).describe('Port on the machine.'),
      path: z.string().optional().describe('Path to request.'),
    })
    .optional()
    .describe('An HTTP request to the machine that must succeed.'),
  tcp: z
    .strictObject({ port: z.int().min(1).max(65535).describe('Port on the machine.') })
    .optional()
    .describe('A TCP port that must accept connections.'),
  exec: z
    .strictObject({ command: z.array(z.string()).min(1).describe('Program and arguments.') })
    .optional()
    .describe('A command on the machine that must exit with status 0.'),
  timeout: z
    .string()
    .optional()
    .describe('Time after boot within which the check must pass. Defaults to healthTimeout.'),
})

export type HealthGate = Readonly<z.infer<typeof HealthGate>>

/** A reboot lock: permission for one machine to be down for its update. */
const Grant = z.strictObject({
  holder: z.string().describe('Holder of the lock, as listed in status.holders.'),
  machine: z.string().optional().describe('Name of the Machine, if the holder is a member of the cluster.'),
  bootID: z.string().optional().describe('Boot for which the lock is valid. A later boot needs a new lock.'),
  version: z.string().optional().describe('Version that the machine reboots into.'),
  sha256: z.string().optional().describe('SHA-256 digest of the release bundle.'),
  grantedAt: z.string().describe('Time at which the lock was granted.'),
  deadline: z
    .string()
    .optional()
    .describe('Time by which the machine must be healthy again, or its update counts as failed.'),
  server: z
    .boolean()
    .optional()
    .describe('True if the machine runs an API server. Only one such machine is down at a time.'),
})

const FIELDS = {
  spec: z.strictObject({
    machineSelector: LabelSelector.optional().describe(
      'Machines that the policy applies to. Defaults to all machines.',
    ),
    release: Release.optional().describe(
      'System image to run. Takes precedence over channel. If neither is set, machines reboot when their package updates require it.',
    ),
    channel: Channel.optional().describe('Channel whose newest release the machines run.'),
    strategy: Strategy.default('coordinated').describe(
      'coordinated: drain and reboot within the limits of the policy. immediate: reboot without draining or waiting for a lock. off: never reboot. The locksmith names etcd-lock and best-effort mean coordinated, and reboot means immediate.',
    ),
    maxUnavailable: CountOrPercent.default(1).describe(
      'Maximum number or percentage of machines that may be down at once.',
    ),
    groups: z
      .array(
        z.strictObject({
          label: z.string().min(1).describe('Machine label whose values define the groups.'),
          maxUnavailable: CountOrPercent.describe(
            'Maximum number or percentage of machines in one group that may be down at once.',
          ),
        }),
      )
      .optional()
      .describe('Additional limits for machines that share a label value, such as a rack.'),
    spreadKey: z
      .string()
      .optional()
      .describe('Machine label, such as zone. Machines with different values are never down at the same time.'),
    windows: z
      .array(Window)
      .optional()
      .describe('Maintenance windows in which machines may reboot. By default, they may reboot at any time.'),
    blackouts: z
      .array(Blackout)
      .optional()
      .describe('Periods in which no machine may reboot, even during a maintenance window.'),
    stages: z
      .array(Stage)
      .optional()
      .describe('Stages of the rollout, in order. Defaults to one machine, then 10%, 50% and all machines.'),
    healthGates: z
      .array(HealthGate)
      .optional()
      .describe(
        'Health checks that a machine must pass after it reboots. Defaults to noFailedUnits and workloadsBack.',
      ),
    healthTimeout: Duration.optional().describe(
      'Time after boot within which the machine must reach an API server and pass the health gates that have no timeout of their own. Defaults to 5m.',
    ),
    bootTries: z
      .int()
      .min(1)
      .max(9)
      .optional()
      .describe(
        'Number of attempts to boot a new image before the machine falls back to the previous one. Defaults to 3.',
      ),
    soak: Duration.optional().describe(
      'How long a machine must be healthy before its reboot lock is released. Defaults to 1m.',
    ),
    probation: Duration.optional().describe(
      'How long after its update a machine can still be rolled back. Defaults to 24h.',
    ),
    failureBudget: CountOrPercent.optional().describe(
      'Number or percentage of machines that may fail before failureAction is taken. Defaults to 0.',
    ),
    failureAction: z
      .enum(['halt', 'rollback', 'continue'])
      .default('halt')
      .describe(
        'Action when failureBudget is exceeded: halt the rollout, roll back the updated machines, or continue.',
      ),
    drain: z
      .strictObject({
        timeout: Duration.optional().describe('Time allowed for the drain. Defaults to 10m.'),
        onTimeout: z
          .enum(['abort', 'force'])
          .optional()
          .describe(
            'Action when the drain times out: abort (the default) cancels the reboot, and force reboots anyway.',
          ),
      })
      .optional()
      .describe('How units and pods are drained from a machine before it reboots.'),
    limits: z
      .strictObject({
        bandwidth: z.string().optional().describe('Maximum download rate in bytes per second, for example 8M.'),
        concurrentDownloads: z
          .int()
          .min(1)
          .optional()
          .describe('Maximum number of machines that download a release at once. Defaults to 10.'),
        diskWrite: z.string().optional().describe('Maximum rate of writes to the inactive slot, in bytes per second.'),
        weight: z
          .int()
          .min(1)
          .max(10_000)
          .optional()
          .describe(
            'CPU and I/O weight of the download and the installation. Other services have 100. Defaults to 20.',
          ),
      })
      .optional()
      .describe('Limits on the network, CPU and disk load that an update causes.'),
    approvals: z
      .array(z.string())
      .optional()
      .describe(
        'Approvals that have been given. Add the value of status.awaiting.approval to let the rollout continue.',
      ),
    rebalance: z.boolean().optional().describe('If true, the fleet is rebalanced when a rollout ends.'),
    paused: z.boolean().optional().describe('If true, no more reboot locks are granted. Reboots in progress complete.'),
  }),
  status: z
    .strictObject({
      phase: z
        .string()
        .optional()
        .describe('Phase of the rollout, such as RollingOut, AwaitingApproval, Halted or Complete.'),
      total: z.int().optional().describe('Number of machines that the policy applies to.'),
      updated: z.int().optional().describe('Number of machines that are up to date.'),
      failed: z.int().optional().describe('Number of machines whose update failed.'),
      stage: z.string().optional().describe('Name of the current stage.'),
      version: z
        .string()
        .optional()
        .describe('Version that the machines should run, from spec.release or the channel.'),
      release: z
        .string()
        .optional()
        .describe('Release that the current stage rolls out: its version and, if specified, its digest.'),
      channel: z
        .strictObject({
          url: z.string().describe('URL of the channel.'),
          name: z.string().describe('Name of the channel.'),
          serial: z.int().describe('Serial number of the index. An index with a lower one is refused.'),
          release: Release.describe('Newest release of the channel.'),
        })
        .optional()
        .describe('The last index that was accepted from spec.channel.'),
      wellSince: z
        .string()
        .optional()
        .describe('Time since which all machines of the current stage have been healthy.'),
      holders: z.array(z.string()).optional().describe('Holders of the reboot locks.'),
      grants: z.array(Grant).optional().describe('Details of the reboot locks.'),
      upgradeLockID: z.string().optional().describe('Set while an Upgrade keeps new reboot locks from being granted.'),
      turnSeconds: z
        .array(z.int())
        .optional()
        .describe(
          'Durations of the most recent reboots. No lock is granted if a reboot that long would outlast the maintenance window.',
        ),
      awaiting: z
        .strictObject({
          approval: z.string().describe('Value to add to spec.approvals.'),
          message: z.string().describe('Human-readable description of what needs approval.'),
        })
        .optional()
        .describe('The approval that the rollout is waiting for.'),
      blocked: z
        .array(
          z.strictObject({
            version: z.string().describe('Version of the release.'),
            sha256: z.string().optional().describe('SHA-256 digest of the release bundle.'),
            reason: z.string().describe('Why the release is blocked.'),
            source: z
              .string()
              .optional()
              .describe('Set if machines refused the bundle: its URL and settings. Changing them lifts the block.'),
          }),
        )
        .optional()
        .describe('Releases that are no longer assigned to any machine.'),
      rebalancePending: z.boolean().optional().describe('True from the first reboot until the rebalance.'),
      haltedReason: z.string().optional().describe('Why the rollout is halted. Unset unless it is halted.'),
      conditions: Conditions.optional().describe('Conditions of the rollout, such as Progressing and Complete.'),
      observedGeneration: z.int().optional().describe('Generation of the spec that this status refers to.'),
    })
    .optional(),
}

export const UpdatePolicy = defineKind({
  ...FLOTILLA,
  kind: 'UpdatePolicy',
  plural: 'updatepolicies',
  shortNames: ['up'],
  scope: 'Cluster',
  status: true,
  description: 'The system release that a group of machines should run, and the rules for rolling it out.',
  fields: () => FIELDS,
  check: checkUpdatePolicy,
  columns: [
    { name: 'Strategy', type: 'string', jsonPath: '.spec.strategy', description: 'How reboots are coordinated.' },
    {
      name: 'Release',
      type: 'string',
      jsonPath: '.status.version',
      description: 'Version that the machines should run.',
    },
    {
      name: 'Updated',
      type: 'integer',
      jsonPath: '.status.updated',
      description: 'Number of machines that are up to date.',
    },
    { name: 'Phase', type: 'string', jsonPath: '.status.phase', description: 'Phase of the rollout.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
    {
      name: 'Machines',
      type: 'integer',
      jsonPath: '.status.total',
      description: 'Number of machines that the policy applies to.',
    },
    {
      name: 'Failed',
      type: 'integer',
      jsonPath: '.status.failed',
      description: 'Number of machines whose update failed.',
    },
    {
      name: 'Message',
      type: 'string',
      jsonPath: '.status.conditions[?(@.type=="Progressing")].message',
      description: 'Message of the Progressing condition.',
      priority: 1,
    },
    {
      name: 'Since',
      type: 'date',
      jsonPath: '.status.conditions[?(@.type=="Progressing")].lastTransitionTime',
      description: 'Time since the Progressing condition last changed.',
      priority: 1,
    },
  ],
})
export type UpdatePolicy = ObjectOf<typeof UpdatePolicy>

/** Defaults that the update controller and the agents must agree on. */
export const UPDATE_DEFAULTS = { bootTries: 3, soakMs: 60_000, gateMs: 300_000, weight: 20 } as const
