/** `flotilla apply`: applies manifests in order, concurrently where order cannot matter. */

import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { mapConcurrentlyInOrder } from '../../../async/concurrently.ts'
import { isApiError } from '../../../client/api-error.ts'
import { discover, qualifiedName, type ResourceType, typeOfObject } from '../../../client/resources.ts'
import { printable } from '../../../util/printable.ts'
import { type ApplyOptions, applyObject, withDefaultNamespace } from '../../manifests/apply-object.ts'
import type { Manifest, ManifestError } from '../../manifests/manifest-text.ts'
import { describeFailure } from '../client/failure.ts'
import { isObjectFormat, renderName, renderObjects } from '../client/render.ts'
import type { ApiSession } from '../client/session.ts'
import { formatOutcome, type ObjectOutcome } from '../client/wording.ts'
import { findRestricted, isMissingPermission, takeUntilEscalation } from './permissions.ts'

export interface ApplyCommandOptions {
  readonly filename: readonly string[]
  readonly recursive?: boolean
  readonly namespace?: string | undefined
  readonly dryRun?: string | boolean
  readonly serverSide?: boolean | undefined
  readonly forceConflicts?: boolean | undefined
  readonly fieldManager?: string | undefined
  readonly output?: string
  readonly atomic?: boolean
  readonly wait?: boolean
  readonly timeout?: string | undefined
  readonly minReady?: string | undefined
}

export type OutputOption = Pick<ApplyCommandOptions, 'output'>

type Item = Manifest | ManifestError
export interface ApplyOutcome {
  readonly result?: ObjectOutcome
  readonly type?: ResourceType
  readonly object?: ApiObject
  readonly before?: ApiObject | undefined
  readonly error?: unknown
  readonly notes: readonly string[]
  readonly isFailed: boolean
}

/** Enough to fill the server's group commit, but few enough to limit the errors from a bad file. */
export const CONCURRENCY = 16
/** Kinds that other objects depend on. */
const FIRST = new Set(['Namespace', 'CustomResourceDefinition'])

export async function apply(
  session: ApiSession,
  items: readonly Item[],
  options: ApplyCommandOptions,
): Promise<number> {
  const types = await createTypeLookup(
    session,
    items.some((item) => 'object' in item),
  )
  if (items.length > 1 && !isDryRun(options.dryRun)) await requireApplicable(session, types, items, options)
  const applied: ApiObject[] = []
  let failures = 0
  for (const wave of splitIntoBatches(items)) {
    await mapConcurrentlyInOrder(
      wave,
      CONCURRENCY,
      (item) => applyItem(session, types, item, options),
      async (outcome) => {
        if (outcome.isFailed) failures++
        if (options.output !== undefined && outcome.object) applied.push(outcome.object)
        await printOutcome(session, outcome, options)
      },
    )
  }
  await printObjects(session, applied, options)
  return failures > 0 ? 1 : 0
}

/** The verbs that an object needs depend on its stored state, so a dry run decides for those that are in doubt. */
async function requireApplicable(
  session: ApiSession,
  types: TypeLookup,
  items: readonly Item[],
  options: ApplyCommandOptions,
): Promise<void> {
  const manifests = items.filter((item) => 'object' in item)
  const targets = manifests.flatMap((item) => {
    // An unknown kind is reported later, unless an earlier manifest defines it.
    const type = types.findKnown(item.object.apiVersion, item.object.kind)
    const namespace = item.object.metadata.namespace || options.namespace || session.api.namespace
    return type ? [{ item, type, namespace: type.namespaced ? namespace : undefined }] : []
  })
  const restricted = await findRestricted(session, ['get', 'create', 'patch'], targets)
  if (restricted.length === 0) return
  const predictable = new Set(await takeUntilEscalation(session, targets))
  let isForbidden = false
  await mapConcurrentlyInOrder(
    restricted.filter((target) => predictable.has(target)),
    CONCURRENCY,
    ({ item }) => applyItem(session, types, item, { ...options, dryRun: true }),
    async (outcome) => {
      if (!isMissingPermission(outcome.error)) return
      isForbidden = true
      await printOutcome(session, outcome, options)
    },
  )
  if (isForbidden) throw new Error('nothing was applied, because some objects are forbidden')
}

export async function printOutcome(
  { out, wording }: ApiSession,
  { result, type, object, notes }: ApplyOutcome,
  { output }: OutputOption,
): Promise<void> {
  for (const note of notes) out.note(note)
  if (output === 'name' && type && object) await out.write(renderName(type, object))
  if (output !== undefined || result === undefined) return
  if (wording) wording.printOutcome(result)
  else await out.line(formatOutcome(qualifiedName(result.type, result.name), result))
}

