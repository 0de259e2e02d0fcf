/** The JSON jobs and results of the store worker process. */
import type { Spread } from '../harness/statistics.ts'

/** A directory for the embedded store, an address for our etcd backend, or etcd directly. */
export type Place =
  | { readonly kind: 'embedded'; readonly directory: string }
  | { readonly kind: 'etcd' | 'raw etcd'; readonly url: string }

export interface SpeedJob {
  readonly do: 'speed'
  readonly place: Place
  readonly writers: readonly number[]
  readonly durationMs: number
}

/** Writes numbered copies of the object at `like`. */
export interface FillJob {
  readonly do: 'fill'
  readonly place: Place
  readonly keys: number
  /** The key of the template object, and its name, which contains an eight-digit number. */
  readonly like: string
  readonly name: string
}

export type Job = SpeedJob | FillJob

export interface PutResult {
  readonly writers: number
  readonly perSecond: number
  readonly latencyMs: Spread
  /** Total CPU time of the worker process per put. */
  readonly cpuMicrosPerPut: number
}

export interface SpeedResult {
  readonly puts: readonly PutResult[]
  /** One range of all the keys, in one answer. */
  readonly rangeMs: Spread
  /** From the call until the last of as many events as there are keys. */
  readonly replayMs: number
  /** Single keys, while most writers of `READS_BESIDE` write. */
  readonly getMs: Spread
}

export interface FillResult {
  readonly rssMB: number
}

export const KEYS = 10_000
export const VALUE_BYTES = 1_024
export const READS_BESIDE = 256
