/** Decides which entries a user sees, and with which description. */
import { Machine, Secret, Unit } from '../../crds/index.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { CONTROL_PLANE, type ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import type { TimelineEntry } from '../../lib/domain/timeline/api.ts'
import type { Permissions } from '../diagnosis/diagnosis-service.ts'
import type { Registry } from '../registry/registry.ts'
import { findScope, namespaceOf, type StoredDescription, type StoredEntry } from './pages.ts'

/** The namespaced resources that the diagnosis reads and the `view` role covers. */
const VIEWED = new Set([
  ...['pods', 'deployments', 'replicasets', 'statefulsets', 'daemonsets', 'jobs', 'cronjobs', 'replicationcontrollers'],
  ...['services', 'endpointslices', 'ingresses', 'networkpolicies', 'horizontalpodautoscalers', 'poddisruptionbudgets'],
  ...['events', 'persistentvolumeclaims', 'volumebackups', 'volumetransfers', 'datacopies', 'restoretests'],
  'rollouts',
])
const HIDDEN: StoredDescription = {
  reason: 'Unhealthy',
  summary: 'is unhealthy',
  cause: 'the cause cannot be read with your permissions',
}

const isViewed = (kind: Kind): boolean => VIEWED.has(kind.plural) && !kind.structure && !kind.metricsFor

/** The permissions with which a problem is described for tenants. `quotes` protects Secrets and custom resources. */
export function tenantPermissions(tenant: string): Permissions {
  const isCovered = (kind: Kind): boolean => isViewed(kind) || kind.plural === 'secrets' || kind.structure !== undefined
  return { canRead: (kind, namespace) => namespace === tenant && isCovered(kind), canSeeServers: false }
}

/** Whether nothing else could be recorded during the entry, which every user needs to know. */
export function isInterruption({ type, object, reason }: TimelineEntry): boolean {
  return type === 'Gap' || (object.kind === CONTROL_PLANE && reason === 'StoreUnavailable')
}

function describeSpread({ machine, ...description }: StoredDescription): StoredDescription {
  const spread = `${machine ? `it began on ${machine}, and` : 'it'} later affected other machines`
  return { ...description, cause: [description.cause, spread].filter(Boolean).join('; ') }
}

/** One request's view of the timeline. */
export class Visibility {
  readonly #registry: Registry
  readonly #permissions: Permissions
  readonly #memo = new Map<string, unknown>()

  constructor(registry: Registry, permissions: Permissions) {
    this.#registry = registry
    this.#permissions = permissions
  }

  /** The history of a deleted namespace remains only for users who may read all namespaces. */
  canSeeScope(scope: string): boolean {
    const namespace = namespaceOf(scope)
    if (namespace === undefined || this.#canView(undefined)) return true
    return this.#memoize(`scope ${scope}`, () => scope === findScope(this.#registry, namespace))
  }

  /** Undefined if the entry is hidden. */
  present(entry: StoredEntry): TimelineEntry | undefined {
    if (!this.#canSee(entry)) return undefined
    // An outage ends when the object serves, even if the diagnosis does not yet consider it recovered.
    const end = entry.end ?? entry.servingSince
    const { type, object, start, pauses, user, count, isDown } = entry
    const description = this.#describe(entry)
    const { reason, summary, cause, machine } = entry.hasSpread ? describeSpread(description) : description
    return { type, object, start, end, pauses, reason, summary, cause, machine, user, count, isDown }
  }

  #canSee(entry: StoredEntry): boolean {
    const { namespace, name } = entry.object
    if (isInterruption(entry)) return namespace === undefined || this.#canList({ kind: 'Pod' }, namespace)
    if (this.#canList(entry.object, namespace)) return true
    const kind = this.#findKind(entry.object)
    if (kind === undefined) return false
    return this.#memoize(`get ${kind.key} ${namespace} ${name}`, () => this.#permissions.canRead(kind, namespace, name))
  }

  #describe(entry: StoredEntry): StoredDescription {
    const { object, quotes, forTenants, secretCause } = entry
    if (secretCause && this.#canList(Secret, object.namespace)) return { ...entry, cause: secretCause }
    const seesFleet = this.#canView(undefined) && this.#canList(Machine) && this.#canList(Unit)
    if (quotes === undefined) return seesFleet ? entry : (forTenants ?? entry)
    if (seesFleet && this.#canList(quotes)) return entry
    const isTenant =
      forTenants?.quotes && this.#canView(object.namespace) && this.#canList(forTenants.quotes, object.namespace)
    return isTenant ? forTenants : HIDDEN
  }

  #canView(namespace: string | undefined): boolean {
    return this.#memoize(`view ${namespace}`, () =>
      this.#registry.feed.kinds.builtIn.filter(isViewed).every((kind) => this.#canList(kind, namespace)),
    )
  }

  #canList(type: Pick<ObjectRef, 'kind' | 'group'>, namespace?: string): boolean {
    return this.#memoize(`list ${type.kind} ${type.group} ${namespace}`, () => {
      const kind = this.#findKind(type)
      if (kind) return this.#permissions.canRead(kind, namespace)
      return type.kind === CONTROL_PLANE && !type.group && this.#permissions.canSeeServers
    })
  }

  #findKind({ kind, group = '' }: Pick<ObjectRef, 'kind' | 'group'>): Kind | undefined {
    return this.#memoize(`kind ${kind} ${group}`, () =>
      this.#registry.feed.kinds.all.find((each) => each.kind === kind && each.group === group),
    )
  }

  #memoize<T>(key: string, compute: () => T): T {
    if (!this.#memo.has(key)) this.#memo.set(key, compute())
    return this.#memo.get(key) as T
  }
}
