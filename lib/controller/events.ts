/**
 * Records Events without blocking or failing the caller. Repeats increment an Event's count; excess Events are
 * rate-limited per object, dropped and counted. While the API server is busy, a workload's routine Events with the same
 * reason share one Event that has all their messages.
 */
import { randomUUID } from 'node:crypto'
import type { Logger } from 'pino'
import { EVENT_NAMESPACE } from '../../crds/group.ts'
import type { Metadata } from '../../crds/kind/kind.ts'
import { Event } from '../../crds/kubernetes/index.ts'
import { isApiError } from '../client/api-error.ts'
import type { ApiWriter } from '../client/client.ts'
import { trimEnd } from '../encoding/trim.ts'
import { type Clock, systemClock } from '../time/clock.ts'
import { createBatching, type ServerLoad } from './batching.ts'
import { createQueue } from './queue.ts'
import type { Runnable } from './runnable.ts'

export interface Subject {
  readonly apiVersion: string
  readonly kind: string
  readonly metadata: Pick<Metadata, 'name' | 'namespace' | 'uid' | 'resourceVersion'>
}
export interface EventDetails {
  readonly type: 'Normal' | 'Warning'
  /** One CamelCase word. */
  readonly reason: string
  readonly message: string
  /** Overrides `source.component`. */
  readonly source?: string
  /** The user's action, if any. */
  readonly action?: string
  readonly annotations?: Readonly<Record<string, string>>
}

export interface EventRecorder extends Runnable {
  record(subject: Subject, details: EventDetails): void
  /** The number of Events dropped by the queue limit or the rate limit. */
  readonly dropped: number
}

export interface RecorderOptions {
  readonly client: Pick<ApiWriter, 'create' | 'patch'>
  /** The reporting component, such as `scheduler`. */
  readonly component: string
  /** `source.component` of Events about Pods, which Kubernetes tools select by the name of Kubernetes' own component. */
  readonly podSource?: string
  readonly host?: string
  readonly log: Logger
  readonly clock?: Clock
  /** Events sent concurrently. Defaults to 4. */
  readonly senders?: number
  /** Enables combining Events while the API server is busy. */
  readonly load?: ServerLoad
}

/** Distinct Events remembered for deduplication; the oldest is evicted first. */
const MAX_KNOWN = 2_048
const MAX_WAITING = 1_000
const SENDERS = 4
/** Per-object burst, refilled by one every `REFILL_MS` (client-go: 25 and 5 minutes). */
const BURST = 25
const REFILL_MS = 30_000
const MAX_MESSAGE_LENGTH = 1_024
/** A rollout records these for every pod and step. */
const COMBINED_REASONS: ReadonlySet<string> = new Set(['SuccessfulCreate', 'SuccessfulDelete', 'ScalingReplicaSet'])
const MAX_COMBINE_DELAY_MS = 5_000

interface RecordedEvent {
  readonly subject: Subject
  details: EventDetails
  readonly firstTimestamp: string
  lastTimestamp: string
  count: number
  /** Name of the Event object, once created. */
  name: string | undefined
}

export function createRecorder(options: RecorderOptions): EventRecorder {
  const { log, component, clock = systemClock } = options
  const queue = createQueue({ clock })
  const known = createBounded<RecordedEvent>(MAX_KNOWN)
  const allowed = createLimiter(clock)
  const batching = createBatching(options.load, clock, queue.add)
  /** Unsent Events that accept further messages, by subject and reason. */
  const combining = new Map<string, RecordedEvent>()
  let dropped = 0

  const admit = (subject: Subject, isQueueFull: boolean): boolean => {
    const isAdmitted = allowed(`${subject.kind}/${subject.metadata.name}`) && !isQueueFull
    if (!isAdmitted) dropped++
    return isAdmitted
  }
  /** Returns false if the Event must be recorded separately. */
  const combine = (subject: Subject, details: EventDetails, now: string): boolean => {
    const key = `${subject.metadata.uid} ${details.reason}`
    const unsent = combining.get(key)
    if (unsent) return appendMessage(unsent, details.message, now)
    if (combining.size >= MAX_WAITING || !batching.postpone(key, MAX_COMBINE_DELAY_MS)) return false
    if (admit(subject, false)) combining.set(key, firstOccurrence(subject, details, now))
    return true
  }
  const record = (subject: Subject, details: EventDetails): void => {
    const now = timestamp(clock)
    if (COMBINED_REASONS.has(details.reason) && combine(subject, details, now)) return
    const key = JSON.stringify([subject.kind, subject.metadata.name, subject.metadata.uid, details])
    const before = known.get(key)
    if (!admit(subject, queue.size >= MAX_WAITING && !before)) return
    if (before) countOccurrence(before, now)
    known.set(key, before ?? firstOccurrence(subject, details, now))
    queue.add(key)
  }
  const send = async (signal: AbortSignal): Promise<void> => {
    for (let key = await queue.take(signal); key !== undefined; key = await queue.take(signal)) {
      const event = combining.get(key) ?? known.get(key)
      combining.delete(key)
      batching.forget(key)
      try {
        if (event) await sendEvent(options, event, signal)
      } catch (error) {
        // Events are best effort, and retries would add load during an outage.
        if (!signal.aborted) log.debug({ component, err: error }, 'event not sent')
      }
      queue.done(key)
    }
  }
  return {
    name: `events of ${component}`,
    record,
    get dropped() {
      return dropped
    },
    start: async (signal) => {
      await Promise.all(Array.from({ length: options.senders ?? SENDERS }, () => send(signal)))
    },
  }
}

