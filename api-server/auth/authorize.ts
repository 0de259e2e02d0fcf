/**
 * Authorizes requests by the fixed roles, with Kubernetes' attributes and messages. If a decision depends on the
 * object, it carries a condition, which the registry checks with `meetsCondition` inside its read-modify-write.
 */

import { type Identity, machineOf } from '../../crds/access/identity.ts'
import { changesOnlyTestResult } from '../../crds/backup/restore-test.ts'
import { DIRECTORY_MACHINE } from '../../crds/keys/volumes.ts'
import type { PersistentVolume } from '../../crds/kubernetes/index.ts'
import { changesOnlyReport, isCheckRequest, isMachineRecord } from '../../crds/machine/data-copy.ts'
import { changesOnlyDirectoryState } from '../../crds/machine/volume-directories.ts'
import { changesOnlyProgress } from '../../crds/machine/volume-transfer.ts'
import { userVolumeMachine } from '../../lib/domain/data-copies/volume-affinity.ts'
import { type Condition, type PathRule, type ResourceRule, rolesOf, SUPERUSER } from './fixed-roles.ts'
import { isAllowedMirror, isMirrorOn } from './mirror-restrictions.ts'

export interface ResourceAttributes {
  /** get, list, watch, create, update, patch, delete, deletecollection. */
  readonly verb: string
  /** '' is the core group. */
  readonly group: string
  readonly resource: string
  readonly subresource?: string | undefined
  /** Absent or '' for cluster-scoped kinds and for lists over all namespaces. */
  readonly namespace?: string | undefined
  /** Absent or '' for collections. */
  readonly name?: string | undefined
  /** The comma-separated terms of the request's field selector. */
  readonly selectorTerms?: readonly string[] | undefined
  readonly path?: undefined
}

export interface PathAttributes {
  /** The HTTP method in lower case. */
  readonly verb: string
  /** Without the query. */
  readonly path: string
}

export type Attributes = ResourceAttributes | PathAttributes

/** If `condition` is set, the object must also meet it. `reason` may be empty. */
export interface Allowed {
  readonly allowed: true
  readonly reason: string
  readonly condition?: Condition
}

/** The `reason` of a denial is the full message of the 403. */
export type Decision = Allowed | { readonly allowed: false; readonly reason: string }

/** The fields that conditions read. */
export interface ConditionSubject {
  readonly metadata?:
    | {
        readonly name?: string | undefined
        readonly deletionTimestamp?: string | undefined
        readonly annotations?: Record<string, string>
        readonly ownerReferences?: readonly { readonly kind: string; readonly name: string }[]
      }
    | undefined
  readonly spec?:
    | {
        readonly machineName?: string | undefined
        readonly nodeName?: string | undefined
        readonly serviceAccountName?: string | undefined
        readonly volumeName?: string | undefined
        readonly unitName?: string | undefined
        readonly parent?: string | undefined
        readonly cidr?: string | undefined
        readonly persistentVolumeReclaimPolicy?: string | undefined
      }
    | undefined
  readonly status?: Readonly<Partial<Record<'machineName' | 'sourceMachine' | 'phase', string | undefined>>> | undefined
}

export function authorize(identity: Identity, attributes: Attributes): Decision {
  return decideByRole(identity, attributes) ?? { allowed: false, reason: forbiddenMessage(identity, attributes) }
}

/** Returns undefined if no fixed role allows the request. */
export function decideByRole(identity: Identity, attributes: Attributes): Allowed | undefined {
  const roles = rolesOf(identity)
  if (attributes.path !== undefined) {
    const allowed = roles.some((role) => role.paths.some((rule) => pathMatches(rule, attributes)))
    return allowed ? allow(identity) : undefined
  }
  let conditional: Condition | undefined
  for (const role of roles)
    for (const rule of role.resources) {
      if (!resourceMatches(rule, attributes)) continue
      if (rule.condition === undefined) return allow(identity)
      conditional ??= rule.condition
    }
  return conditional && allow(identity, conditional)
}

/**
 * Whether the caller may act on `object`: the stored object for an update or patch (never the submitted one), and the
 * submitted object for a create.
 */
export function meetsCondition(identity: Identity, condition: Condition, object: ConditionSubject): boolean {
  if (condition === 'requests-check') return true
  if (condition === 'holds-unit') return ownsUnit(identity, object)
  if (condition === 'own-subnet') return ownsSubnet(identity, object)
  const machine = machineOf(identity)
  const { metadata, spec, status } = object
  if (machine === undefined) return false
  if (condition === 'stores-copy') return spec?.machineName === machine
  if (condition === 'holds-pod') return spec?.nodeName === machine
  if (condition === 'holds-backup' || condition === 'runs-test')
    return status?.machineName === machine && (status.phase === 'Pending' || status.phase === 'Running')
  // The source of a Unit's move reports that it has set the state aside.
  if (condition === 'receives-transfer')
    return status?.machineName === machine || (spec?.unitName !== undefined && status?.sourceMachine === machine)
  if (condition === 'own-mirror') return isMirrorOn(machine, object)
  // A machine may only confirm a requested deletion, or delete its own mirror pod.
  if (condition === 'ends-pod')
    return spec?.nodeName === machine && (metadata?.deletionTimestamp !== undefined || isMirrorOn(machine, object))
  if (condition === 'holds-volume') return findVolumeMachine(object) === machine
  // A machine confirms that it removed the directory of a released volume.
  if (condition === 'ends-volume')
    return (
      metadata?.annotations?.[DIRECTORY_MACHINE] === machine &&
      spec?.persistentVolumeReclaimPolicy === 'Delete' &&
      status?.phase === 'Released'
    )
  return metadata?.name === machine
}

