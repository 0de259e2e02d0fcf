/** The objects of one kind that a workload controls: how they are found, adopted, released and written. */
import type { ApiObject, Kind, Metadata } from '../../../crds/kind/kind.ts'
import { type Selector, selects } from '../../../crds/kind/label-selector.ts'
import { isApiError, isNamespaceTerminating } from '../../../lib/client/api-error.ts'
import type { ApiReader, ApiWriter } from '../../../lib/client/client.ts'
import { type Informer, keyOf } from '../../../lib/client/informer.ts'
import type { EventDetails } from '../../../lib/controller/events.ts'
import { controllerUid, ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import type { Clock } from '../../../lib/time/clock.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { createMutationCache, type MutationCache } from '../../mutation-cache.ts'
import { createSelectorIndex } from '../../selector-index.ts'

export type Source<T> = Pick<Informer<T>, 'get' | 'list' | 'subscribe'>
export type Write = () => Promise<void>

/** Passes the keys to reconcile to `enqueue`, until the returned function is called. */
export type Watch = (enqueue: (key: string) => void) => () => void

/** `keysFor` returns the keys to reconcile after an object of `source` has changed. */
export function watch<T>(
  source: Pick<Source<T>, 'subscribe'>,
  keysFor: (key: string, previous?: Readonly<T>) => readonly string[],
): Watch {
  return (enqueue) =>
    source.subscribe((key, previous) => {
      for (const each of keysFor(key, previous)) enqueue(each)
    })
}

export interface Ownership<Owner, T> {
  readonly kind: Kind
  readonly source: Source<T>
  /** Narrows the orphans that `adopts` is asked about. Undefined means none, and an empty selector the whole namespace. */
  readonly candidates: (owner: Readonly<Owner>) => Selector | undefined
  /** Whether the owner adopts this orphan. */
  readonly adopts: (owner: Readonly<Owner>, object: Readonly<T>) => boolean
  /** Whether the owner keeps this dependent. If not, it is released. */
  readonly retains: (owner: Readonly<Owner>, object: Readonly<T>) => boolean
  /** Metadata to set together with the owner reference. */
  readonly onAdopt?: (owner: Readonly<Owner>, object: Readonly<T>) => Partial<Metadata>
  /** Names the kind in SuccessfulCreate and SuccessfulDelete Events. Without it, only failures are recorded. */
  readonly eventNoun?: string
}

export interface Scope<Owner> {
  readonly client: Pick<ApiReader, 'get' | 'list'> & Pick<ApiWriter, 'create' | 'delete' | 'patch' | 'update'>
  readonly owner: Readonly<Owner>
  readonly call: { readonly namespace: string; readonly signal: AbortSignal }
  readonly record: (event: EventDetails) => void
  /** Reads the owner from the API server, once per reconcile. Rejects if it is terminating, deleted or recreated. */
  readonly confirmOwner: () => Promise<void>
}

interface Draft {
  readonly metadata: Partial<Metadata>
}

/** Every write is visible to the next reconcile, even if the informer lags. */
export interface Dependents<T> {
  readonly items: readonly Readonly<T>[]
  /** Finds an object in the owner's namespace, whichever controller it has. */
  get(name: string): Readonly<T> | undefined
  create(draft: Draft): Promise<void>
  /**
   * Creates an object that is named after a template hash. Returns `collision` if the name is taken by an object that has
   * other content or that this owner can neither keep nor adopt.
   */
  createHashed(draft: Draft, isSame: (existing: Readonly<T>) => boolean): Promise<'created' | 'exists' | 'collision'>
  /** Applies a merge patch, provided that the object has not changed. */
  patch(object: Readonly<T>, patch: { metadata?: object; [field: string]: unknown }): Promise<void>
  setOwners(object: Readonly<T>, owners: NonNullable<Metadata['ownerReferences']>): Promise<void>
  delete(object: Readonly<T>): Promise<void>
}

/** How long a write is trusted without its watch event. A shorter time would duplicate pods when the watch lags. */
export const EXPECTATION_TTL_MS = 300_000

/** Ownership by label selector. An empty selector adopts nothing. */
export function bySelector<Owner>(selectorOf: (owner: Readonly<Owner>) => Selector | undefined) {
  const retains = (owner: Readonly<Owner>, { metadata }: Readonly<ApiObject>): boolean =>
    selects(selectorOf(owner) ?? {}, metadata.labels)
  const adopts = (owner: Readonly<Owner>, object: Readonly<ApiObject>): boolean => {
    const { matchLabels = {}, matchExpressions = [] } = selectorOf(owner) ?? {}
    return retains(owner, object) && Object.keys(matchLabels).length + matchExpressions.length > 0
  }
  return { candidates: selectorOf, adopts, retains }
}

function ownerKeys(ownerKind: Kind, object: Readonly<ApiObject> | undefined): string[] {
  const { namespace, ownerReferences } = object?.metadata ?? {}
  const owner = ownerReferences?.find(({ controller, kind }) => controller && kind === ownerKind.kind)
  return owner ? [`${namespace}/${owner.name}`] : []
}

export function trackDependents<Owner extends ApiObject, T extends ApiObject>(
  ownerKind: Kind,
  owners: Pick<Informer<Owner>, 'get'>,
  ownership: Ownership<Owner, T>,
  clock: Clock,
) {
  const { source, candidates, adopts, retains, onAdopt } = ownership
  const overlay = createMutationCache(source, controllerUid, clock, EXPECTATION_TTL_MS)
  const recordWrite = (object: Readonly<T>): void => {
    overlay.recordWrite(object)
    indexOrphan(keyOf(object))
  }
  const cache = { ...overlay, recordWrite }
  let orphanIndex = createSelectorIndex()
  /** The keys of owners with a create that got no definite answer, and so may have been stored. */
  const uncertain = new Set<string>()
  /** Returns the owners whose candidates include this orphan. */
  const indexOrphan = (key: string): readonly string[] => {
    const object = overlay.get(key)
    const { namespace = '', labels = {} } = object?.metadata ?? {}
    return orphanIndex.setTarget(key, object && controllerUid(object) === undefined ? { namespace, labels } : undefined)
  }
  const canAdopt = (owner: Readonly<Owner> | undefined, object: Readonly<T> | undefined): object is Readonly<T> =>
    owner !== undefined &&
    object !== undefined &&
    controllerUid(object) === undefined &&
    !owner.metadata.deletionTimestamp &&
    !object.metadata.deletionTimestamp &&
    adopts(owner, object)
  return {
    reset: (): void => {
      cache.reset()
      orphanIndex = createSelectorIndex()
      for (const object of source.list()) indexOrphan(keyOf(object))
    },
    /** Must be called once the owner with this key has been deleted. */
    forget: (key: string): void => {
      orphanIndex.setSelector(key, undefined)
      uncertain.delete(key)
    },
    // The previous owner must be reconciled too, when its dependent is deleted or orphaned.
    changes: watch(source, (key, previous) => {
      cache.changed(key)
      const object = source.get(key)
      const adopters = indexOrphan(key).filter((owner) => canAdopt(owners.get(owner), object))
      return [...ownerKeys(ownerKind, previous), ...ownerKeys(ownerKind, object), ...adopters]
    }),
    /** `prerequisites` must precede a plan: adoptions, releases, and a relist after an uncertain create. */
    open: (scope: Scope<Owner>) => {
      const { owner } = scope
      const { uid = '', deletionTimestamp } = owner.metadata
      const owned = cache.childrenOf(uid)
      const items = owned.filter((object) => retains(owner, object))
      const dependents = { items, ...createWriter(scope, ownership, cache, () => uncertain.add(keyOf(owner))) }
      const relist = async (): Promise<void> => {
        // Creates time out on an overloaded server, which must not be asked for the whole namespace each time.
        const labels = Object.entries(candidates(owner)?.matchLabels ?? {})
        const labelSelector = labels.map(([label, value]) => `${label}=${value}`).join()
        const options = { ...scope.call, ...(labelSelector && { labelSelector }) }
        const listed = (await scope.client.list(ownership.kind, options)).items as T[]
        for (const object of listed) if (controllerUid(object) === uid) cache.recordWrite(object)
        uncertain.delete(keyOf(owner))
      }
      const others = ({ metadata }: Readonly<T>) => (metadata.ownerReferences ?? []).filter((each) => each.uid !== uid)
      const adopt = async (object: Readonly<T>): Promise<void> => {
        await scope.confirmOwner()
        const ownerReferences = [...others(object), ownerReference(owner)]
        await dependents.patch(object, { metadata: { ...onAdopt?.(owner, object), ownerReferences } })
      }
      orphanIndex.setSelector(keyOf(owner), candidates(owner))
      const orphans = orphanIndex
        .targetsOf(keyOf(owner))
        .map(cache.get)
        .filter((object) => canAdopt(owner, object))
      const strays = deletionTimestamp
        ? []
        : owned.filter((object) => !object.metadata.deletionTimestamp && !retains(owner, object))
      const prerequisites: Write[] = [
        ...(uncertain.has(keyOf(owner)) ? [relist] : []),
        ...orphans.map((object) => () => adopt(object)),
        ...strays.map((object) => () => dependents.patch(object, { metadata: { ownerReferences: others(object) } })),
      ]
      return { dependents, prerequisites, isBehind: cache.hasPendingWrites(uid) }
    },
  }
}

function createWriter<Owner extends ApiObject, T extends ApiObject>(
  { client, owner, call, record, confirmOwner }: Scope<Owner>,
  { kind, adopts, retains, eventNoun }: Ownership<Owner, T>,
  cache: MutationCache<T>,
  onUncertainCreate: () => void,
): Omit<Dependents<T>, 'items'> {
  const succeeded = (reason: string, verb: string, name: string): void => {
    if (eventNoun) record({ type: 'Normal', reason, message: `${verb} ${eventNoun} ${name}` })
  }
  const failed = (reason: string, verb: string, error: unknown): never => {
    if (!isNamespaceTerminating(error))
      record({ type: 'Warning', reason, message: `Error ${verb}: ${errorMessage(error)}` })
    throw error
  }
  const post = async (draft: Draft, isSame = (_created: Readonly<T>) => true): Promise<void> => {
    // The object would be released at once and replaced, without end.
    if (!retains(owner, draft as T)) throw new Error(`the selector does not match the labels of the new ${kind.kind}`)
    const created = (await client.create(kind, { ...draft }, call).catch((error: unknown) => {
      if (!isApiError(error) || error.code >= 500) onUncertainCreate()
      throw error
    })) as T
    cache.recordWrite(created)
    // Failing makes the replacements back off.
    if (!retains(owner, created) || !isSame(created))
      throw new Error(`an admission webhook changed the labels or the template of the new ${kind.kind}`)
    succeeded('SuccessfulCreate', 'Created', created.metadata.name)
  }
  const patch: Dependents<T>['patch'] = async ({ metadata: { name, uid, resourceVersion } }, changes) => {
    const body = { ...changes, metadata: { ...changes.metadata, uid, resourceVersion } }
    cache.recordWrite((await client.patch(kind, name, { ...call, type: 'merge', body })) as T)
  }
  let firstCreate: Promise<void> | undefined
  return {
    get: (name) => cache.get(`${call.namespace}/${name}`),
    // Slow start: if the first create of a batch fails, the others are not sent, unless only its name was taken.
    create: async (draft) => {
      if (firstCreate) await firstCreate.catch((error) => (isApiError(error, 409) ? undefined : Promise.reject(error)))
      const creating = post(draft).catch((error) => failed('FailedCreate', 'creating', error))
      firstCreate ??= creating
      await creating
    },
    createHashed: async (draft, isSame) => {
      try {
        await post(draft, isSame)
        return 'created'
      } catch (error) {
        if (!isApiError(error, 409)) failed('FailedCreate', 'creating', error)
      }
      const existing = (await client.get(kind, draft.metadata.name ?? '', call)) as T
      const uid = controllerUid(existing)
      const isUsable =
        uid === undefined ? adopts(owner, existing) : uid === owner.metadata.uid && retains(owner, existing)
      if (!isUsable || existing.metadata.deletionTimestamp || !isSame(existing)) return 'collision'
      cache.recordWrite(existing)
      return 'exists'
    },
    patch,
    setOwners: async (object, ownerReferences) => {
      // A reference to a deleted owner would have the garbage collector delete the object.
      await confirmOwner()
      await patch(object, { metadata: { ownerReferences } })
    },
    delete: async (object) => {
      const { name, uid = '' } = object.metadata
      try {
        await client.delete(kind, name, { ...call, uid })
        succeeded('SuccessfulDelete', 'Deleted', name)
      } catch (error) {
        if (!isApiError(error, 404, 409)) failed('FailedDelete', 'deleting', error)
      }
      cache.markDeleted(object)
    },
  }
}
