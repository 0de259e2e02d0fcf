/** Annotations that turn on behavior which Docker has and Kubernetes lacks. Compose projects depend on them. */

/** On a pod: comma-separated names of its volumes. Each is filled from the image if it is new and empty. */
export const FILL_FROM_IMAGE = 'flotilla.dev/fill-from-image'

/**
 * On a pod: the image's HEALTHCHECK is the readiness probe of each container that has none. The value is a JSON object,
 * whose optional `periodSeconds`, `timeoutSeconds` and `failureThreshold` override the image's settings.
 */
export const IMAGE_HEALTH_CHECK = 'flotilla.dev/image-health-check'

/** On a pod: the `USER[:GROUP]`, by name or number, of each container that has no `runAsUser`. */
export const RUN_AS_USER = 'flotilla.dev/run-as-user'

/** On a Service: comma-separated additional DNS names within its namespace. They may contain `_` and dots. */
export const SERVICE_ALIASES = 'flotilla.dev/aliases'
