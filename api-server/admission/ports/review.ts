/** Decides whether an object may open ports on the machines. Pure. */

import { PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { INGRESS_PORTS } from '../../../lib/domain/ingress/class.ts'
import { formatAllowCommand } from '../../../lib/domain/ports/allowed-ports.ts'
import { type Binding, formatBinding, overlaps } from '../../../lib/domain/ports/bindings.ts'
import { formatClaim } from '../../../lib/domain/ports/claims.ts'
import { createRestrictionLookup } from '../../../lib/domain/ports/reservations.ts'
import { groupBy } from '../../../lib/util/group-by.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Holder, PortUsage } from './usage.ts'

export interface PortRequest {
  readonly object: ApiObject
  /** The bindings that the stored object does not have. */
  readonly added: readonly Binding[]
  readonly isAdministrator: boolean
  /** The ports and addresses that the namespace is allowed to use. */
  readonly allowed: readonly string[]
}

export interface Verdict {
  readonly refusal?: string
  readonly warning?: string
}

interface Conflict {
  readonly binding: Binding
  readonly holder: Holder
}

const MAX_NAMED = 5
const PROXY_PORTS = INGRESS_PORTS.map((port) => formatClaim({ port }))

export function reviewPorts(request: PortRequest, usage: PortUsage): Verdict {
  const { object, added, isAdministrator, allowed } = request
  const ingress = projectOf(object) === undefined ? 'an Ingress' : '"x-flotilla: {host: NAME}"'
  const remedy = `publish another port, or serve HTTP by host name with ${ingress}`

  const needed = isAdministrator ? [] : added.flatMap(createRestrictionLookup(usage.reservations, usage.machines))
  const missing = needed.filter(({ item }) => !allowed.includes(item))
  if (missing.length > 0) {
    const causes = summarize(missing.map(({ message }) => message))
    const command = formatAllowCommand(object.metadata.namespace ?? '', [
      ...allowed,
      ...missing.map(({ item }) => item),
    ])
    return {
      refusal: `${causes}; ${remedy}, or ask an administrator to let this namespace take that traffic: ${command}`,
    }
  }

  const conflicts = findConflicts(request, usage)
  if (conflicts.length > 0) {
    const message = `${summarize(conflicts.map((conflict) => describeConflict(conflict, request)))}; ${remedy}`
    return conflicts.every((conflict) => mayWait(conflict, request)) ? { warning: message } : { refusal: message }
  }

  const displacesProxy = added.some(({ port, address }) => address === undefined && PROXY_PORTS.includes(port))
  if (!displacesProxy) return {}
  return { warning: `while 80 or 443 is published, the built-in proxy serves no Ingress; to avoid that, ${remedy}` }
}

/** Kubernetes lets a Service wait for its port, and Compose does not. */
function mayWait({ binding, holder }: Conflict, { object, isAdministrator, allowed }: PortRequest): boolean {
  if (projectOf(object) !== undefined) return false
  // The object would receive another namespace's traffic as soon as the holder is recreated.
  return isAdministrator || allowed.includes(binding.port) || isInNamespace(holder, object)
}

function findConflicts({ object, added }: PortRequest, { holders, machines }: PortUsage): Conflict[] {
  const rivals = holders.filter((holder) => !isSameApplication(holder, object))
  const byPort = groupBy(rivals, ({ port }) => port)
  return added.flatMap((binding) => {
    const overlapping = byPort.get(binding.port)?.filter((holder) => overlaps(binding, holder)) ?? []
    const occupied = new Set(overlapping.map(({ machine }) => machine))
    const hasFreeMachine = machines.some(({ metadata }) => !occupied.has(metadata.name))
    // The scheduler keeps pods with the same host port apart.
    const isLeftToScheduler = binding.isHostPort && (hasFreeMachine || projectOf(object) === undefined)
    const blocking = overlapping.filter(({ isHostPort }) => !(isHostPort && isLeftToScheduler))
    const holder = blocking.find((each) => !isInNamespace(each, object)) ?? blocking[0]
    return holder ? { binding, holder } : []
  })
}

/** One apply can move a port between the objects of a Compose project. */
function isSameApplication(holder: Holder, object: ApiObject): boolean {
  const other = holder.object
  if (other === undefined || !isInNamespace(holder, object)) return false
  const isSameObject = other.kind === object.kind && other.metadata.name === object.metadata.name
  return isSameObject || (projectOf(object) !== undefined && projectOf(object) === projectOf(other))
}

function describeConflict({ binding, holder }: Conflict, { object, isAdministrator }: PortRequest): string {
  const subject = `the port ${formatBinding(binding)} is in use`
  if (!isAdministrator && !isInNamespace(holder, object)) return `${subject} outside this namespace`
  return `${subject} by ${holder.name}${holder.machine === undefined ? '' : ` on ${holder.machine}`}`
}

function isInNamespace(holder: Holder, { metadata }: ApiObject): boolean {
  return holder.object?.metadata.namespace === metadata.namespace
}

function projectOf({ metadata }: ApiObject): string | undefined {
  return metadata.labels?.[PROJECT_LABEL]
}

function summarize(messages: readonly string[]): string {
  return abbreviateList([...new Set(messages)], MAX_NAMED, '; ')
}
