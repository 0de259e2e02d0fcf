/** Fills and delivers one receiver's queue in the background, so that a slow receiver delays nothing else. */
import type { Logger } from 'pino'
import { Secret, UpdatePolicy } from '../../crds/index.ts'
import { durationOr } from '../../crds/kind/duration.ts'
import { type NotificationReceiver, urlSecretOf } from '../../crds/notification/receiver.ts'
import { gatherEvidence } from '../../lib/diagnosis/evidence.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import type { DiagnosisService } from '../diagnosis/diagnosis-service.ts'
import type { AgentProxy } from '../http/subresources/agent-proxy.ts'
import type { Registry } from '../registry/registry.ts'
import type { Observation } from './findings.ts'
import { toPayload } from './formats.ts'
import { createMessage, describeProblem, describeResolution, describeUpdate, type Message } from './message.ts'
import { planIncidents, planUpdates } from './plan.ts'
import { loadState, type State, saveState } from './state.ts'
import { list, read, readEvidence, withStoreTimeout } from './storage.ts'
import { callWebhook } from './webhook.ts'

export interface NotifierDeps {
  readonly registry: Registry
  readonly diagnosis: DiagnosisService
  readonly proxy: AgentProxy
  /** Identifies this server in the election. */
  readonly name: string
  readonly log: Logger
}

const MAX_QUEUED = 100
/** A long queue is sent in batches, between which problems are observed and tests are sent. */
const BATCH_SIZE = 10
const BACKOFF = { firstMs: 1_000, maxMs: 60_000, maxRequestedMs: 3_600_000 }
const REPEAT_MS = { alerts: 60_000, heartbeat: 50_000, failedHeartbeat: 15_000 }

export class Sender {
  readonly #deps: NotifierDeps
  readonly #state: State
  readonly #abort = new AbortController()
  /** The URLs with their monotonic due times, which a change of the settings resets. */
  #target = { settings: '', url: '', heartbeatUrl: '', failures: 0, deliveryMs: 0, alertsMs: 0, heartbeatMs: 0 }
  #saved = ''
  #pass: Promise<void> | undefined
  #isStopping = false

  constructor(deps: NotifierDeps, receiver: NotificationReceiver) {
    this.#deps = deps
    this.#state = loadState(deps.registry, receiver)
  }

