/**
 * The CRD controller. Each pass reads all CRDs from the watch cache, serves their kinds, updates their status and
 * deletes the objects of terminating ones. It is level-triggered and idempotent, so every server runs it.
 */

import { isDeepStrictEqual } from 'node:util'
import type { Logger } from 'pino'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { batches } from '../../lib/util/batches.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { timestamp } from '../registry/prepare.ts'
import { runReconciler } from '../registry/reconciler.ts'
import type { Registry } from '../registry/registry.ts'
import { CLEANUP_FINALIZER, DEFINITION, type Definition, definitionOf, isDeleting } from './definition.ts'
import { acceptNames, type NameAcceptance } from './names.ts'
import { toKinds } from './to-kinds.ts'

export { withDefinitions } from './definition.ts'

interface CustomKinds {
  /** Serves the current CRDs. Call once before the feed runs, so that no kind is missing after a restart. */
  serve(): Promise<void>
  /** Reconciles until `signal` aborts. The feed must be running. */
  run(signal: AbortSignal): Promise<void>
}

/** Poll interval while finalizers block the objects of a terminating CRD. */
const TERMINATING_POLL_MS = 200

export function createCustomKinds(registry: Registry, log: Logger): CustomKinds {
  const { feed } = registry
  const compiler = new KindCompiler(log)
  const serve = async (): Promise<Observed[]> => {
    const observed = observe(registry)
    await feed.setCustomKinds(compiler.kindsOf(observed))
    return observed
  }
  /** Serves before it writes status, so that an Established kind is usable. */
  const reconcile = async (): Promise<Result> => {
    const observed = await serve()
    for (const one of observed) await writeStatus(registry, one)
    const terminating = observed.filter(({ definition }) => isDeleting(definition))
    for (const { definition } of terminating)
      await finalizeDefinition(registry, definition, compiler.isServed(definition))
    return terminating.length > 0 ? { requeueAfterMs: TERMINATING_POLL_MS } : DONE
  }
  return {
    serve: async () => void (await serve()),
    run: (signal) => runReconciler({ name: 'crd', log, watch: feed.cache(DEFINITION), reconcile }, signal),
  }
}

interface Observed {
  readonly definition: Definition
  readonly verdict: NameAcceptance
}

function observe({ feed }: Registry): Observed[] {
  const definitions = [...feed.cache(DEFINITION).entries.from('')].map(definitionOf)
  const verdicts = acceptNames(definitions, feed.kinds.builtIn)
  return definitions.flatMap((definition) => {
    const verdict = verdicts.get(definition.metadata.name)
    return verdict ? [{ definition, verdict }] : []
  })
}

interface CompiledKinds {
  readonly from: string
  readonly kinds: readonly Kind[]
}

class KindCompiler {
  readonly #log: Logger
  #compiled: ReadonlyMap<string, CompiledKinds> = new Map()

  constructor(log: Logger) {
    this.#log = log
  }

  kindsOf(observed: readonly Observed[]): Kind[] {
    const established = observed.filter(({ verdict }) => verdict.isEstablished)
    this.#compiled = new Map(established.map((one) => [one.definition.metadata.name, this.#kindsOf(one)]))
    return [...this.#compiled.values()].flatMap(({ kinds }) => kinds)
  }

  /** Whether objects of this CRD can exist. */
  isServed({ metadata }: Definition): boolean {
    return this.#compiled.has(metadata.name)
  }

  #kindsOf({ definition, verdict }: Observed): CompiledKinds {
    const { uid, generation, name } = definition.metadata
    const from = JSON.stringify([uid, generation, isDeleting(definition), verdict.accepted])
    const known = this.#compiled.get(name)
    if (known?.from === from) return known
    try {
      return { from, kinds: toKinds(definition, verdict.accepted) }
    } catch (error) {
      this.#log.error({ err: error, definition: name }, 'a stored definition cannot be served')
      return { from, kinds: [] }
    }
  }
}

