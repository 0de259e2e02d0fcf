/** The labels of the containers that the agent creates in Docker. */
import { dockerLabel, type KeyDeclaration } from './declaration.ts'

/** The labels that tie a container to its pod. */
export const LABEL = {
  uid: 'flotilla.dev/pod-uid',
  name: 'flotilla.dev/pod-name',
  namespace: 'flotilla.dev/pod-namespace',
  container: 'flotilla.dev/container',
  attempt: 'flotilla.dev/attempt',
  sandbox: 'flotilla.dev/sandbox',
  address: 'flotilla.dev/address',
  image: 'flotilla.dev/image',
  hash: 'flotilla.dev/hash',
  resizedAt: 'flotilla.dev/resized-at',
  podCgroup: 'flotilla.dev/pod-cgroup',
} as const
/**
 * Absent on sandboxes from agents before 0.2.0, which neither checked security fields nor wrote the DNS files. Up to
 * version 2, Docker provided the pod network.
 */
export const SANDBOX_VERSION_LABEL = 'flotilla.dev/sandbox-version'
/** Absent on containers from agents up to 0.2.0. They may have lost a process long ago, and are left running. */
export const OOM_GROUP_LABEL = 'flotilla.dev/oom-group'
export const HEALTH_CHECK_LABEL = 'flotilla.dev/health-check'
export const RESTORE_TEST_LABEL = 'flotilla.dev/restore-test'

export function declareContainerKeys(): KeyDeclaration[] {
  return [
    dockerLabel(
      LABEL.uid,
      { on: ['Docker container', 'Docker volume'], writers: ['agent'], value: 'uid', isPublic: true },
      'The pod.',
    ),
    dockerLabel(LABEL.name, { on: ['Docker container'], writers: ['agent'], value: 'name' }, "The pod's name."),
    dockerLabel(
      LABEL.namespace,
      { on: ['Docker container'], writers: ['agent'], value: 'name' },
      "The pod's namespace.",
    ),
    dockerLabel(
      LABEL.container,
      { on: ['Docker container'], writers: ['agent'], value: 'name' },
      "The container's name in the pod; absent on a sandbox.",
    ),
    dockerLabel(
      LABEL.attempt,
      { on: ['Docker container'], writers: ['agent'], value: 'integer' },
      'The start attempt, counted from 0.',
    ),
    dockerLabel(
      LABEL.sandbox,
      { on: ['Docker container'], writers: ['agent'], value: 'text' },
      'The ID of the sandbox whose network namespace the container joins.',
    ),
    dockerLabel(
      LABEL.address,
      { on: ['Docker container'], writers: ['agent'], value: 'text' },
      "A sandbox's address in the pod network, in CIDR notation; absent where Docker provides the network.",
    ),
    dockerLabel(
      LABEL.image,
      { on: ['Docker container'], writers: ['agent'], value: 'text' },
      "The image's name in the pod, if the container was created from an ID instead.",
    ),
    dockerLabel(
      LABEL.hash,
      { on: ['Docker container'], writers: ['agent'], value: 'text' },
      "A hash of the container's spec, whose change replaces the container.",
    ),
    dockerLabel(
      LABEL.resizedAt,
      { on: ['Docker container'], writers: ['agent'], value: 'integer' },
      'Identifies the latest resize that required a restart when the container was created.',
    ),
    dockerLabel(
      LABEL.podCgroup,
      { on: ['Docker container'], writers: ['agent'], value: 'text' },
      "A sandbox's cgroup parent, in which the pod's containers share its pod-level resources.",
    ),
    dockerLabel(
      SANDBOX_VERSION_LABEL,
      { on: ['Docker container'], writers: ['agent'], value: 'integer' },
      "The version of the sandbox's setup.",
    ),
    dockerLabel(
      OOM_GROUP_LABEL,
      { on: ['Docker container'], writers: ['agent'], value: 'boolean' },
      'If one process of the container is killed for lack of memory, so are all others.',
    ),
    dockerLabel(
      HEALTH_CHECK_LABEL,
      { on: ['Docker container'], writers: ['agent'], value: 'json' },
      "The image's `HEALTHCHECK`, so that a restarted agent needs no image; empty if it has none.",
    ),
    dockerLabel(
      RESTORE_TEST_LABEL,
      { on: ['Docker container'], writers: ['agent'], value: 'uid' },
      'The RestoreTest that runs the container.',
    ),
  ]
}
