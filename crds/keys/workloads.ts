/** The keys of pods, Units and their controllers. */
import { annotation, condition, finalizer, type KeyDeclaration } from './declaration.ts'

export const FILL_FROM_IMAGE = 'flotilla.dev/fill-from-image'
/** Every readiness probe of the pod also starts as Docker's health checks do. */
export const IMAGE_HEALTH_CHECK = 'flotilla.dev/image-health-check'
export const RUN_AS_USER = 'flotilla.dev/run-as-user'
export const DOCKER_DNS = 'flotilla.dev/docker-dns'
export const DOCKER_INIT = 'flotilla.dev/init'
export const TMPFS = 'flotilla.dev/tmpfs'
export const FILE_OWNERS = 'flotilla.dev/file-owners'
export const START_ON_ATTACH = 'flotilla.dev/start-on-attach'
export const OWN_NAMES = 'flotilla.dev/own-names'
/** A ReplicaSet or StatefulSet does not replace a pod that has ended under this policy. */
export const RESTART_POLICY = 'flotilla.dev/restart-policy'
export const MACHINE_OF = 'flotilla.dev/machine-of'
export const EXITED_CONDITION = 'flotilla.dev/Exited'
export const INTERRUPTED_CONDITION = 'flotilla.dev/Interrupted'
export const EXITS = 'flotilla.dev/exits'
export const START_EXITED = 'flotilla.dev/start-exited'
export const STOPPED_REPLICAS = 'flotilla.dev/stopped-replicas'
export const REPLACE_ANNOTATION = 'flotilla.dev/replace'
/** Unlike in Kubernetes, preemption uses the Eviction API, which enforces the budgets. */
export const PREEMPTION_ANNOTATION = 'flotilla.dev/preemption'
export const CRON_JOB_NAME = 'flotilla.dev/cronjob-name'
/** A CronJob's status has no field for it, and some clients reject unknown fields. */
export const LAST_FAILED_RUN = 'flotilla.dev/last-failed-run'
/** It keeps an orphaned instance of a Global unit from becoming a set itself. */
export const INSTANCE_OF = 'flotilla.dev/instance-of'
export const PROBE_CHANGED_ANNOTATION = 'flotilla.dev/probe-changed'
export const PREVIOUSLY_EXITED_ANNOTATION = 'flotilla.dev/rested-before'
/**
 * Added before any machine may claim the unit. Otherwise a new Unit with the same name could start while the old one is
 * still stopping.
 */
export const ROLLOUT_FINALIZER = 'flotilla.dev/rollout'
export const STOPPED_FINALIZER = 'flotilla.dev/stopped'

