/** The JSON jobs and results of the load generator. */
import type { Spread } from '../harness/statistics.ts'
import type { Target } from './connection.ts'

/** Each connection sends its next request as soon as it has a response. */
export interface ClosedLoop {
  readonly do: 'closed-loop'
  readonly target: Target
  readonly request: string
  readonly connections: number
  /** The first request's number; each later one has the next. */
  readonly firstNumber: number
  /** If set, request numbers wrap around after this many. */
  readonly ring?: number
  /** Requests before the clock starts. */
  readonly warmupMs: number
  /** How long to count. */
  readonly durationMs: number
}

/** A fixed number of requests, with the time of each response. */
export interface Burst {
  readonly do: 'burst'
  readonly target: Target
  readonly request: string
  readonly connections: number
  readonly firstNumber: number
  readonly requests: number
}

/** A constant request rate, regardless of latency. Request numbers wrap around. */
export interface Paced {
  readonly do: 'paced'
  readonly target: Target
  readonly request: string
  readonly connections: number
  readonly firstNumber: number
  readonly ring: number
  readonly perSecond: number
  readonly durationMs: number
}

/** Watches until stdin closes. Events are identified by the timestamp after `marker`. */
export interface Watch {
  readonly do: 'watch'
  readonly target: Target
  readonly request: string
  readonly watchers: number
  readonly marker: string
}

/** Many watchers on one key, and one write that wakes them all. */
export interface Wake {
  readonly do: 'wake'
  readonly target: Target
  readonly waiters: number
  /** Whole requests, sent as they are. */
  readonly wait: string
  readonly write: string
}

/** Simulated agents that run until stdin closes. Each input line is answered with an `AgentsResult`. */
export interface Agents {
  readonly do: 'agents'
  readonly target: Target
  readonly machines: number
  readonly firstNumber: number
}

export type Job = ClosedLoop | Burst | Paced | Watch | Wake | Agents

export interface LoadResult {
  /** Answered in the counted time. */
  readonly requests: number
  readonly seconds: number
  readonly latencyMs: Spread
  readonly answerBytes: number
  /** Answers other than 2xx, by status. */
  readonly refused: Readonly<Record<string, number>>
}

export interface BurstResult extends LoadResult {
  /** Wall clock at which each number's 2xx had arrived, in order of the numbers. */
  readonly answeredAtMs: readonly number[]
}

export interface WakeResult {
  /** From sending the write until each watcher has the complete response. */
  readonly wakeMs: Spread
}

export interface WatchResult {
  readonly events: number
  /** The lowest event count of any watcher. */
  readonly fewest: number
  /** From the sending of a write to its arrival at each watcher; undefined when nothing arrived. */
  readonly deliveryMs: Spread | undefined
}

/** Statistics since the previous result. */
export interface AgentsResult {
  /** Number of unit changes that each agent's watch received. */
  readonly received: readonly number[]
  /** The agents' own writes (leases, claims, reports), from when each was due; undefined when there were none. */
  readonly writesMs: Spread | undefined
  /** Answers other than 2xx, by status. */
  readonly refused: Readonly<Record<string, number>>
  /** Connections that broke. */
  readonly failures: readonly string[]
}
