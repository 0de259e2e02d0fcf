import * as z from 'zod'
import { FLOTILLA } from '../group.ts'
import { isCaBundle } from '../kind/ca-bundle.ts'
import { durationOr } from '../kind/duration.ts'
import { defineKind, type ObjectOf, type Violation } from '../kind/kind.ts'
import { Conditions } from '../kind/metadata.ts'
import { dnsLabel } from '../kubernetes/shared/names.ts'

/** The Secret with the keys `url` and, optionally, `heartbeatUrl`. */
export const urlSecretOf = (receiver: string) => ({ namespace: 'kube-system', name: `flotilla-receiver-${receiver}` })

const Format = z.enum(['json', 'slack', 'ntfy', 'alertmanager'])
const Spec = z.strictObject({
  format: Format.default('json').describe('Format of the requests. Discord and Mattermost accept slack.'),
  after: z.string().default('1m').describe('How long a problem must last before it is sent, such as 90s or 5m.'),
  includeLogs: z.boolean().default(false).describe('If true, messages include the last log lines of the cause.'),
  fleetName: z
    .string()
    .regex(/^[A-Za-z0-9][\w .-]{0,62}$/, 'must be up to 63 letters, digits, spaces, dots, hyphens and underscores')
    .optional()
    .describe('Name of the fleet in messages. Defaults to "fleet-" and the start of the UID of kube-system.'),
  weeklySummary: z.boolean().optional().describe('If true, notices and the ages of backups are sent every 7 days.'),
  caBundle: z.string().optional().describe('PEM certificates of CAs that both URLs may use besides the public ones.'),
})
const Status = z.strictObject({
  fleetName: z.string().optional().describe('Name of the fleet in messages.'),
  rejected: z.array(z.string()).optional().describe('Type and object of each recently rejected message.'),
  queued: z.int().optional().describe('Number of messages that are waiting for delivery.'),
  requestedTest: z.string().optional().describe('A client sets this to a new value to request a test message.'),
  completedTest: z.string().optional().describe('The last value of requestedTest whose result is in the conditions.'),
  conditions: Conditions.optional().describe('Ready is False if a message or the last heartbeat was not delivered.'),
})

export const NotificationReceiver = defineKind({
  ...FLOTILLA,
  kind: 'NotificationReceiver',
  plural: 'notificationreceivers',
  scope: 'Cluster',
  status: true,
  description: 'A webhook for problems and OS updates. Its URLs are in the Secret kube-system/flotilla-receiver-NAME.',
  fields: () => ({ spec: Spec, status: Status.optional() }),
  columns: [
    { name: 'Format', type: 'string', jsonPath: '.spec.format', description: 'Format of the requests.' },
    { name: 'After', type: 'string', jsonPath: '.spec.after', description: 'How long a problem must last.' },
    { name: 'Logs', type: 'boolean', jsonPath: '.spec.includeLogs', description: 'Whether log lines are sent.' },
    { name: 'Status', type: 'string', jsonPath: '.status.conditions[0].reason', description: 'The last result.' },
    { name: 'Queued', type: 'integer', jsonPath: '.status.queued', description: 'Number of waiting messages.' },
    { name: 'Fleet', type: 'string', jsonPath: '.status.fleetName', description: 'Name of the fleet in messages.' },
    { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp', description: 'Time since creation.' },
  ],
  checkName: dnsLabel,
  check: ({ spec }) => checkSpec(spec as z.output<typeof Spec>),
})
export type NotificationReceiver = ObjectOf<typeof NotificationReceiver>

function checkSpec({ after, caBundle }: z.output<typeof Spec>): Violation[] {
  const violations: Violation[] = []
  if (durationOr(after, -1) < 0)
    violations.push({ path: ['spec', 'after'], message: 'must be a duration such as 90s, 5m or 1h30m' })
  if (caBundle !== undefined && !isCaBundle(caBundle))
    violations.push({
      path: ['spec', 'caBundle'],
      message: 'must be PEM certificates, without a key and not in base64',
    })
  return violations
}

export const isWebhookUrl = (text: string): boolean => /^https?:\/\/\S+$/i.test(text) && URL.canParse(text)
