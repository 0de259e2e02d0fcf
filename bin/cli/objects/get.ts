/** `flotilla get`: prints objects as tables, names, YAML or JSON, and optionally watches them. */

import type { ApiObject, Metadata } from '../../../crds/kind/kind.ts'
import { qualifiedName, type ResourceType, resolveTargets, type Target } from '../../../lib/client/resources.ts'
import { describeFailure } from '../../../lib/domain/operations/client/failure.ts'
import { listObjects, readObject, type Selection } from '../../../lib/domain/operations/client/objects.ts'
import {
  isObjectFormat,
  type ObjectFormat,
  renderName,
  renderObject,
  renderObjects,
} from '../../../lib/domain/operations/client/render.ts'
import { type ChangeType, followChanges } from '../../../lib/domain/operations/client/watch.ts'
import { fieldEquals } from '../../../lib/http/query.ts'
import type { Session } from '../client/session.ts'
import { listTable, readTable, TABLE_ACCEPT, tableOf } from '../client/tables.ts'
import { type Row, type Table, tablePrinter } from '../terminal/table.ts'

export interface GetOptions extends WatchTargetOptions {
  readonly selector?: string
  readonly fieldSelector?: string
  readonly allNamespaces?: boolean
  readonly namespace?: string
  readonly watch?: boolean
}

export async function get(session: Session, words: readonly string[], options: GetOptions): Promise<number> {
  const { api, signal } = session
  checkOutput(options.output)
  const targets = await resolveTargets(api, words, signal)
  const selection = selectionOf(session, targets, options)
  if (options.watch) return await watchTarget(session, onlyOne(targets), selection, options)
  if (options.output === 'yaml' || options.output === 'json')
    return await printObjects(session, targets, selection, options.output)
  return await printRows(session, targets, selection, options)
}

function checkOutput(output: string | undefined): void {
  if (output === undefined || output === 'wide' || isObjectFormat(output)) return
  throw new Error(`unknown output format "${output}"; use wide, yaml, json or name`)
}

function selectionOf({ api, signal }: Session, targets: readonly Target[], options: GetOptions): Selection {
  const { selector, fieldSelector, allNamespaces, namespace } = options
  const named = targets.find(({ name }) => name !== undefined)
  if (named && (selector || fieldSelector)) throw new Error('specify names or a selector, not both')
  if (named?.type.namespaced && allNamespaces) throw new Error('a name cannot be combined with -A; omit one of them')
  const where = allNamespaces ? undefined : (namespace ?? api.namespace)
  return { labelSelector: selector, fieldSelector, namespace: where, signal }
}

function onlyOne(targets: readonly Target[]): Target {
  const [target, ...others] = targets
  if (target === undefined || others.length > 0) throw new Error('only one kind or object can be watched at a time')
  return target
}

/** Prints the failures and returns the successful results. */
async function settle<T>({ out, signal }: Session, reads: readonly Promise<T>[]): Promise<T[]> {
  const results = await Promise.allSettled(reads)
  signal.throwIfAborted()
  for (const result of results) if (result.status === 'rejected') out.note(describeFailure(result.reason))
  return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []))
}

async function printObjects(
  session: Session,
  targets: readonly Target[],
  selection: Selection,
  format: 'yaml' | 'json',
): Promise<number> {
  const reads = targets.map(async ({ type, name }): Promise<readonly ApiObject[]> => {
    if (name !== undefined) return [await readObject(session.api, type, name, selection)]
    return (await listObjects(session.api, type, selection)).items
  })
  const found = await settle(session, reads)
  const isList = targets.length > 1 || targets[0]?.name === undefined
  const objects = found.flat()
  if (objects.length > 0 || found.length === targets.length)
    await session.out.write(renderObjects(objects, format, isList))
  return found.length === targets.length ? 0 : 1
}

interface Found {
  readonly type: ResourceType
  readonly table: Table
}

async function printRows(
  session: Session,
  targets: readonly Target[],
  selection: Selection,
  options: GetOptions,
): Promise<number> {
  const { api, out } = session
  const reads = targets.map(async ({ type, name }): Promise<Found> => {
    const table = await (name === undefined ? listTable(api, type, selection) : readTable(api, type, name, selection))
    return { type, table }
  })
  const found = await settle(session, reads)
  const groups = byType(found).filter(({ table }) => table.rows.length > 0)
  if (options.output === 'name') await out.write(groups.flatMap(namesOf).join(''))
  else await out.write(groups.map((group) => renderGroup(session, group, groups.length, selection, options)).join('\n'))
  if (groups.length === 0 && found.length > 0) out.note(nothingFound(targets, selection))
  return found.length === targets.length ? 0 : 1
}

/** Groups rows by type, so that each type has one header. */
function byType(found: readonly Found[]): Found[] {
  const groups = new Map<ResourceType, Found>()
  for (const { type, table } of found) {
    const before = groups.get(type)?.table
    groups.set(type, { type, table: before ? { ...before, rows: [...before.rows, ...table.rows] } : table })
  }
  return [...groups.values()]
}

function namesOf({ type, table }: Found): string[] {
  return table.rows.map((row) => renderName(type, { metadata: { name: nameOf(row) } } as ApiObject))
}

function nameOf({ object, cells }: Row): string {
  return String(object?.metadata?.name ?? cells[0])
}

function renderGroup(
  { out }: Session,
  { type, table }: Found,
  groups: number,
  { namespace }: Selection,
  options: GetOptions,
): string {
  return tablePrinter(table.columnDefinitions, {
    wide: options.output === 'wide',
    noHeaders: options.headers === false,
    withNamespace: type.namespaced && namespace === undefined,
    namePrefix: groups > 1 ? qualifiedName(type, '') : '',
    paint: out.paint,
  }).print(table.rows)
}

