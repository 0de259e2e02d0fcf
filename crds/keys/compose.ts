/** The keys of the objects that are generated from a Compose project. */
import { annotation, type KeyDeclaration, label } from './declaration.ts'

export const PROJECT_LABEL = 'flotilla.dev/compose-project'
export const ONE_OFF_LABEL = 'flotilla.dev/compose-one-off'
export const NETWORK_PREFIX = 'network.flotilla.dev/'
export const EXTERNAL_NETWORK_PREFIX = 'external-network.flotilla.dev/'
/** Namespaces that admit each other resolve the names of each other's Services in that network. */
export const SHARED_NETWORKS = 'flotilla.dev/networks'
export const CONFIG_HASH = 'flotilla.dev/compose-config-hash'
/** `CONFIG_HASH` does not cover it. */
export const RECREATION = 'flotilla.dev/compose-recreation'
export const ALLOW_MULTIPLE_WRITERS = 'flotilla.dev/allow-multiple-writers'
export const COMPOSE_STOPPED_REPLICAS = 'flotilla.dev/compose-stopped-replicas'
export const PROJECT_DIRECTORY = 'flotilla.dev/compose-directory'
export const COMPOSE_OVERRIDES = 'flotilla.dev/compose-overrides'
export const ENV_FILE_VARIABLES = 'flotilla.dev/compose-env-file-variables'
export const UNSET_VARIABLES = 'flotilla.dev/compose-unset-variables'
export const SET_VARIABLES = 'flotilla.dev/compose-set-variables'
export const ROLLBACK_IMAGES = 'flotilla.dev/compose-rollback-images'
/** It outlasts the evicted pods and the controller's process. */
export const DISPLACEMENT = 'flotilla.dev/compose-displacement'

export function declareComposeKeys(): KeyDeclaration[] {
  return [
    label(
      PROJECT_LABEL,
      { on: ['any kind'], writers: ['command'], value: 'text' },
      'The Compose project that the object belongs to.',
    ),
    label(
      ONE_OFF_LABEL,
      { on: ['any kind'], writers: ['command'], value: 'text' },
      'The service of the `compose run` that created the object.',
    ),
    label(
      NETWORK_PREFIX,
      { on: ['Pod'], writers: ['command'], value: 'boolean' },
      "The pod is a member of the project's network with this key.",
    ),
    label(
      EXTERNAL_NETWORK_PREFIX,
      { on: ['Pod', 'Namespace'], writers: ['user', 'command'], value: 'boolean', isPublic: true },
      'The pod is a member of the shared network with this name, or the namespace may join it.',
    ),
    annotation(
      SHARED_NETWORKS,
      { on: ['Service'], writers: ['command'], value: 'json', undo: 'restore' },
      "The names of the Service's shared networks, each with selectors of the namespaces that it admits.",
    ),
    annotation(
      CONFIG_HASH,
      { on: ['Pod'], writers: ['command'], value: 'text', undo: 'restore' },
      "A hash of the service's configuration, which tells its current pods from earlier ones.",
    ),
    annotation(
      RECREATION,
      { on: ['Pod'], writers: ['command'], value: 'integer', undo: 'restore' },
      "How often `--force-recreate` has replaced the service's pods.",
    ),
    annotation(
      ALLOW_MULTIPLE_WRITERS,
      {
        on: ['Deployment', 'ReplicaSet', 'StatefulSet'],
        writers: ['user'],
        value: 'boolean',
        undo: 'restore',
        isPublic: true,
      },
      'Allows several replicas of a Compose service to write to one volume.',
    ),
    annotation(
      COMPOSE_STOPPED_REPLICAS,
      { on: ['Deployment', 'ReplicaSet', 'StatefulSet'], writers: ['command'], value: 'integer', undo: 'restore' },
      'The number of replicas that a start of the stopped service restores.',
    ),
    annotation(
      PROJECT_DIRECTORY,
      {
        on: ['Namespace', 'NetworkPolicy', 'PersistentVolumeClaim'],
        writers: ['command'],
        value: 'text',
        undo: 'restore',
      },
      'The directory from which the project was last changed.',
    ),
    annotation(
      COMPOSE_OVERRIDES,
      { on: ['NetworkPolicy', 'ConfigMap'], writers: ['command'], value: 'text', undo: 'restore' },
      'The Compose files after the first, one per line.',
    ),
    annotation(
      ENV_FILE_VARIABLES,
      { on: ['NetworkPolicy', 'ConfigMap'], writers: ['command'], value: 'text', undo: 'restore' },
      'The names of the variables that an env file has set, one per line.',
    ),
    annotation(
      UNSET_VARIABLES,
      { on: ['NetworkPolicy', 'ConfigMap'], writers: ['command'], value: 'text', undo: 'restore' },
      'The names of the variables that were not set, one per line.',
    ),
    annotation(
      SET_VARIABLES,
      { on: ['ConfigMap'], writers: ['command'], value: 'text', undo: 'restore' },
      'The variables that had a value when a service was taken down, as lines of `SERVICE=VARIABLE`.',
    ),
    annotation(
      ROLLBACK_IMAGES,
      { on: ['Secret'], writers: ['command'], value: 'list', undo: 'none' },
      'The images of the revision that `compose rollback` restores, which the server keeps.',
    ),
    annotation(
      DISPLACEMENT,
      { on: ['Namespace'], writers: ['controller'], value: 'json', undo: 'forget' },
      'The latest period in which the fleet displaced services of the project, and the services restarted since.',
    ),
  ]
}
