/**
 * Lists and watches a resource as a Table without objects, which takes an eighth of the bytes. Events are queued and
 * applied in a time slice per frame, so that typing and scrolling stay smooth under load.
 */
import { type Signal, signal } from '@preact/signals'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { call, type RequestError } from './api.ts'
import { follow, retryListPage } from './list-watch.ts'
import { type GroupOf, type Row, Rows } from './rows.ts'

interface Table {
  readonly metadata: {
    readonly resourceVersion?: string
    readonly continue?: string
    readonly remainingItemCount?: number
  }
  readonly columnDefinitions?: readonly ColumnDefinition[]
  readonly rows?: readonly TableRow[]
  /** Set instead of `rows` if the feed reads whole objects. */
  readonly items?: readonly ApiObject[]
}

export interface ColumnDefinition {
  readonly name: string
  readonly type?: string
  /** Above 0 for the columns of `-o wide`. */
  readonly priority?: number
}

interface TableRow {
  readonly cells: readonly unknown[]
  readonly object?: { readonly metadata?: { readonly name?: string; readonly namespace?: string | undefined } }
}

interface TableEvent {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR'
  readonly object: Table
}

export interface FeedOptions {
  /** `/apis/flotilla.dev/v1/units` */
  readonly path: string
  /** Requests object metadata to obtain the name and namespace, which makes rows larger. */
  readonly hasMetadata?: boolean
  /** For kinds whose Table lacks what a view needs: reads whole objects and keeps only this value, in the cell `Summary`. */
  readonly summarize?: (object: ApiObject) => unknown
  /** Appended to the keys, to keep them distinct in a list of several kinds. */
  readonly keySuffix?: string
  readonly groupings?: readonly ((cell: (column: string) => unknown, row: Row) => string | undefined)[]
}

const ACCEPT = 'application/json;as=Table;v=v1;g=meta.k8s.io'
const PAGE_ROWS = 1_000
/** Time budget per 16 ms frame. */
const SLICE_MS = 5

export class Feed {
  readonly #options: FeedOptions
  #columns = new Map<string, number>()
  #definitions: readonly ColumnDefinition[] = []
  #rows: Rows
  /** Events queued for the next frame. */
  #waiting: string[] = []
  #isUpdateScheduled = false
  /** Incremented when rows change. Components that read it are re-rendered. */
  readonly version: Signal<number> = signal(0)
  /** The expected row count during the initial list; undefined afterward. */
  readonly reading: Signal<number | undefined> = signal(0)
  readonly error: Signal<RequestError | undefined> = signal(undefined)

  constructor(options: FeedOptions) {
    this.#options = options
    this.#rows = this.#emptyRows()
    if (options.summarize) this.#setColumns([{ name: 'Summary' }])
  }

  get columns(): readonly ColumnDefinition[] {
    return this.#definitions
  }

  get rows(): Rows {
    return this.#rows
  }

  /** Returns undefined if the server has no such column. */
  cell(row: Row, column: string): unknown {
    const at = this.#columns.get(column)
    return at === undefined ? undefined : row.cells[at]
  }

  text(row: Row, column: string): string {
    const value = this.cell(row, column)
    return value === undefined || value === null || value === '<none>' ? '' : String(value)
  }

  cellOf(key: string, column: string): unknown {
    const row = this.#rows.get(key)
    return row && this.cell(row, column)
  }

  textOf(key: string, column: string): string {
    const row = this.#rows.get(key)
    return row ? this.text(row, column) : ''
  }

  run(stop: AbortSignal): Promise<void> {
    return follow(
      {
        path: `${this.#options.path}?${this.#include}`,
        accept: this.#accept,
        readAll: (each) => this.#readAll(each),
        onEvents: (lines) => this.#receive(lines),
        onError: (error) => {
          this.error.value = error
          this.#publish(undefined)
        },
      },
      stop,
    )
  }

