/**
 * Lists and watches a resource as a Table without objects, which takes an eighth of the bytes. Events are queued and
 * applied in a time slice per frame, so that typing and scrolling stay smooth under load.
 */
import { type Signal, signal } from '@preact/signals'
import { call, type RequestError } from './api.ts'
import { follow, retryTransient } from './list-watch.ts'
import { type GroupOf, type Row, Rows } from './rows.ts'

interface Table {
  readonly metadata: {
    readonly resourceVersion?: string
    readonly continue?: string
    readonly remainingItemCount?: number
  }
  readonly columnDefinitions?: readonly { readonly name: string }[]
  readonly rows?: readonly TableRow[]
}

interface TableRow {
  readonly cells: readonly unknown[]
  readonly object?: { readonly metadata?: { readonly namespace?: string } }
}

interface TableEvent {
  readonly type: 'ADDED' | 'MODIFIED' | 'DELETED' | 'BOOKMARK' | 'ERROR'
  readonly object: Table
}

export interface FeedOptions {
  /** `/apis/flotilla.dev/v1/units` */
  readonly path: string
  /** Requests object metadata to obtain the namespace, which makes rows larger. */
  readonly isNamespaced?: boolean
  readonly groupings?: readonly ((cell: (column: string) => unknown, row: Row) => string | undefined)[]
}

const ACCEPT = 'application/json;as=Table;v=v1;g=meta.k8s.io'
const PAGE_ROWS = 1_000
/** Time budget per 16 ms frame. */
const SLICE_MS = 5

export class Feed {
  readonly #options: FeedOptions
  #columns = new Map<string, number>()
  #rows: Rows
  /** Events queued for the next frame. */
  #waiting: string[] = []
  #isDue = false
  /** Incremented when rows change. Components that read it are re-rendered. */
  readonly version: Signal<number> = signal(0)
  /** The expected row count during the initial list; undefined afterward. */
  readonly reading: Signal<number | undefined> = signal(0)
  readonly refusal: Signal<RequestError | undefined> = signal(undefined)

  constructor(options: FeedOptions) {
    this.#options = options
    this.#rows = this.#emptyRows()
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
        accept: ACCEPT,
        readAll: (each) => this.#readAll(each),
        onEvents: (lines) => this.#receive(lines),
        onRefused: (refusal) => {
          this.refusal.value = refusal
        },
      },
      stop,
    )
  }

  get #include(): string {
    return `includeObject=${this.#options.isNamespaced ? 'Metadata' : 'None'}`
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
      const { metadata, columnDefinitions, rows: read } = await page
      const after = metadata.continue ?? ''
      if (after !== '') page = this.#readPage(after, stop)
      this.#learn(columnDefinitions)
      for (const row of read ?? []) rows.set(this.#rowOf(row))
      if (isFirst) this.#tell(rows.size + (metadata.remainingItemCount ?? 0))
      if (after !== '') continue
      this.#rows = rows
      this.#waiting = []
      this.#tell(undefined)
      return metadata.resourceVersion ?? '0'
    }
  }

  async #readPage(after: string, stop: AbortSignal): Promise<Table> {
    const from = after === '' ? '' : `&continue=${encodeURIComponent(after)}`
    const path = `${this.#options.path}?${this.#include}&limit=${PAGE_ROWS}${from}`
    return (await retryTransient(() => call<Table>('GET', path, { accept: ACCEPT, signal: stop }), stop)).value
  }

  #tell(expected: number | undefined): void {
    this.reading.value = expected
    this.version.value += 1
  }

  #learn(columns: Table['columnDefinitions']): void {
    if (columns?.length) this.#columns = new Map(columns.map(({ name }, at) => [name, at]))
  }

  #rowOf({ cells, object }: TableRow): Row {
    const namespace = object?.metadata?.namespace
    const name = String(cells[0])
    return { key: namespace ? `${namespace}/${name}` : name, cells, atMs: Date.now() }
  }

  #receive(lines: readonly string[]): string | undefined {
    for (const line of lines) this.#waiting.push(line)
    if (!this.#isDue) {
      this.#isDue = true
      nextFrame(() => this.#apply())
    }
    return versionIn(lines.at(-1) ?? '')
  }

  #apply(): void {
    this.#isDue = false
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
    this.#learn(object.columnDefinitions)
    for (const read of object.rows ?? []) {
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