/**
 * Whether the caller may change `current` to `next`; both are the same object for a create. A machine cannot give away
 * its subnet or take another's. A new subnet lease must be named after its CIDR, which prevents duplicates.
 */
export function isTransitionAllowed(
  identity: Identity,
  condition: Condition,
  current: ConditionSubject,
  next: ConditionSubject,
): boolean {
  if (condition === 'holds-volume') return changesOnlyDirectoryState(current, next)
  if (condition === 'receives-transfer') return changesOnlyProgress(current, next)
  if (condition === 'stores-copy') return next === current ? isMachineRecord(next) : changesOnlyReport(current, next)
  if (condition === 'requests-check') return isCheckRequest(current.status, next.status)
  if (condition === 'runs-test') return changesOnlyTestResult(current.status, next.status)
  if (condition === 'own-mirror') return isAllowedMirror(machineOf(identity) ?? '', next)
  if (condition !== 'own-subnet') return true
  const isCalledRight = next !== current || next.metadata?.name === next.spec?.cidr?.replace('/', '-')
  return isCalledRight && ownsSubnet(identity, next) && next.spec?.cidr === current.spec?.cidr
}

function findVolumeMachine(volume: ConditionSubject): string | undefined {
  return (
    volume.metadata?.annotations?.[DIRECTORY_MACHINE] ?? (volume.spec && userVolumeMachine(volume as PersistentVolume))
  )
}

/** Whether the unit is assigned to the machine or still runs on it. */
export function ownsUnit(identity: Identity, unit: ConditionSubject): boolean {
  const machine = machineOf(identity)
  return machine !== undefined && (unit.spec?.machineName === machine || unit.status?.machineName === machine)
}

/** Only leased subnets have an owner; root subnets do not. */
function ownsSubnet(identity: Identity, { spec }: ConditionSubject): boolean {
  return spec?.parent !== undefined && spec.machineName === machineOf(identity)
}

/** The message of a 403, worded as in kube-apiserver. */
export function forbiddenMessage(identity: Identity, attributes: Attributes): string {
  const user = `User ${JSON.stringify(identity.user)}`
  if ('path' in attributes)
    return `forbidden: ${user} cannot ${attributes.verb} path ${JSON.stringify(attributes.path)}`
  const { verb, group, resource, subresource, namespace, name } = attributes
  const kind = group ? `${resource}.${group}` : resource
  const what = name ? `${kind} ${JSON.stringify(name)}` : kind
  const full = JSON.stringify(subresource ? `${resource}/${subresource}` : resource)
  const where = namespace ? `in the namespace ${JSON.stringify(namespace)}` : 'at the cluster scope'
  return `${what} is forbidden: ${user} cannot ${verb} resource ${full} in API group ${JSON.stringify(group)} ${where}`
}

/** Superusers get no reason. */
function allow(identity: Identity, condition?: Condition): Allowed {
  const reason = rolesOf(identity).includes(SUPERUSER) ? '' : `the role of ${identity.user} allows it`
  return condition ? { allowed: true, reason: `${reason} if ${condition}`, condition } : { allowed: true, reason }
}

function resourceMatches(rule: ResourceRule, requested: ResourceAttributes): boolean {
  return (
    matches(rule.verbs, requested.verb) &&
    matches(rule.groups, requested.group) &&
    matches(rule.resources, requested.resource) &&
    matches(rule.subresources, requested.subresource ?? '') &&
    matches(rule.namespaces, requested.namespace ?? '') &&
    (rule.selector === undefined || requested.selectorTerms?.includes(rule.selector) === true) &&
    (rule.names === undefined || rule.names.includes(requested.name ?? '')) // no '*' here: it could be an object's name
  )
}

function pathMatches(rule: PathRule, { verb, path }: PathAttributes): boolean {
  return matches(rule.verbs, verb) && rule.paths.some((allowed) => pathIsUnder(allowed, path))
}

function pathIsUnder(allowed: string, path: string): boolean {
  return allowed.endsWith('*') ? path.startsWith(allowed.slice(0, -1)) : path === allowed
}

function matches(allowed: readonly string[] | undefined, value: string): boolean {
  return allowed === undefined || allowed.includes('*') || allowed.includes(value)
}
