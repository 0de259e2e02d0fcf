/** The counters of /v2/stats and /metrics, with etcd's names. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Code } from './failure.ts'
import type { Member } from './members.ts'
import type { Write } from './operations.ts'
import type { Replica } from './replica.ts'
import { allow, send } from './reply.ts'

const NAMES = [
  'getsSuccess',
  'getsFail',
  'setsSuccess',
  'setsFail',
  'deleteSuccess',
  'deleteFail',
  'updateSuccess',
  'updateFail',
  'createSuccess',
  'createFail',
  'compareAndSwapSuccess',
  'compareAndSwapFail',
  'compareAndDeleteSuccess',
  'compareAndDeleteFail',
] as const

type CounterName = (typeof NAMES)[number]

const CREATE = ['createSuccess', 'createFail'] as const
const OF_WRITE: Readonly<Record<Write['do'], readonly [CounterName, CounterName]>> = {
  set: ['setsSuccess', 'setsFail'],
  create: CREATE,
  'create-in-order': CREATE,
  update: ['updateSuccess', 'updateFail'],
  swap: ['compareAndSwapSuccess', 'compareAndSwapFail'],
  delete: ['deleteSuccess', 'deleteFail'],
  'delete-if': ['compareAndDeleteSuccess', 'compareAndDeleteFail'],
}

/** Failures that etcd counts as successes. */
const COUNTED_AS_DONE: Readonly<Partial<Record<Write['do'], readonly Code[]>>> = {
  update: [102, 107],
  swap: [107],
  delete: [107],
  'delete-if': [101, 102, 107],
}

export interface Counters {
  count(name: CounterName): void
  /** `refused` is the error code, or undefined on success. */
  countWrite(verb: Write['do'], refused: Code | undefined): void
  /** In etcd's order. */
  all(): readonly (readonly [CounterName, number])[]
}

export function createCounters(): Counters {
  const counts = new Map<CounterName, number>(NAMES.map((name) => [name, 0]))
  const count = (name: CounterName) => void counts.set(name, (counts.get(name) ?? 0) + 1)
  return {
    count,
    countWrite: (verb, refused) => {
      count(OF_WRITE[verb][refused === undefined || COUNTED_AS_DONE[verb]?.includes(refused) ? 0 : 1])
      if (refused === 104 && OF_WRITE[verb] === CREATE) count('setsFail')
    },
    all: () => [...counts],
  }
}

export interface ProbeDeps {
  readonly member: Member
  readonly clusterId: string
  readonly replica: Replica
  readonly counters: Counters
  readonly startedMs: number
  /** Rejects if the store times out. */
  readonly catchUp: () => Promise<void>
}

type Serve = (deps: ProbeDeps, response: ServerResponse) => void

/** The etcd version that this API emulates. */
const VERSION = JSON.stringify({ etcdserver: '3.4.23', etcdcluster: '3.4.0' })

const json = ({ clusterId }: ProbeDeps) => ['X-Etcd-Cluster-Id', clusterId, 'Content-Type', 'application/json']

const PROBES: Readonly<Record<string, Serve>> = {
  '/version': (_deps, response) => send(response, 200, ['Content-Type', 'application/json'], VERSION),
  '/health': serveHealth,
  '/metrics': (deps, response) =>
    send(response, 200, ['Content-Type', 'text/plain; version=0.0.4; charset=utf-8'], metrics(deps)),
  '/v2/stats/self': (deps, response) => send(response, 200, json(deps), JSON.stringify(self(deps))),
  '/v2/stats/leader': (deps, response) =>
    send(response, 200, json(deps), JSON.stringify({ leader: deps.member.id, followers: {} })),
  '/v2/stats/store': (deps, response) => {
    const counters = Object.fromEntries(deps.counters.all())
    send(
      response,
      200,
      json(deps),
      JSON.stringify({ ...counters, expireCount: deps.replica.expired, watchers: deps.replica.hub.count }),
    )
  },
}

/** Serves /version, /health, /metrics and /v2/stats. Returns false for other paths. */
export function serveProbe(deps: ProbeDeps, request: IncomingMessage, response: ServerResponse, path: string): boolean {
  const serve = Object.hasOwn(PROBES, path) ? PROBES[path] : undefined
  if (serve === undefined) return false
  if (allow(request, response, ['GET'])) serve(deps, response)
  return true
}

function serveHealth({ catchUp }: ProbeDeps, response: ServerResponse): void {
  const answer = (status: number, health: string) =>
    send(response, status, ['Content-Type', 'text/plain; charset=utf-8'], `{"health":"${health}"}`)
  catchUp().then(
    () => answer(200, 'true'),
    () => answer(503, 'false'),
  )
}

function self({ member, startedMs }: ProbeDeps) {
  const startTime = new Date(startedMs).toISOString()
  return {
    name: member.name,
    id: member.id,
    state: 'StateLeader',
    startTime,
    leaderInfo: { leader: member.id, uptime: goDuration(Date.now() - startedMs), startTime },
    recvAppendRequestCnt: 0,
    sendAppendRequestCnt: 0,
  }
}

/** `3m29.01s`, as Go writes durations. */
function goDuration(ms: number): string {
  const hours = Math.floor(ms / 3_600_000)
  const minutes = Math.floor(ms / 60_000) % 60
  const seconds = `${(ms % 60_000) / 1000}s`
  if (hours > 0) return `${hours}h${minutes}m${seconds}`
  return minutes > 0 ? `${minutes}m${seconds}` : seconds
}

const METRIC_OF: Readonly<Record<string, string>> = {
  gets: 'get',
  sets: 'set',
  delete: 'delete',
  update: 'update',
  create: 'create',
  compareAndSwap: 'compareAndSwap',
  compareAndDelete: 'compareAndDelete',
}

/** Uses the metric names of etcd's v2 store, which existing dashboards query. */
function metrics({ counters, replica }: ProbeDeps): string {
  const reads: string[] = []
  const writes: string[] = []
  const failedReads: string[] = []
  const failedWrites: string[] = []
  for (const [name, value] of counters.all()) {
    const action = METRIC_OF[name.replace(/(?:Success|Fail)$/, '')] ?? name
    const isRead = action === 'get'
    const failed = name.endsWith('Fail')
    const lines = failed ? (isRead ? failedReads : failedWrites) : isRead ? reads : writes
    lines.push(`{action="${action}"} ${value}`)
  }
  return [
    ...family('etcd_debugging_store_reads_total', 'counter', 'Number of successful key reads.', reads),
    ...family('etcd_debugging_store_reads_failed_total', 'counter', 'Number of reads of missing keys.', failedReads),
    ...family('etcd_debugging_store_writes_total', 'counter', 'Number of committed writes.', writes),
    ...family('etcd_debugging_store_writes_failed_total', 'counter', 'Number of rejected writes.', failedWrites),
    ...family('etcd_debugging_store_expires_total', 'counter', 'Number of expired keys.', [` ${replica.expired}`]),
    ...family('etcd_debugging_store_watchers', 'gauge', 'Number of open watches.', [` ${replica.hub.count}`]),
    ...family('etcd_server_has_leader', 'gauge', 'Whether the server accepts writes.', [' 1']),
  ].join('')
}

function family(name: string, type: string, help: string, samples: readonly string[]): string[] {
  return [`# HELP ${name} ${help}\n# TYPE ${name} ${type}\n`, ...samples.map((sample) => `${name}${sample}\n`)]
}
