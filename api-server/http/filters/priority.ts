/**
 * API priority and fairness. Machine heartbeats, status reports and controllers have their own priority level. All
 * other users share the second level fairly, with few enough seats to keep event loop iterations short. Probes are
 * exempt, so that a busy server is not reported as failed.
 */

import { API_SERVER_USER, CONTROLLERS_USER, machineOf } from '../../../crds/access/identity.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { tooManyRequests } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { RequestRecord } from '../request.ts'

export interface Priority {
  readonly levels: Readonly<Record<LevelName, PriorityLevel>>
  /** Returns undefined for exempt requests. */
  enter(record: RequestRecord, callbacks: SeatCallbacks): QueuedRequest | undefined
}

type LevelName = 'fleet' | 'others'

const LEVELS: Readonly<Record<LevelName, LevelOptions>> = {
  fleet: { seats: 512, seatsPerUser: 384, queuePerUser: 2_048, queueTotal: 16_384, waitMs: 15_000, holdMs: 1_000 },
  others: { seats: 256, seatsPerUser: 192, queuePerUser: 512, queueTotal: 8_192, waitMs: 15_000, holdMs: 1_000 },
}

/** The cost of a list grows with its number of objects. */
const OBJECTS_PER_SEAT = 300
const MAX_SEATS_PER_REQUEST = 32

export function createPriority(
  registry: Registry,
  options: Partial<Record<LevelName, Partial<LevelOptions>>> = {},
): Priority {
  const levels = {
    fleet: new PriorityLevel({ ...LEVELS.fleet, ...options.fleet }),
    others: new PriorityLevel({ ...LEVELS.others, ...options.others }),
  }
  return {
    levels,
    enter: (record, callbacks) => {
      const { caller } = record
      if (caller === undefined || record.isProbe) {
        callbacks.start()
        return undefined
      }
      const { user } = caller.impersonatedBy ?? caller.identity
      return levels[levelOf(record)].enter(user, estimateSeats(registry, record), callbacks)
    },
  }
}

/** Classifies by the authenticated user, so that impersonating a machine does not raise the priority. */
function levelOf({ caller, target, verb }: RequestRecord): LevelName {
  const identity = caller?.impersonatedBy ?? caller?.identity
  if (identity === undefined || target === undefined) return 'others'
  if (identity.user === CONTROLLERS_USER || identity.user === API_SERVER_USER) return 'fleet'
  if (machineOf(identity) === undefined || verb === 'list' || verb === 'watch') return 'others'
  const { kind, subresource } = target
  return kind.plural === 'leases' || subresource === 'status' ? 'fleet' : 'others'
}

function estimateSeats(registry: Registry, { target, verb, query }: RequestRecord): number {
  if (target === undefined || (verb !== 'list' && verb !== 'watch')) return 1
  if (verb === 'watch' && Number(query.get('resourceVersion') ?? 0) > 0) return 1
  const { entries } = registry.feed.cache(storedKindOf(target.kind))
  const limit = Number(query.get('limit') ?? 0) || entries.size
  return Math.min(MAX_SEATS_PER_REQUEST, 1 + Math.floor(Math.min(entries.size, limit) / OBJECTS_PER_SEAT))
}

/** The kind whose cache serves the list. */
function storedKindOf(kind: Kind): Kind {
  const listed = kind.metricsFor ?? kind
  return listed.view?.of ?? listed
}

export interface LevelOptions {
  readonly seats: number
  /** Limit per user, which leaves seats for others. */
  readonly seatsPerUser: number
  readonly queuePerUser: number
  readonly queueTotal: number
  /** Maximum time in the queue before a request is rejected. */
  readonly waitMs: number
  /** After this time, a request's seats are freed while it continues to run. */
  readonly holdMs: number
}

interface SeatCallbacks {
  /** Called when seats are available, possibly synchronously. */
  start(): void
  /** Called with a 429 instead of `start`. */
  reject(error: Error): void
}

const CHECK_EVERY_MS = 250

/** A request's place in a priority level. It must always be released; releasing is idempotent. */
export class QueuedRequest {
  readonly user: string
  /** The estimated cost. */
  readonly seats: number
  readonly callbacks: SeatCallbacks
  readonly #level: { release(request: QueuedRequest): void }
  state: 'waiting' | 'seated' | 'overdue' | 'gone' = 'waiting'
  sinceMs = 0

  constructor(level: { release(request: QueuedRequest): void }, user: string, seats: number, callbacks: SeatCallbacks) {
    this.#level = level
    this.user = user
    this.seats = seats
    this.callbacks = callbacks
  }

  release(): void {
    if (this.state !== 'gone') this.#level.release(this)
  }
}

export class PriorityLevel {
  readonly #options: LevelOptions
  /** The non-empty queues by user, in round-robin order. */
  readonly #queues = new Map<string, QueuedRequest[]>()
  readonly #seated = new Set<QueuedRequest>()
  readonly #seatsOf = new Map<string, number>()
  #taken = 0
  #overdue = 0
  #waiting = 0
  #timer: NodeJS.Timeout | undefined
  /** Released in this event loop iteration. */
  #pendingReleases: QueuedRequest[] = []
  rejected = 0

