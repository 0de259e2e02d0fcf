/**
 * Responses that share a status code and a reason, and that released servers distinguish only by their message. These
 * wordings are therefore a compatibility contract. A new case gets a reason or a field, not an entry here.
 */

interface Failure {
  readonly message: string
}

/** A 400 for a plain request to an endpoint that serves only upgraded connections. */
export function isUpgradeRequired({ message }: Failure): boolean {
  return /upgrade/i.test(message)
}

/** A 401 that already has a next step, because it concerns a token, a removed machine or the clock. */
export function includesNextStep({ message }: Failure): boolean {
  return /flotilla token create|not valid at this time/.test(message)
}

/** A 401 that has more than the bare message of Kubernetes. */
export function hasUnauthorizedCause({ message }: Failure): boolean {
  return message.startsWith('Unauthorized: ')
}

/** A 403 from RBAC rather than from admission. The wording is that of Kubernetes. */
export function isPermissionDenied({ message }: Failure): boolean {
  return / cannot \w+ resource |attempting to grant/.test(message)
}

/** A 404 for a path that the server does not have, rather than for an object. The wording is that of Kubernetes. */
export function isUnknownPath({ message }: Failure): boolean {
  return message.includes('could not find the requested resource')
}

/** A 422 for a change to an immutable field. The wording is that of Kubernetes. */
export function isImmutableFieldChange({ message }: Failure): boolean {
  return message.includes('immutable')
}

/** A write that failed because the embedded store has no space. Its status is that of any other store outage. */
export function isStoreDiskFull({ message }: Failure): boolean {
  return message.includes('the disk of the store is full')
}

/** A warning or refusal that an Ingress is not served, because another namespace has its host or path. */
export function isForeignRouteConflict(message: string): boolean {
  return message.includes(': an Ingress in another namespace ')
}

/** Whether the diagnosis of a Job reports that it has given up, rather than that one of its pods is failing. */
export function isFailedJobVerdict(verdict: string): boolean {
  return verdict.startsWith('has failed')
}