function firstOccurrence(subject: Subject, details: EventDetails, now: string): RecordedEvent {
  return { subject, details, firstTimestamp: now, lastTimestamp: now, count: 1, name: undefined }
}

function countOccurrence(event: RecordedEvent, now: string): void {
  event.count++
  event.lastTimestamp = now
}

/** Returns false if the message does not fit. */
function appendMessage(event: RecordedEvent, addition: string, now: string): boolean {
  const message = `${event.details.message}; ${addition}`
  if (message.length > MAX_MESSAGE_LENGTH) return false
  event.details = { ...event.details, message }
  countOccurrence(event, now)
  return true
}

async function sendEvent(options: RecorderOptions, event: RecordedEvent, signal: AbortSignal): Promise<void> {
  const { client } = options
  const namespace = namespaceOf(event.subject)
  if (event.name !== undefined) {
    const body = { count: event.count, lastTimestamp: event.lastTimestamp }
    try {
      await client.patch(Event, event.name, { type: 'merge', body, namespace, signal })
      return
    } catch (error) {
      // Events expire; the next one starts a new object.
      if (!isApiError(error, 404)) throw error
    }
  }
  const created = await client.create(Event, eventObject(options, event, namespace), { namespace, signal })
  event.name = created.metadata.name
}

function eventObject({ component, podSource, host }: RecorderOptions, event: RecordedEvent, namespace: string) {
  const source = event.details.source ?? (event.subject.kind === 'Pod' ? podSource : undefined) ?? component
  const { subject, firstTimestamp, lastTimestamp, count } = event
  const { annotations, ...details } = event.details
  const { name, uid, resourceVersion } = subject.metadata
  return {
    metadata: { name: eventName(name), namespace, ...(annotations && { annotations: { ...annotations } }) },
    involvedObject: {
      apiVersion: subject.apiVersion,
      kind: subject.kind,
      name,
      ...(subject.metadata.namespace === undefined ? {} : { namespace }),
      ...(uid === undefined ? {} : { uid }),
      ...(resourceVersion === undefined ? {} : { resourceVersion }),
    },
    ...details,
    message: details.message.slice(0, MAX_MESSAGE_LENGTH),
    source: { component: source, ...(host === undefined ? {} : { host }) },
    reportingComponent: component,
    reportingInstance: host ?? '',
    firstTimestamp,
    lastTimestamp,
    count,
  }
}

/** Unit names allow characters that Event names do not. */
function eventName(name: string): string {
  const legal = name
    .toLowerCase()
    .replace(/[^a-z0-9.-]+/g, '-')
    .replace(/^[.-]+|(?<![.-])[.-]+(?=\.)/g, '')
  return `${trimEnd(legal.slice(0, 200), '.-') || 'object'}.${randomSuffix()}`
}

/** Sixteen hexadecimal digits. Unlike `randomBytes`, `randomUUID` draws from a buffer. */
function randomSuffix(): string {
  const uuid = randomUUID()
  return uuid.slice(0, 8) + uuid.slice(-8)
}

function namespaceOf({ metadata }: Subject): string {
  return metadata.namespace ?? EVENT_NAMESPACE
}

function timestamp(clock: Clock): string {
  return clock
    .now()
    .toISOString()
    .replace(/\.\d+Z$/, 'Z')
}

/** A Map that evicts its least recently set entry when full. */
function createBounded<T>(max: number) {
  const entries = new Map<string, T>()
  return {
    get: (key: string) => entries.get(key),
    set: (key: string, value: T): void => {
      entries.delete(key)
      entries.set(key, value)
      for (const oldest of entries.keys()) {
        if (entries.size <= max) return
        entries.delete(oldest)
      }
    },
  }
}

/** A token bucket per subject. */
export function createLimiter(clock: Clock, burst = BURST, refillMs = REFILL_MS): (subject: string) => boolean {
  const buckets = createBounded<{ tokens: number; atMs: number }>(MAX_KNOWN)
  return (subject) => {
    const nowMs = clock.monotonicMs()
    const bucket = buckets.get(subject) ?? { tokens: burst, atMs: nowMs }
    const tokens = Math.min(burst, bucket.tokens + (nowMs - bucket.atMs) / refillMs)
    buckets.set(subject, { tokens: tokens < 1 ? tokens : tokens - 1, atMs: nowMs })
    return tokens >= 1
  }
}
