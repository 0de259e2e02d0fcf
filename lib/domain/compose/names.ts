/** The names and labels of a Compose project's objects. Pure. */

import { createHash } from 'node:crypto'
import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import type { Metadata, OwnerReference } from '../../../crds/kind/kind.ts'
import { MANAGED_BY, MANAGED_BY_LABEL, SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { checkLabelValue } from '../../../crds/kubernetes/shared/names.ts'

export { SERVICE_LABEL }

export type Labels = Readonly<Record<string, string>>

const MAX_LABEL_LENGTH = 63
/** Leaves room for the suffixes of revisions, pods and the service's other objects. */
const MAX_WORKLOAD_NAME_LENGTH = 45
const DIGEST_LENGTH = 6

/** Converts any text to a DNS label. One that is too long ends in a digest, so that it stays unique. */
export function toObjectName(text: string, maxLength = MAX_LABEL_LENGTH): string {
  const label = (text.toLowerCase().match(/[a-z0-9]+/g) ?? []).join('-')
  if (label !== '' && label.length <= maxLength) return label
  const digest = createHash('sha256').update(text).digest('hex').slice(0, DIGEST_LENGTH)
  return `${label.slice(0, maxLength - DIGEST_LENGTH - 1) || 'x'}-${digest}`
}

export function namespaceName(projectName: string): string {
  return toObjectName(projectName)
}

/** The name of a service's workload and of its Service, which must start with a letter. */
export function workloadName(serviceName: string): string {
  const startsWithLetter = /^[a-z]/.test(toObjectName(serviceName))
  return toObjectName(startsWithLetter ? serviceName : `service-${serviceName}`, MAX_WORKLOAD_NAME_LENGTH)
}

/** The labels of every object of the project. */
export function projectLabels(projectName: string): Labels {
  return { [MANAGED_BY_LABEL]: MANAGED_BY, [PROJECT_LABEL]: toLabelValue(projectName) }
}

/** Selects the pods of a service, and labels its objects. */
export function serviceLabels(projectName: string, serviceName: string): Labels {
  return { ...projectLabels(projectName), [SERVICE_LABEL]: toLabelValue(serviceName) }
}

function toLabelValue(name: string): string {
  return checkLabelValue(name).length === 0 ? name : toObjectName(name)
}

/** Whether `path` is `directory` or below it. Both are absolute and normalized. */
export function isWithin(path: string, directory: string): boolean {
  return path === directory || path.startsWith(directory.endsWith('/') ? directory : `${directory}/`)
}

/** Ends the name of the Service that publishes a service's ports. */
export const PUBLISHED_SUFFIX = '-published'

/** The Lease that a deployment or a command holds while it changes the project. */
export const LOCK_NAME = 'flotilla-compose'

/** An object with an owner does not keep `delete` or a revert from removing the namespace. */
export function ownedByNamespace({ name, uid = '' }: Metadata): OwnerReference[] {
  return [{ apiVersion: 'v1', kind: 'Namespace', name, uid }]
}