  /** Starts a pass, unless the last one is still running. */
  update(receiver: NotificationReceiver, observation: Observation): void {
    const { data } = read<Secret>(this.#deps.registry, { kind: Secret, ...urlSecretOf(receiver.metadata.name) }) ?? {}
    const decode = (key: string) =>
      Buffer.from(data?.[key] ?? '', 'base64')
        .toString()
        .trim()
    const urls = { url: decode('url'), heartbeatUrl: decode('heartbeatUrl') }
    const settings = JSON.stringify([receiver.spec, urls])
    if (settings !== this.#target.settings) {
      if (this.#target.settings) this.#state.deliveryError = undefined
      this.#target = { settings, ...urls, failures: 0, deliveryMs: 0, alertsMs: 0, heartbeatMs: 0 }
    }
    if (!urls.url) this.#state.deliveryError = 'its Secret has no URL; repeat "flotilla notify add"'
    if (!urls.heartbeatUrl) this.#state.heartbeatError = undefined
    else if (observation.isControlPlaneWorking) void this.#sendHeartbeat()
    this.#pass ??= this.#runPass(receiver, observation)
      .catch((err: unknown) => this.#deps.log.error({ err }, 'failed to send notifications, will retry'))
      .finally(() => (this.#pass = undefined))
  }

  /** Lets a request finish, so that its message is not repeated after a restart. */
  async stop(graceMs = 2_000): Promise<void> {
    this.#isStopping = true
    await withDeadline(undefined, graceMs, async () => this.#pass).catch(() => undefined)
    this.#abort.abort()
  }

  async #runPass(receiver: NotificationReceiver, observation: Observation): Promise<void> {
    const [state, target, { metadata, spec, status }] = [this.#state, this.#target, receiver]
    // Delivery continues from memory while the store is down.
    const save = async () => observation.isStoreDown || (await this.#save(receiver))
    const isDue = () => !this.#isStopping && performance.now() >= target.deliveryMs
    if (status?.requestedTest && status.requestedTest !== state.completedTest) {
      const texts = { object: `notificationreceiver/${metadata.name}`, summary: 'works', reason: 'NotificationTest' }
      await this.#post(receiver, [createMessage('test', texts)])
      state.completedTest = status.requestedTest
    }
    await this.#enqueue(receiver, observation)
    await save()
    for (let count = 0; count < BATCH_SIZE && state.queue.length > 0 && isDue(); count++) {
      if (await this.#post(receiver, state.queue.slice(0, 1))) state.queue.shift()
      await save()
      // Slack accepts one message per second.
      if (spec.format === 'slack') await sleep(systemClock, 1_000, this.#abort.signal)
    }
    if (spec.format !== 'alertmanager' || state.queue.length > 0 || !isDue()) return
    const firing = Object.values(state.incidents).flatMap(({ message }) => message ?? [])
    if (performance.now() >= target.alertsMs && (firing.length === 0 || (await this.#post(receiver, firing))))
      target.alertsMs = performance.now() + REPEAT_MS.alerts
  }

  async #enqueue({ metadata, spec }: NotificationReceiver, observation: Observation): Promise<void> {
    const [state, { registry, proxy }] = [this.#state, this.#deps]
    const [findings, self] = [new Map(observation.findings), `notificationreceiver/${metadata.name}`]
    // A receiver would learn of its own failure only after it has recovered.
    if (findings.get(self)?.cause.reason === 'DeliveryFailed') findings.delete(self)
    const { updates, ended } = planUpdates(state.updates, list(registry, UpdatePolicy))
    if (state.queue.length + ended.length <= MAX_QUEUED) {
      state.updates = updates
      state.queue.push(...ended.map(describeUpdate))
    }
    const options = { nowMs: Date.now(), afterMs: durationOr(spec.after, 0), room: MAX_QUEUED - state.queue.length }
    const { incidents, opened, resolved } = planIncidents(state.incidents, { ...observation, findings }, options)
    const readText = (path: string) => readEvidence(registry, proxy, path)
    const problems = opened.map(async ([incident, finding]) => {
      const evidence = await gatherEvidence(finding.cause, readText, spec.includeLogs ? 5 : 0)
      incident.message = describeProblem(finding, evidence, incident.startMs)
      return incident.message
    })
    state.queue.push(...resolved.map(describeResolution), ...(await Promise.all(problems)))
    state.incidents = incidents
  }

  async #post(receiver: NotificationReceiver, messages: readonly Message[]): Promise<boolean> {
    const target = this.#target
    const { error, retryAfterMs = 0 } = await callWebhook(target.url, this.#abort.signal, toPayload(receiver, messages))
    this.#state.deliveryError = error
    const backoffMs = Math.min(BACKOFF.firstMs * 2 ** target.failures, BACKOFF.maxMs)
    target.failures = error ? target.failures + 1 : 0
    target.deliveryMs = error
      ? performance.now() + Math.max(backoffMs, Math.min(retryAfterMs, BACKOFF.maxRequestedMs))
      : 0
    return error === ''
  }

  async #sendHeartbeat(): Promise<void> {
    const [target, startMs] = [this.#target, performance.now()]
    if (startMs < target.heartbeatMs) return
    target.heartbeatMs = startMs + REPEAT_MS.heartbeat
    this.#state.heartbeatError = (await callWebhook(target.heartbeatUrl, this.#abort.signal)).error
    if (this.#state.heartbeatError) target.heartbeatMs = startMs + REPEAT_MS.failedHeartbeat
  }

  async #save(receiver: NotificationReceiver): Promise<void> {
    const encoded = JSON.stringify(this.#state)
    if (encoded === this.#saved || this.#abort.signal.aborted) return
    await withStoreTimeout(() => saveState(this.#deps.registry, receiver, this.#state)).then(
      () => (this.#saved = encoded),
      (err: unknown) => this.#deps.log.warn({ err }, 'failed to save the state of notifications, will retry'),
    )
  }
}