/** Prints only for `-o json` and `-o yaml`. */
export async function printObjects(
  { out }: ApiSession,
  objects: readonly ApiObject[],
  { output }: OutputOption,
): Promise<void> {
  if ((output === 'json' || output === 'yaml') && objects.length > 0)
    await out.write(renderObjects(objects, output, objects.length > 1))
}

export const NEEDS_WAIT = '--timeout and --min-ready only work with --atomic or --wait'

export function checkOptions(options: ApplyCommandOptions): void {
  const { output, serverSide, forceConflicts, atomic, wait } = options
  if (!(atomic || wait) && options.minReady !== undefined) throw new Error(NEEDS_WAIT)
  if ((atomic || wait) && isDryRun(options.dryRun))
    throw new Error('--dry-run cannot be combined with --atomic or --wait, which start with a dry run of their own')
  if (output !== undefined && !isObjectFormat(output))
    throw new Error(`unknown output format "${output}"; use yaml, json or name`)
  if (forceConflicts && !serverSide) throw new Error('--force-conflicts only works with --server-side')
}

/** Splits the list into sequential batches: around dependencies, and before a repeated object. */
export function splitIntoBatches<T extends Item>(items: readonly T[]): T[][] {
  const waves: T[][] = [[]]
  let seen = new Set<string>()
  for (const item of items) {
    const key = keyOf(item)
    const isFirst = 'object' in item && FIRST.has(item.object.kind)
    const isCut = seen.has(key) || isFirst
    if (isCut) {
      waves.push([])
      seen = new Set()
    }
    waves.at(-1)?.push(item)
    seen.add(key)
    if (isFirst) waves.push([])
  }
  return waves.filter((wave) => wave.length > 0)
}

function keyOf(item: Item): string {
  if (!('object' in item)) return ''
  const { apiVersion, kind, metadata } = item.object
  return JSON.stringify([apiVersion, kind, metadata.namespace, metadata.name])
}

export interface TypeLookup {
  (apiVersion: string, kind: string): Promise<ResourceType>
  /** Does not repeat discovery. */
  findKnown(apiVersion: string, kind: string): ResourceType | undefined
}

/** Repeats discovery for an unknown kind, because an earlier manifest may have just defined it. */
export async function createTypeLookup({ api, signal }: ApiSession, isNeeded = true): Promise<TypeLookup> {
  let types = isNeeded ? await discover(api, { signal }) : []
  const findKnown: TypeLookup['findKnown'] = (apiVersion, kind) => {
    try {
      return typeOfObject(types, apiVersion, kind)
    } catch {
      return undefined
    }
  }
  const lookUp = async (apiVersion: string, kind: string): Promise<ResourceType> => {
    if (findKnown(apiVersion, kind) === undefined) types = await discover(api, { signal })
    return typeOfObject(types, apiVersion, kind)
  }
  return Object.assign(lookUp, { findKnown })
}

export async function applyItem(
  { api, signal }: ApiSession,
  types: TypeLookup,
  item: Item,
  options: ApplyCommandOptions & Pick<ApplyOptions, 'checksRevert'>,
): Promise<ApplyOutcome> {
  if (!('object' in item)) return { notes: [`error: ${item.source}: ${item.error.message}`], isFailed: true }
  try {
    const type = await types(item.object.apiVersion, item.object.kind)
    const object = withDefaultNamespace(item.object, type, options.namespace, api.namespace)
    const name = qualifiedName(type, object.metadata.name)
    const dryRun = isDryRun(options.dryRun)
    const serverSide = options.serverSide ? { force: options.forceConflicts === true } : undefined
    const { fieldManager } = options
    const {
      outcome,
      warnings,
      before,
      object: now,
    } = await applyObject(api, type, object, {
      dryRun,
      fieldManager,
      serverSide,
      isConditional: options.atomic || options.wait,
      checksRevert: options.checksRevert,
      isAdditive: item.isAdditive,
      signal,
    })
    const repeated = item.duplicateFields.map(
      (field) => `duplicate field ${field} in ${item.source}; the last value is used`,
    )
    const notes = [...repeated, ...warnings].map((warning) => printable(`Warning: ${name}: ${warning}`))
    const result = { type, name: object.metadata.name, outcome, isDryRun: dryRun }
    return { result, type, object: now, before, notes, isFailed: false }
  } catch (error) {
    signal.throwIfAborted()
    const isConflict = options.serverSide && !options.forceConflicts && isApiError(error, 409)
    const hint = isConflict ? '\n  --force-conflicts takes ownership of these fields' : ''
    return { notes: [`${describeFailure(error)}${hint}\n  (${item.source})`], error, isFailed: true }
  }
}

export function isDryRun(value: string | boolean | undefined): boolean {
  if (value === undefined || value === false || value === 'none') return false
  if (value === true || value === 'server' || value === 'client') return true
  throw new Error('--dry-run must be server or none')
}
