/**
 * Records user actions as Events of the component `people`. Messages are built after the response, so writes are not
 * delayed, and bursts are summarized.
 */
import { setImmediate } from 'node:timers'
import type { Logger } from 'pino'
import { isSystemName } from '../../crds/access/identity.ts'
import { USER_ACTION_SOURCE } from '../../crds/group.ts'
import {
  APPS,
  BATCH,
  ConfigMap,
  Event,
  FLOTILLA_KINDS,
  NetworkPolicy,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  PodDisruptionBudget,
  Secret,
  Service,
  Unit,
} from '../../crds/index.ts'
import type { ApiObject, Author, Change, Kind } from '../../crds/kind/kind.ts'
import { HorizontalPodAutoscaler } from '../../crds/kubernetes/autoscaling.ts'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { ApiError } from '../../lib/client/api-error.ts'
import type { ApiWriter } from '../../lib/client/client.ts'
import { createLimiter, createRecorder, type RecorderOptions } from '../../lib/controller/events.ts'
import { isCredentialSecret } from '../../lib/domain/access/credential-secret.ts'
import { diffFields } from '../../lib/domain/history/field-differences.ts'
import { type Clock, systemClock } from '../../lib/time/clock.ts'
import { objectOf } from '../registry/entry.ts'
import { StatusError } from '../registry/errors.ts'
import { requireNamespace } from '../registry/namespaces.ts'
import type { Registry } from '../registry/registry.ts'
import { BurstAggregator, type BurstSummary } from './bursts.ts'
import { buildUserEvent, describeChange, pluralKind } from './event-messages.ts'
import { classifyChange, type UserAction } from './user-actions.ts'

/** The built-in kinds whose changes are recorded. */
const RECORDED_KINDS: ReadonlySet<Kind> = new Set([
  ...FLOTILLA_KINDS,
  ...APPS,
  ...BATCH,
  ...([Pod, Service, NetworkPolicy, ConfigMap, Secret, Ingress] as unknown as Kind[]),
  ...([PersistentVolume, PersistentVolumeClaim, HorizontalPodAutoscaler, PodDisruptionBudget] as unknown as Kind[]),
])

const UNIT = Unit as unknown as Kind
const ACTIONS: ReadonlyMap<string, UserAction> = new Map([
  ['restart', { reason: 'Restarted', verb: 'restarted' }],
  ['cancel-restart', { reason: 'RestartCanceled', verb: 'canceled the restart of' }],
  ['reload', { reason: 'Reloaded', verb: 'reloaded' }],
  ['kill', { reason: 'Signalled', verb: 'sent a signal to' }],
])

type RestartListener = (author: Author, unit: ApiObject) => void

export interface UserEventRecorder {
  /** Called after each client write is stored. */
  recordChange(author: Author, change: Change): void
  /** Called after a unit action is accepted: `restart`, `cancel-restart`, `reload` or `kill`. */
  recordUnitAction(author: Author, unit: string, action: string): void
  onUnitRestart(listener: RestartListener): void
  /** Records Events until `signal` aborts. */
  run(signal: AbortSignal): Promise<void>
}

/** Rate limit per user, across all kinds and namespaces. */
const USER_BURST = 200
const USER_REFILL_MS = 1_000

interface ObservedAction {
  readonly author: Author
  readonly change: Change
  readonly action: UserAction
}

export function createUserEventRecorder(
  registry: Registry,
  log: Logger,
  clock: Clock = systemClock,
): UserEventRecorder {
  const recorder = createRecorder({ client: createEventClient(registry), component: USER_ACTION_SOURCE, log, clock })
  const recordSummary = ({
    count,
    names,
    last: { author, change, action: userAction },
  }: BurstSummary<ObservedAction>) => {
    const subject = subjectOf(change)
    const more = count > names.length ? ', …' : ''
    recorder.record(
      subject,
      buildUserEvent(author, userAction, `${count} more ${pluralKind(change.kind)}: ${names.join(', ')}${more}`),
    )
  }
  const bursts = new BurstAggregator<ObservedAction>(clock, recordSummary)
  const isWithinUserLimit = createLimiter(clock, USER_BURST, USER_REFILL_MS)
  const shouldRecordIndividually = (seen: ObservedAction) => {
    const { kind, metadata } = subjectOf(seen.change)
    const key = [seen.author.user, seen.action.reason, kind, metadata.namespace].join('\0')
    return bursts.shouldRecordIndividually(key, metadata.name, seen, () => isWithinUserLimit(seen.author.user))
  }
  const restartListeners: RestartListener[] = []
  return {
    onUnitRestart: (listener) => void restartListeners.push(listener),
    recordChange: (author, change) => {
      if (isSystemName(author.user) || !isRecorded(change)) return
      const differences = diffFields(change)
      const userAction = classifyChange(change, differences)
      if (userAction === undefined || !shouldRecordIndividually({ author, change, action: userAction })) return
      setImmediate(() => {
        describeChange(author, userAction, change, differences).then(
          (details) => recorder.record(subjectOf(change), details),
          (error: unknown) => log.warn({ err: error }, 'failed to record a user action'),
        )
      })
    },
    recordUnitAction: (author, name, action) => {
      const entry = registry.find({ kind: UNIT, namespace: undefined, name })
      const userAction = ACTIONS.get(action)
      if (isSystemName(author.user) || entry === undefined || userAction === undefined) return
      const unit = objectOf(entry)
      if (action === 'restart') for (const listener of restartListeners) listener(author, unit)
      if (shouldRecordIndividually({ author, change: { kind: UNIT, before: unit, after: unit }, action: userAction }))
        recorder.record(unit, buildUserEvent(author, userAction, 'it'))
    },
    run: async (signal) => {
      await recorder.start(signal)
      bursts.close()
    },
  }
}

/** Writes of tokens appear only in the audit log. */
function isRecorded(change: Change): boolean {
  const { kind } = change
  if (kind.structure !== undefined) return true
  return RECORDED_KINDS.has(kind) && !(kind.kind === 'Secret' && isCredentialSecret(subjectOf(change)))
}

function subjectOf({ before, after }: Change): ApiObject {
  const object = after ?? before
  if (object === undefined) throw new Error('the change has neither an old nor a new object')
  return object
}

const EVENT = Event as unknown as Kind

/** An Event client that writes directly to the registry. */
function createEventClient(registry: Registry): RecorderOptions['client'] {
  const written = ({ bytes }: { readonly bytes: Buffer }) => JSON.parse(bytes.toString())
  const create = async (_kind: Kind, draft: object, { namespace = '' }: { readonly namespace?: string } = {}) => {
    const event = { apiVersion: 'v1', kind: 'Event', ...draft } as ApiObject
    requireNamespace(registry, EVENT, namespace, event.metadata.name)
    return written(await registry.create(EVENT, namespace, event))
  }
  const patch: ApiWriter['patch'] = async (_kind, name, { namespace, body }) => {
    const change = (current: ApiObject) => ({ ...current, ...(body as object) })
    const counted = registry.update({ kind: EVENT, namespace, name }, change, undefined)
    return written(await counted.catch(rethrowAsApiError))
  }
  return { create: create as ApiWriter['create'], patch }
}

function rethrowAsApiError(error: unknown): never {
  throw error instanceof StatusError ? new ApiError(error.status.code ?? 500, error.status) : error
}
