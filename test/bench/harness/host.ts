/** Describes the benchmark host and its background load. */
import { closeSync, fdatasyncSync, openSync, writeSync } from 'node:fs'
import { cpus, loadavg, release, totalmem } from 'node:os'
import { join } from 'node:path'
import { tempDir } from '../../support/temp-dir.ts'
import { median } from './statistics.ts'

export interface BenchHost {
  readonly processors: string
  readonly memoryGiB: number
  readonly kernel: string
  readonly node: string
  /** Median time in ms of a 1 KB append and fdatasync in the servers' data directory. */
  readonly syncMs: number
  readonly date: string
}

const SYNCS = 200

export function describeBenchHost(): BenchHost {
  const all = cpus()
  return {
    processors: `${all.length} × ${all[0]?.model.trim() ?? 'unknown'}`,
    memoryGiB: Math.round(totalmem() / 2 ** 30),
    kernel: release(),
    node: process.version,
    syncMs: syncMs(),
    date: new Date().toISOString().slice(0, 16),
  }
}

/** The one-minute load average. Once benchmarks have started, it includes their own load. */
export function loadAverage(): number {
  return loadavg()[0] ?? 0
}

function syncMs(): number {
  const file = openSync(join(tempDir(), 'sync'), 'w')
  const block = Buffer.alloc(1024, 'x')
  const took = Array.from({ length: SYNCS }, () => {
    writeSync(file, block)
    const startMs = performance.now()
    fdatasyncSync(file)
    return performance.now() - startMs
  })
  closeSync(file)
  return median(took)
}