  constructor(options: LevelOptions) {
    this.#options = options
  }

  get seatsTaken(): number {
    return this.#taken
  }

  get waiting(): number {
    return this.#waiting
  }

  /** May start or reject the request synchronously. */
  enter(user: string, seats: number, callbacks: SeatCallbacks): QueuedRequest {
    const request = new QueuedRequest(this, user, seats, callbacks)
    if (this.#waiting === 0 && this.#fits(request)) this.#seat(request)
    else this.#enqueue(request)
    return request
  }

  #fits({ user, seats }: QueuedRequest): boolean {
    return (this.#taken === 0 || this.#taken + seats <= this.#options.seats) && this.#isWithinShare(user, seats)
  }

  #isWithinShare(user: string, seats: number): boolean {
    const own = this.#seatsOf.get(user) ?? 0
    return own === 0 || own + seats <= this.#options.seatsPerUser
  }

  #seat(request: QueuedRequest): void {
    const { user, seats } = request
    request.state = 'seated'
    request.sinceMs = performance.now()
    this.#taken += seats
    this.#seatsOf.set(user, (this.#seatsOf.get(user) ?? 0) + seats)
    this.#seated.add(request)
    request.callbacks.start()
  }

  #enqueue(request: QueuedRequest): void {
    const { user } = request
    const queue = this.#queues.get(user) ?? []
    if (queue.length >= this.#options.queuePerUser || this.#waiting >= this.#options.queueTotal) {
      this.#reject(request)
      return
    }
    request.sinceMs = performance.now()
    queue.push(request)
    this.#queues.set(user, queue)
    this.#waiting++
    this.#timer ??= setInterval(() => this.#checkDeadlines(), CHECK_EVERY_MS).unref()
    this.#dispatch() // the queued requests may be blocked only by their per-user limit
  }

  #reject(request: QueuedRequest): void {
    request.state = 'gone'
    this.rejected++
    request.callbacks.reject(tooManyRequests())
  }

  release(request: QueuedRequest): void {
    const { state } = request
    request.state = 'gone'
    if (state === 'seated') {
      this.#seated.delete(request)
      if (this.#pendingReleases.push(request) === 1) setImmediate(() => this.#releasePendingSeats())
    } else if (state === 'overdue') this.#overdue -= request.seats
    else if (state === 'waiting') this.#dequeue(request)
  }

  #releasePendingSeats(): void {
    const leaving = this.#pendingReleases
    this.#pendingReleases = []
    for (const request of leaving) this.#freeSeats(request)
    if (this.#waiting > 0) this.#dispatch()
  }

  #freeSeats({ user, seats }: QueuedRequest): void {
    this.#taken -= seats
    const left = (this.#seatsOf.get(user) ?? 0) - seats
    if (left > 0) this.#seatsOf.set(user, left)
    else this.#seatsOf.delete(user)
  }

  #dequeue(request: QueuedRequest): void {
    const { user } = request
    const rest = (this.#queues.get(user) ?? []).filter((other) => other !== request)
    if (rest.length > 0) this.#queues.set(user, rest)
    else this.#queues.delete(user)
    this.#waiting--
  }

  /**
   * Assigns free seats round-robin by user. A request that needs more seats than are free blocks the rest, so it cannot
   * starve.
   */
  #dispatch(): void {
    for (let passed = 0; passed < this.#queues.size; ) {
      const [next] = this.#queues
      if (next === undefined) break
      const [user, [first]] = next
      if (first === undefined) break
      const { seats } = first
      if (this.#taken > 0 && this.#taken + seats > this.#options.seats) break
      const mayStart = this.#isWithinShare(user, seats)
      this.#rotateQueue(user, mayStart)
      if (mayStart) this.#seat(first)
      passed = mayStart ? 0 : passed + 1
    }
    if (this.#waiting > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  #rotateQueue(user: string, withoutFirst: boolean): void {
    const queue = this.#queues.get(user) ?? []
    this.#queues.delete(user)
    if (withoutFirst) {
      queue.shift()
      this.#waiting--
    }
    if (queue.length > 0) this.#queues.set(user, queue)
  }

  #checkDeadlines(): void {
    const now = performance.now()
    const { waitMs, holdMs, seats } = this.#options
    for (const request of [...this.#queues.values()].flat()) {
      if (now - request.sinceMs < waitMs) continue
      this.#dequeue(request)
      this.#reject(request)
    }
    for (const request of this.#seated) {
      if (now - request.sinceMs < holdMs || this.#overdue >= seats) break
      this.#seated.delete(request)
      this.#freeSeats(request)
      request.state = 'overdue'
      this.#overdue += request.seats
    }
    this.#dispatch()
  }
}
