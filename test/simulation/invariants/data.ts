/**
 * The newest data survives. Every acknowledged row stays on a disk or in a backup until a request gives it up, and a
 * workload starts on its latest row unless a request has asked for other data.
 */
import type { FleetView, Host, Task } from '../fleet/model.ts'
import type { Inode } from '../runtime/disk.ts'

export interface StoredCopy {
  readonly host: Host
  readonly path: string
  readonly directory: Inode
}

export interface History {
  /** The rows that must exist. */
  readonly protectedRows: Set<string>
  /** The rows in the directory that the workload has last written to. */
  latestRows: readonly string[]
  /** The number of starts on other data that requests have allowed. */
  allowedRewinds: number
  /** The first row of the data that each reset has left behind, until the workload starts on that data again. */
  readonly resetOrigins: Set<string>
}

const rowsFile = (workload: string): string => `${workload}.rows`

function readRows(workload: string, directory: Inode | undefined): string[] {
  return directory?.entries?.get(rowsFile(workload))?.content.split(' ') ?? []
}

function createHistory(): History {
  return { protectedRows: new Set(), latestRows: [], allowedRewinds: 0, resetOrigins: new Set() }
}

export class DataSurvival {
  readonly #fleet: FleetView
  readonly #histories = new Map<string, History>()
  /** A process may still write to one of these, and such rows cannot survive. */
  readonly #destroyed = new Set<Inode>()
  #rowCount = 0

  constructor(fleet: FleetView) {
    this.#fleet = fleet
  }

  historyOf(workload: string): History {
    const history = this.#histories.get(workload) ?? createHistory()
    this.#histories.set(workload, history)
    return history
  }

  /** The directories in which the workload has ever run, and their copies. */
  listCopies(workload: string): StoredCopy[] {
    const all = this.#fleet.hosts.flatMap((host) =>
      [...host.disk.walkDirectories()].map((found) => ({ host, ...found })),
    )
    return all.filter(({ directory }) => directory.entries?.has(rowsFile(workload)))
  }

  appendRow({ host, directory, spec: { workload } }: Task): void {
    if (directory === undefined) return
    this.#rowCount += 1
    const row = String(this.#rowCount)
    const history = this.historyOf(workload)
    history.latestRows = [...readRows(workload, directory), row]
    host.disk.writeIn(directory, rowsFile(workload), history.latestRows.join(' '))
    if (!this.#destroyed.has(directory)) history.protectedRows.add(row)
  }

  onStart({ host, directory, spec: { workload, dataPath } }: Task): void {
    const history = this.historyOf(workload)
    const latest = history.latestRows.at(-1)
    const rows = readRows(workload, directory)
    if (rows[0] !== undefined) history.resetOrigins.delete(rows[0])
    if (latest === undefined || rows.includes(latest)) return
    if (history.allowedRewinds > 0) {
      history.allowedRewinds -= 1
      return
    }
    const found = rows.length === 0 ? 'empty' : `at row ${rows.at(-1)}`
    const message = `${workload} has written row ${latest}, but starts ${found} in ${host.name}:${dataPath}`
    this.#fleet.report({ invariant: 'stale', message })
  }

  /**
   * A request has given up the rows of this directory that the workload no longer uses. Only a forced request gives up
   * the data from before a reset, which nothing has replaced.
   */
  releaseAbandonedRows(workload: string, directory: Inode, mode: 'IfSafe' | 'Force'): void {
    const { protectedRows, latestRows, resetOrigins } = this.historyOf(workload)
    const rows = readRows(workload, directory)
    const precedesReset = rows[0] !== undefined && resetOrigins.has(rows[0])
    if (precedesReset && mode === 'IfSafe') return
    for (const row of rows) if (!latestRows.includes(row)) protectedRows.delete(row)
  }

  /** For a workload whose owner has declared its data to be scratch. */
  ignore(workload: string): void {
    for (const { directory } of this.listCopies(workload)) this.#destroyed.add(directory)
    this.historyOf(workload).protectedRows.clear()
  }

  /** Deletes a directory as a fault. Its rows stay protected if they have another copy. */
  destroy(workload: string, { host, path, directory }: StoredCopy): void {
    this.#destroyed.add(directory)
    host.disk.remove(path)
    this.#takeMissingRows(workload)
  }

  checkStored(): void {
    for (const workload of this.#histories.keys()) {
      const missing = this.#takeMissingRows(workload)
      if (missing.length === 0) continue
      const message = `${workload} has lost ${missing.length} rows, from ${missing[0]} to ${missing.at(-1)}`
      this.#fleet.report({ invariant: 'erased', message })
    }
  }

  #takeMissingRows(workload: string): string[] {
    const onDisks = this.listCopies(workload).flatMap(({ directory }) => readRows(workload, directory))
    const saved = [...this.#fleet.snapshots.values()].flat()
    const inBackups = saved.flatMap(({ files }) => files[rowsFile(workload)]?.split(' ') ?? [])
    const stored = new Set([...onDisks, ...inBackups])
    const { protectedRows } = this.historyOf(workload)
    const missing = [...protectedRows].filter((row) => !stored.has(row))
    for (const row of missing) protectedRows.delete(row)
    return missing
  }
}
