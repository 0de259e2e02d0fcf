/** Stores what a receiver has been sent. It is a Secret, because machines may read receivers and messages quote logs. */
import { gunzipSync, gzipSync } from 'node:zlib'
import { Secret } from '../../crds/index.ts'
import { RECEIVER_SECRET_TYPE } from '../../crds/keys/server.ts'
import type { ApiObject } from '../../crds/kind/kind.ts'
import { NotificationReceiver } from '../../crds/notification/receiver.ts'
import { type NewCondition, setCondition } from '../../lib/controller/conditions.ts'
import type { Registry } from '../registry/registry.ts'
import type { Message } from './message.ts'
import type { Incident } from './plan.ts'
import { put, read } from './storage.ts'

interface Rejection {
  readonly message: Message
  readonly error: string
  readonly atMs: number
}

export interface State {
  incidents: Readonly<Record<string, Incident>>
  updates: Readonly<Record<string, string>>
  readonly queue: Message[]
  /** The messages that were taken out of the queue, oldest first. */
  rejected: readonly Rejection[]
  /** The resolutions that are still repeated to Alertmanager. */
  resolutions: readonly Message[]
  /** When the last weekly summary was queued. */
  summaryMs?: number | undefined
  fleetName?: string
  /** Identifies the spec and the URLs that the errors apply to. */
  settingsHash?: string
  isUrlRevoked?: boolean
  /** Empty after a success, and absent before the first request. */
  deliveryError?: string | undefined
  heartbeatError?: string | undefined
  completedTest?: string | undefined
}

const locate = (uid = '') => ({ kind: Secret, namespace: 'kube-system', name: `flotilla-notifications-${uid}` })

export function createState(): State {
  return { incidents: {}, updates: {}, queue: [], rejected: [], resolutions: [] }
}

/** A missing or damaged state counts as empty. That of an older release lacks some fields. */
export function loadState(registry: Registry, { metadata }: NotificationReceiver): State {
  try {
    const stored = Buffer.from(read<Secret>(registry, locate(metadata.uid))?.data?.state ?? '', 'base64')
    return { ...createState(), ...JSON.parse(gunzipSync(stored).toString()) }
  } catch {
    return createState()
  }
}

/** Also publishes the receiver's status. */
export async function saveState(registry: Registry, receiver: NotificationReceiver, state: State): Promise<void> {
  const { apiVersion, kind } = receiver
  const { name, uid } = receiver.metadata
  const fields = { type: RECEIVER_SECRET_TYPE, data: { state: gzipSync(JSON.stringify(state)).toString('base64') } }
  await put(registry, locate(uid), { ownerReferences: [{ apiVersion, kind, name, uid }] }, fields)
  const withStatus = (current: ApiObject): ApiObject => {
    const { status } = current as NotificationReceiver
    const conditions = setCondition(status?.conditions, { type: 'Ready', ...readinessOf(state) }, new Date())
    const { queue, fleetName, completedTest = '' } = state
    const rejected = state.rejected.map(({ message }) => `${message.type} ${message.object}`)
    return { ...current, status: { ...status, fleetName, queued: queue.length, rejected, completedTest, conditions } }
  }
  await registry.update({ kind: NotificationReceiver, namespace: undefined, name }, withStatus, 'status')
}

function readinessOf({ deliveryError: error, heartbeatError, rejected }: State): Omit<NewCondition, 'type'> {
  const rejection = rejected.at(-1)
  if (rejection && (!error || error === rejection.error)) {
    // The receiver gets this text too, so it quotes nothing of what was rejected.
    const count = rejected.length === 1 ? 'a message' : `${rejected.length} messages`
    const message = `it rejected ${count}: ${rejection.error}; run "flotilla status" to see all problems`
    return { status: 'False', reason: 'MessageRejected', message }
  }
  if (error) return { status: 'False', reason: 'DeliveryFailed', message: `cannot deliver a message: ${error}` }
  if (heartbeatError)
    return { status: 'False', reason: 'HeartbeatFailed', message: `cannot call the heartbeat URL: ${heartbeatError}` }
  return { status: error === '' ? 'True' : 'Unknown', reason: error === '' ? 'Delivered' : 'Untested', message: '' }
}
