/** `flotilla apply`: applies manifests in order, concurrently where order cannot matter. */
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { describeFailure } from '../client/api.ts'
import { isObjectFormat, renderName, renderObjects } from '../client/objects.ts'
import { discover, qualifiedName, type ResourceType, typeOfObject } from '../client/resources.ts'
import type { Session } from '../client/session.ts'
import { mapConcurrentlyInOrder } from '../terminal/output.ts'
import { applyObject, withDefaultNamespace } from './apply-object.ts'
import type { Manifest, ManifestError } from './manifest-text.ts'
import { readManifests } from './manifests.ts'

export interface ApplyCommandOptions {
  readonly filename: readonly string[]
  readonly recursive?: boolean
  readonly namespace?: string
  readonly dryRun?: string | boolean
  readonly serverSide?: boolean
  readonly forceConflicts?: boolean
  readonly fieldManager?: string
  readonly output?: string
}

type Item = Manifest | ManifestError
interface ApplyOutcome {
  readonly line?: string
  readonly type?: ResourceType
  readonly object?: ApiObject
  readonly notes: readonly string[]
  readonly isFailed: boolean
}

/** Enough to fill the server's group commit, but few enough to limit the errors from a bad file. */
const CONCURRENCY = 16
/** Kinds that other objects depend on. */
const FIRST = new Set(['Namespace', 'CustomResourceDefinition'])

export async function apply(session: Session, options: ApplyCommandOptions): Promise<number> {
  checkOptions(options)
  const items = await readManifests(options.filename, { recursive: options.recursive, stdin: session.io.stdin })
  if (items.length === 0) throw new Error('no objects to apply')
  const types = await createTypeLookup(session, items)
  const applied: ApiObject[] = []
  let failures = 0
  for (const wave of splitIntoBatches(items)) {
    await mapConcurrentlyInOrder(
      wave,
      CONCURRENCY,
      (item) => applyItem(session, types, item, options),
      async ({ line, type, object, notes, isFailed }) => {
        for (const note of notes) session.out.note(note)
        if (isFailed) failures++
        if (options.output === 'name' && type && object) await session.out.write(renderName(type, object))
        else if (options.output !== undefined && object) applied.push(object)
        else if (line !== undefined) await session.out.line(line)
      },
    )
  }
  const { output } = options
  if ((output === 'json' || output === 'yaml') && applied.length > 0)
    await session.out.write(renderObjects(applied, output, applied.length > 1))
  return failures > 0 ? 1 : 0
}

function checkOptions({ output, serverSide, forceConflicts }: ApplyCommandOptions): void {
  if (output !== undefined && !isObjectFormat(output))
    throw new Error(`unknown output format "${output}"; use yaml, json or name`)
  if (forceConflicts && !serverSide) throw new Error('--force-conflicts only works with --server-side')
}

/** Splits the list into sequential batches: around dependencies, and before a repeated object. */
export function splitIntoBatches(items: readonly Item[]): Item[][] {
  const waves: Item[][] = [[]]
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

type TypeLookup = (apiVersion: string, kind: string) => Promise<ResourceType>

/** Repeats discovery for an unknown kind, because an earlier manifest may have just defined it. */
async function createTypeLookup({ api, signal }: Session, items: readonly Item[]): Promise<TypeLookup> {
  const isNeeded = items.some((item) => 'object' in item)
  let types = isNeeded ? await discover(api, { signal }) : []
  return async (apiVersion, kind) => {
    try {
      return typeOfObject(types, apiVersion, kind)
    } catch {
      types = await discover(api, { signal })
      return typeOfObject(types, apiVersion, kind)
    }
  }
}

async function applyItem(
  { api, signal }: Session,
  types: TypeLookup,
  item: Item,
  options: ApplyCommandOptions,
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
      object: now,
    } = await applyObject(api, type, object, {
      dryRun,
      fieldManager,
      serverSide,
      signal,
    })
    const repeated = item.repeated.map((field) => `duplicate field ${field} in ${item.source}; the last value is used`)
    const notes = [...repeated, ...warnings].map((warning) => `Warning: ${name}: ${warning}`)
    const line = `${name} ${outcome}${dryRun ? ' (server dry run)' : ''}`
    return { line, type, object: now, notes, isFailed: false }
  } catch (error) {
    signal.throwIfAborted()
    const isConflict = options.serverSide && !options.forceConflicts && isApiError(error, 409)
    const hint = isConflict ? '\n  --force-conflicts takes ownership of these fields' : ''
    return { notes: [`${describeFailure(error)}${hint}\n  (${item.source})`], isFailed: true }
  }
}

function isDryRun(value: string | boolean | undefined): boolean {
  if (value === undefined || value === false || value === 'none') return false
  if (value === true || value === 'server' || value === 'client') return true
  throw new Error('--dry-run must be server or none')
}