/** Skips a CRD that was deleted or changed meanwhile; the next pass handles it. */
async function writeStatus(registry: Registry, { definition, verdict }: Observed): Promise<void> {
  const { name, uid, generation } = definition.metadata
  if (isDeepStrictEqual(statusOf(definition, verdict, new Date()), definition.status)) return
  const change = (current: ApiObject): ApiObject => {
    if (current.metadata.uid !== uid || current.metadata.generation !== generation) return current
    return { ...current, status: statusOf(current as unknown as Definition, verdict, new Date()) }
  }
  await registry.update({ kind: DEFINITION, namespace: undefined, name }, change, 'status').catch(ignoreStatus(404))
}

type Status = NonNullable<Definition['status']>

type Condition = NonNullable<Status['conditions']>[number]

type ConditionUpdate = Pick<Condition, 'type' | 'status' | 'reason' | 'message'>

/** Computes the NamesAccepted, Established and Terminating conditions. */
export function statusOf(definition: Definition, verdict: NameAcceptance, now: Date): Status {
  const { status = {}, metadata } = definition
  const updates: ConditionUpdate[] = [
    namesCondition(verdict),
    establishedCondition(verdict),
    ...(isDeleting(definition) ? [TERMINATING] : []),
  ]
  return {
    ...status,
    acceptedNames: verdict.accepted,
    conditions: updates.reduce((conditions, one) => setCondition(conditions, one, now), status.conditions ?? []),
    ...(metadata.generation !== undefined && { observedGeneration: metadata.generation }),
  }
}

function namesCondition({ conflict }: NameAcceptance): ConditionUpdate {
  return conflict
    ? { type: 'NamesAccepted', status: 'False', ...conflict }
    : { type: 'NamesAccepted', status: 'True', reason: 'NoConflicts', message: 'no conflicts found' }
}

function establishedCondition({ isEstablished }: NameAcceptance): ConditionUpdate {
  const message = 'the initial names have been accepted'
  return isEstablished
    ? { type: 'Established', status: 'True', reason: 'InitialNamesAccepted', message }
    : { type: 'Established', status: 'False', reason: 'NotAccepted', message: 'not all names are accepted' }
}

const TERMINATING: ConditionUpdate = {
  type: 'Terminating',
  status: 'True',
  reason: 'InstanceDeletionInProgress',
  message: 'CustomResource deletion is in progress',
}

/** Sets a condition. lastTransitionTime changes only with its status. */
function setCondition(conditions: readonly Condition[], updates: ConditionUpdate, now: Date): Condition[] {
  const before = conditions.find(({ type }) => type === updates.type)
  const since = before?.status === updates.status ? before.lastTransitionTime : timestamp(now)
  const condition = { ...updates, lastTransitionTime: since ?? timestamp(now) }
  return before ? conditions.map((one) => (one === before ? condition : one)) : [...conditions, condition]
}

const DELETE_CONCURRENCY = 64

/**
 * Deletes a terminating CRD's objects, respecting their finalizers, and then removes the cleanup finalizer.
 * `hasObjects` is false if its names were never accepted: objects under those names belong to another kind.
 */
async function finalizeDefinition(registry: Registry, definition: Definition, hasObjects: boolean): Promise<void> {
  const { name, uid } = definition.metadata
  if (hasObjects && !(await deleteInstances(registry, definition))) return
  const release = (current: ApiObject): ApiObject => {
    const { finalizers = [] } = current.metadata
    if (current.metadata.uid !== uid) return current
    return {
      ...current,
      metadata: { ...current.metadata, finalizers: finalizers.filter((one) => one !== CLEANUP_FINALIZER) },
    }
  }
  await registry.update({ kind: DEFINITION, namespace: undefined, name }, release, undefined).catch(ignoreStatus(404))
}

/** Returns whether no objects remain. */
async function deleteInstances(registry: Registry, { spec }: Definition): Promise<boolean> {
  const cache = [...registry.feed.collections].find(
    ({ kind }) => kind.structure && kind.group === spec.group && kind.plural === spec.names.plural,
  )
  if (cache === undefined) return false // not currently served, so its objects are unknown
  for (const entries of batches([...cache.entries.from('')], DELETE_CONCURRENCY))
    await Promise.all(
      entries.map(({ namespace, name }) =>
        registry.delete({ kind: cache.kind, namespace, name }).catch(ignoreStatus(404)),
      ),
    )
  return cache.entries.size === 0
}
