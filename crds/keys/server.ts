/** The keys of servers, kubeconfigs, migrations, Events and notifications. */
import { annotation, identifier, type KeyDeclaration } from './declaration.ts'

export const SERVER_STATUS_ANNOTATION = 'flotilla.dev/server-status'
export const KUBECONFIG_EXTENSION = 'flotilla.dev/fleet'
export const INACTIVE = 'flotilla.dev/inactive'
export const USER_ANNOTATION = 'flotilla.dev/user'
export const DIFF_ANNOTATION = 'flotilla.dev/diff'
export const PROGRAM_HASH = 'flotilla.dev/program-hash'
export const RESTART_NUMBER = 'flotilla.dev/restart-number'
export const RECEIVER_SECRET_TYPE = 'flotilla.dev/notification-receiver'

export function declareServerKeys(): KeyDeclaration[] {
  return [
    annotation(
      SERVER_STATUS_ANNOTATION,
      { on: ['Lease'], writers: ['server'], value: 'json', undo: 'none' },
      "A server's version, disk space and certificates.",
    ),
    identifier(
      KUBECONFIG_EXTENSION,
      { on: ['kubeconfig'], writers: ['command'] },
      'The extension that records the fleet and server of a cluster entry.',
    ),
    annotation(
      INACTIVE,
      {
        on: [
          'Ingress',
          'Namespace',
          'MutatingWebhookConfiguration',
          'ValidatingWebhookConfiguration',
          'ValidatingAdmissionPolicy',
          'ResourceQuota',
          'LimitRange',
          'HorizontalPodAutoscaler',
          'APIService',
        ],
        writers: ['server', 'user'],
        value: 'boolean',
        undo: 'restore',
        isPublic: true,
      },
      'An earlier release ignored this policy, and it has no effect until the annotation is removed.',
    ),
    annotation(
      USER_ANNOTATION,
      { on: ['Event'], writers: ['server'], value: 'text', undo: 'none', isPublic: true },
      'The user who made the change that the Event reports.',
    ),
    annotation(
      DIFF_ANNOTATION,
      { on: ['Event'], writers: ['server'], value: 'text', undo: 'none', isPublic: true },
      "The lines that a user's change has altered.",
    ),
    annotation(
      PROGRAM_HASH,
      { on: ['Event'], writers: ['controller'], value: 'text', undo: 'none' },
      'A hash of the template or spec of the workload whose failures the Event counts.',
    ),
    annotation(
      RESTART_NUMBER,
      { on: ['Event'], writers: ['controller'], value: 'integer', undo: 'none' },
      'The restart number of the latest failure that the Event counts.',
    ),
    identifier(
      RECEIVER_SECRET_TYPE,
      { on: ['Secret'], writers: ['command', 'server'] },
      'The type of the Secrets of notifications, which have no history and cause no Events.',
    ),
  ]
}