  get #accept(): string {
    return this.#options.summarize ? 'application/json' : ACCEPT
  }

  get #include(): string {
    return `includeObject=${this.#options.hasMetadata ? 'Metadata' : 'None'}`
  }

  #emptyRows(): Rows {
    const groupings = (this.#options.groupings ?? []).map(
      (groupOf): GroupOf =>
        (row) =>
          groupOf((column) => this.cell(row, column), row),
    )
    return new Rows(groupings)
  }

  /**
   * The initial list is shown page by page; a relist replaces the rows only when complete. The next page is prefetched.
   */
  async #readAll(stop: AbortSignal): Promise<string> {
    const isFirst = this.reading.value !== undefined
    const rows = this.#emptyRows()
    if (isFirst) this.#rows = rows
    for (let page = this.#readPage('', stop); ; ) {
      const { metadata, columnDefinitions, rows: read, items } = await page
      const after = metadata.continue ?? ''
      if (after !== '') page = this.#readPage(after, stop)
      this.#setColumns(columnDefinitions)
      for (const row of read ?? this.#summarize(items ?? [])) rows.set(this.#rowOf(row))
      if (isFirst) this.#publish(rows.size + (metadata.remainingItemCount ?? 0))
      if (after !== '') continue
      this.#rows = rows
      this.#waiting = []
      this.error.value = undefined
      this.#publish(undefined)
      return metadata.resourceVersion ?? '0'
    }
  }

  async #readPage(after: string, stop: AbortSignal): Promise<Table> {
    const from = after === '' ? '' : `&continue=${encodeURIComponent(after)}`
    const path = `${this.#options.path}?${this.#include}&limit=${PAGE_ROWS}${from}`
    return (await retryListPage(() => call<Table>('GET', path, { accept: this.#accept, signal: stop }), stop)).value
  }

  #publish(expected: number | undefined): void {
    this.reading.value = expected
    this.version.value += 1
  }

  #setColumns(columns: Table['columnDefinitions']): void {
    if (!columns?.length) return
    this.#definitions = columns
    this.#columns = new Map(columns.map(({ name }, at) => [name, at]))
  }

  #summarize(objects: readonly ApiObject[]): TableRow[] {
    const { summarize } = this.#options
    return summarize ? objects.map((object) => ({ cells: [summarize(object)], object })) : []
  }

  #rowOf({ cells, object }: TableRow): Row {
    const { namespace, name = String(cells[0]) } = object?.metadata ?? {}
    const key = namespace ? `${namespace}/${name}` : name
    return { key: key + (this.#options.keySuffix ?? ''), cells, atMs: Date.now() }
  }

  #receive(lines: readonly string[]): string | undefined {
    for (const line of lines) this.#waiting.push(line)
    if (!this.#isUpdateScheduled) {
      this.#isUpdateScheduled = true
      nextFrame(() => this.#apply())
    }
    return versionIn(lines.at(-1) ?? '')
  }

  #apply(): void {
    this.#isUpdateScheduled = false
    const until = performance.now() + SLICE_MS
    let applied = 0
    for (const line of this.#waiting) {
      this.#change(JSON.parse(line) as TableEvent)
      applied += 1
      if (performance.now() > until && !document.hidden) break
    }
    this.#waiting = this.#waiting.slice(applied)
    if (applied > 0) this.version.value += 1
    if (this.#waiting.length > 0) this.#receive([])
  }

  #change({ type, object }: TableEvent): void {
    if (type === 'BOOKMARK' || type === 'ERROR') return
    this.#setColumns(object.columnDefinitions)
    for (const read of object.rows ?? this.#summarize([object as unknown as ApiObject])) {
      const row = this.#rowOf(read)
      if (type === 'DELETED') this.#rows.delete(row.key)
      else this.#rows.set(row)
    }
  }
}

/** Hidden tabs get no animation frames. */
function nextFrame(run: () => void): void {
  if (document.hidden) setTimeout(run, 1_000)
  else requestAnimationFrame(run)
}

/** Extracts the resourceVersion of a bookmark or table event without parsing the JSON. */
function versionIn(line: string): string | undefined {
  return /"resourceVersion":"(\d+)"/.exec(line)?.[1]
}