// biome-ignore lint/complexity/noExcessiveLinesPerFunction: a table
export function declareWorkloadKeys(): KeyDeclaration[] {
  return [
    annotation(
      FILL_FROM_IMAGE,
      { on: ['Pod'], writers: ['user', 'command'], value: 'list', undo: 'restore', isPublic: true },
      "The pod's volumes that are filled from the image if they are new and empty.",
    ),
    annotation(
      IMAGE_HEALTH_CHECK,
      { on: ['Pod'], writers: ['user', 'command'], value: 'json', undo: 'restore', isPublic: true },
      "Makes the image's `HEALTHCHECK` the readiness probe of each container that has none, and overrides its timing.",
    ),
    annotation(
      RUN_AS_USER,
      { on: ['Pod'], writers: ['user', 'command'], value: 'text', undo: 'restore', isPublic: true },
      'The immutable `USER[:GROUP]`, by name or number, of each container that has no `runAsUser`.',
    ),
    annotation(
      DOCKER_DNS,
      { on: ['Pod'], writers: ['user', 'command'], value: 'boolean', undo: 'restore', isPublic: true },
      "DNS also answers at 127.0.0.11, and resolves the namespace's names without a search domain.",
    ),
    annotation(
      DOCKER_INIT,
      { on: ['Pod'], writers: ['user', 'command'], value: 'boolean', undo: 'restore', isPublic: true },
      "Docker's init is process 1 of each container that has a process namespace of its own.",
    ),
    annotation(
      TMPFS,
      { on: ['Pod'], writers: ['user', 'command'], value: 'json', undo: 'restore', isPublic: true },
      "Mount options by path; an in-memory `emptyDir` there becomes the container's own tmpfs.",
    ),
    annotation(
      FILE_OWNERS,
      { on: ['Pod'], writers: ['user', 'command'], value: 'json', undo: 'restore', isPublic: true },
      '`UID:GID:MODE` by path, for the files and directories of Secrets that are mounted with a `subPath`.',
    ),
    annotation(
      START_ON_ATTACH,
      { on: ['Pod'], writers: ['user', 'command'], value: 'boolean', undo: 'restore', isPublic: true },
      'The only container starts when a client attaches, and that client gets its exit code.',
    ),
    annotation(
      OWN_NAMES,
      { on: ['Pod'], writers: ['user', 'command'], value: 'list', undo: 'restore', isPublic: true },
      "Names that resolve to the pod's own address, so that its programs can listen on them.",
    ),
    annotation(
      RESTART_POLICY,
      { on: ['Pod'], writers: ['user', 'command'], value: 'text', undo: 'restore', isPublic: true },
      "`no`, `on-failure` or `on-failure:N`, which replaces `Always` or `OnFailure` for a container's own exits.",
    ),
    annotation(
      MACHINE_OF,
      { on: ['Pod'], writers: ['user'], value: 'text', undo: 'restore', isPublic: true },
      'The Units on whose machine the pod must run, separated by commas or spaces.',
    ),
    condition(
      EXITED_CONDITION,
      { on: ['Pod'], writers: ['agent'] },
      'The containers have exited by themselves, and their restart policy leaves them stopped.',
    ),
    condition(
      INTERRUPTED_CONDITION,
      { on: ['Pod'], writers: ['agent'] },
      'Its transition time is when a shutdown or a failure of the host or Docker last stopped a container.',
    ),
    annotation(
      EXITS,
      { on: ['Deployment', 'ReplicaSet', 'StatefulSet'], writers: ['controller'], value: 'json', undo: 'forget' },
      'The replicas that have ended by themselves, and are not replaced.',
    ),
    annotation(
      START_EXITED,
      {
        on: ['Deployment', 'ReplicaSet', 'StatefulSet', 'Job'],
        writers: ['command', 'controller'],
        value: 'list',
        undo: 'forget',
      },
      'The UIDs of exited pods whose replicas are to start again.',
    ),
    annotation(
      STOPPED_REPLICAS,
      { on: ['Deployment', 'ReplicaSet', 'StatefulSet'], writers: ['command'], value: 'integer', undo: 'restore' },
      'The number of replicas that a start restores, after the console has stopped a workload outside Compose.',
    ),
    annotation(
      REPLACE_ANNOTATION,
      { on: ['Pod'], writers: ['controller'], value: 'boolean', undo: 'restore' },
      'The ReplicaSet creates another pod, and deletes this one when that is available.',
    ),
    annotation(
      PREEMPTION_ANNOTATION,
      { on: ['Eviction'], writers: ['controller'], value: 'boolean', undo: 'none' },
      'The scheduler evicts the pod to make room for another.',
    ),
    annotation(
      CRON_JOB_NAME,
      { on: ['Pod'], writers: ['controller'], value: 'name', undo: 'restore' },
      "The CronJob of the pod's Job.",
    ),
    annotation(
      LAST_FAILED_RUN,
      { on: ['CronJob'], writers: ['controller'], value: 'json', undo: 'forget', isPublic: true },
      'The last failed run, if its Job does not remain as evidence.',
    ),
    annotation(
      INSTANCE_OF,
      { on: ['Unit'], writers: ['controller'], value: 'name', undo: 'restore' },
      'The parent of an instance.',
    ),
    annotation(
      PROBE_CHANGED_ANNOTATION,
      { on: ['Unit'], writers: ['controller'], value: 'boolean', undo: 'restore' },
      "The instance's last update changed the probe of a running process.",
    ),
    annotation(
      PREVIOUSLY_EXITED_ANNOTATION,
      { on: ['Unit'], writers: ['controller'], value: 'boolean', undo: 'restore' },
      'The instance was skipped or had exited before its update, so the same result does not block the rollout.',
    ),
    finalizer(
      STOPPED_FINALIZER,
      { on: ['Unit'], writers: ['controller'] },
      'Keeps an exclusive Unit until no machine holds it.',
    ),
    finalizer(
      ROLLOUT_FINALIZER,
      { on: ['Rollout'], writers: ['controller'] },
      'Keeps a deleted Rollout until its changes are reverted.',
    ),
  ]
}