function nothingFound(targets: readonly Target[], { namespace }: Selection): string {
  const isNamespaced = targets.every(({ type }) => type.namespaced)
  return isNamespaced && namespace !== undefined
    ? `No resources found in ${namespace} namespace.`
    : 'No resources found'
}

interface WatchTargetOptions {
  readonly output?: string
  readonly outputWatchEvents?: boolean
  readonly headers?: boolean
}

/** An object to print, as a table row or in full. */
interface Item {
  readonly metadata: Metadata
  readonly row?: Row
  readonly object?: ApiObject
}
interface Listing {
  readonly items: readonly Item[]
  readonly version: string
}
/** Lists and renders items in one output format. */
interface WatchFormat {
  readonly accept: string
  list(): Promise<Listing>
  itemOf(object: unknown): Item | undefined
  show(items: readonly Item[], change: ChangeType): string
}

/** Exits with 0 on Ctrl-C. Rejects if the first list fails, or on a permanent error. */
async function watchTarget(
  session: Session,
  { type, name }: Target,
  selection: Selection,
  options: WatchTargetOptions,
): Promise<number> {
  const { api, out, signal } = session
  // Fail immediately if the named object does not exist.
  if (name !== undefined) await readObject(api, type, name, selection)
  const selected = name === undefined ? selection : { ...selection, fieldSelector: fieldEquals('metadata.name', name) }
  const form = formOf(session, type, selected, options)
  const { known, catchUp } = createPrintedCache(form, (text) => out.write(text))
  const resourceVersion = await catchUp()
  const { signal: _, ...where } = selected
  const onConnection = (isUp: boolean): void => out.note(isUp ? 'connected again' : DISCONNECTED)
  const follow = { ...where, accept: form.accept, resourceVersion, signal, relist: catchUp, onConnection }
  for await (const { type: change, object } of followChanges(api, type, follow)) {
    const item = form.itemOf(object)
    if (item === undefined || isKnown(known, item, change)) continue
    if (change === 'DELETED') known.delete(keyOf(item))
    else known.set(keyOf(item), item)
    await out.write(form.show([item], change))
  }
  return 0
}

const DISCONNECTED = 'lost the connection to the server; retrying'

function keyOf({ metadata }: Item): string {
  return `${metadata.namespace ?? ''}/${metadata.name}`
}

function isKnown(known: ReadonlyMap<string, Item>, item: Item, change: ChangeType): boolean {
  return change !== 'DELETED' && known.get(keyOf(item))?.metadata.resourceVersion === item.metadata.resourceVersion
}

/** Tracks the printed objects. `catchUp` relists, prints the differences and returns the resource version. */
function createPrintedCache(form: WatchFormat, write: (text: string) => Promise<void>) {
  const known = new Map<string, Item>()
  const catchUp = async (): Promise<string> => {
    const { items, version } = await form.list()
    const now = new Map(items.map((item) => [keyOf(item), item]))
    const gone = [...known].flatMap(([key, item]) => (now.has(key) ? [] : [item]))
    const added = items.filter((item) => !known.has(keyOf(item)))
    const modified = items.filter((item) => known.has(keyOf(item)) && !isKnown(known, item, 'MODIFIED'))
    known.clear()
    for (const [key, item] of now) known.set(key, item)
    await write(form.show(added, 'ADDED') + form.show(modified, 'MODIFIED') + form.show(gone, 'DELETED'))
    return version
  }
  return { known, catchUp }
}

function formOf(session: Session, type: ResourceType, selection: Selection, options: WatchTargetOptions): WatchFormat {
  return isObjectFormat(options.output)
    ? objectForm(session, type, selection, options.output)
    : tableForm(session, type, selection, options)
}

function objectForm({ api }: Session, type: ResourceType, selection: Selection, format: ObjectFormat): WatchFormat {
  const itemOf = (object: unknown): Item => ({ metadata: (object as ApiObject).metadata, object: object as ApiObject })
  const showOne = ({ object }: Item): string => {
    if (!object) return ''
    if (format === 'name') return renderName(type, object)
    return `${format === 'yaml' ? '---\n' : ''}${renderObject(object, format)}`
  }
  return {
    accept: 'application/json',
    list: async () => {
      const { items, resourceVersion } = await listObjects(api, type, selection)
      return { items: items.map(itemOf), version: resourceVersion }
    },
    itemOf,
    show: (items) => items.map(showOne).join(''),
  }
}

function tableForm(
  { api, out }: Session,
  type: ResourceType,
  selection: Selection,
  { output, outputWatchEvents, headers }: WatchTargetOptions,
): WatchFormat {
  const leading = outputWatchEvents ? ['EVENT'] : []
  const options = {
    wide: output === 'wide',
    noHeaders: headers === false,
    withNamespace: type.namespaced && selection.namespace === undefined,
    paint: out.paint,
  }
  let printer: ReturnType<typeof tablePrinter> | undefined
  return {
    accept: TABLE_ACCEPT,
    list: async () => {
      const table = await listTable(api, type, selection)
      printer ??= tablePrinter(table.columnDefinitions, options, leading)
      return { items: table.rows.flatMap(itemOfRow), version: table.resourceVersion }
    },
    itemOf: (object) => tableOf(object).rows.flatMap(itemOfRow)[0],
    show: (items, change) => {
      const rows = items.flatMap(({ row }) => (row ? [row] : []))
      return rows.length > 0 ? (printer?.print(rows, outputWatchEvents ? [change.padEnd(8)] : []) ?? '') : ''
    },
  }
}

function itemOfRow(row: Row): Item[] {
  const metadata = row.object?.metadata as Metadata | undefined
  return metadata ? [{ metadata, row }] : []
}
