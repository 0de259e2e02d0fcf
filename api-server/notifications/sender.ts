/** Fills and delivers one receiver's queue in the background, so that a slow receiver delays nothing else. */
import { createHash } from 'node:crypto'
import type { Agent } from 'node:https'
import type { Logger } from 'pino'
import { Namespace, Secret, UpdatePolicy } from '../../crds/index.ts'
import { type NotificationReceiver, urlSecretOf } from '../../crds/notification/receiver.ts'
import { gatherEvidence } from '../../lib/domain/diagnosis/evidence.ts'
import { sleep, systemClock, watchClock } from '../../lib/time/clock.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import type { DiagnosisService } from '../diagnosis/diagnosis-service.ts'
import type { AgentProxy } from '../http/subresources/agent-proxy.ts'
import type { Registry } from '../registry/registry.ts'
import { enqueueDueMessages } from './enqueue.ts'
import type { Observation } from './findings.ts'
import { toPayload } from './formats.ts'
import { deliverHandover, planHandover } from './handover.ts'
import { createMessage, type Message } from './message.ts'
import { Outbox } from './outbox.ts'
import { shiftIncidents } from './plan.ts'
import type { Outcome } from './responses.ts'
import { loadState, type State, saveState } from './state.ts'
import { list, read, readEvidence, withStoreTimeout } from './storage.ts'
import { callWebhook, createTrustingAgent } from './webhook.ts'

export interface NotifierDeps {
  readonly registry: Registry
  readonly diagnosis: DiagnosisService
  readonly proxy: AgentProxy
  /** Identifies this server in the election. */
  readonly name: string
  readonly log: Logger
}

/** A long queue is sent in batches, between which problems are observed and tests are sent. */
const BATCH_SIZE = 10
const HEARTBEAT = { intervalMs: 50_000, retryMs: 15_000 }
/** Slack accepts one message per second. */
const SLACK_INTERVAL_MS = 1_000
const LOG_LINES = 5

export class Sender {
  readonly #deps: NotifierDeps
  readonly #state: State
  readonly #outbox: Outbox
  readonly #abort = new AbortController()
  readonly #readClockStepMs = watchClock(systemClock)
  /** The settings of the current pass. */
  #receiver: NotificationReceiver
  #urls = { url: '', heartbeatUrl: '' }
  /** Kept while the CA bundle is unchanged, because loading the public CAs is slow. */
  #trust: { readonly caBundle?: string; readonly httpsAgent?: Agent } = {}
  /** Monotonic. */
  #nextHeartbeatMs = 0
  #saved = ''
  #pass: Promise<void> | undefined
  #hasPassFailed = false
  #isStopping = false

  constructor(deps: NotifierDeps, receiver: NotificationReceiver) {
    this.#deps = deps
    this.#receiver = receiver
    this.#state = loadState(deps.registry, receiver)
    const log = deps.log.child({ receiver: receiver.metadata.name })
    this.#outbox = new Outbox(this.#state, (messages) => this.#post(messages), log)
  }

  /** False from a failed delivery until the next successful one. */
  get canDeliver(): boolean {
    return !this.#state.deliveryError && !this.#hasPassFailed
  }

  /** Starts a pass, unless the last one is still running. */
  update(receiver: NotificationReceiver, observation: Observation): void {
    if (this.#pass !== undefined) return
    this.#configure(receiver)
    this.#pass = this.#runPass(observation)
      .catch((err: unknown) => {
        this.#hasPassFailed = true
        this.#deps.log.error({ err }, 'failed to send notifications, will retry')
      })
      .finally(() => (this.#pass = undefined))
  }

  /** Calls the heartbeat URL if there is one and it is due. Never rejects. */
  async sendHeartbeat(): Promise<void> {
    const startMs = performance.now()
    if (!this.#urls.heartbeatUrl || startMs < this.#nextHeartbeatMs) return
    this.#nextHeartbeatMs = startMs + HEARTBEAT.intervalMs
    const webhook = { address: this.#urls.heartbeatUrl, httpsAgent: this.#trust.httpsAgent }
    this.#state.heartbeatError = (await callWebhook(webhook, this.#abort.signal)).error
    if (this.#state.heartbeatError) this.#nextHeartbeatMs = startMs + HEARTBEAT.retryMs
  }

  /** Lets a request finish, so that its message is not repeated after a restart. */
  async stop(graceMs = 2_000): Promise<void> {
    this.#isStopping = true
    await withDeadline(undefined, graceMs, async () => this.#pass).catch(() => undefined)
    this.#abort.abort()
  }

  /** Stops, because another server has taken over, and sends what that server cannot. Never rejects. */
  async handOver(signal: AbortSignal): Promise<void> {
    await this.stop(0)
    const { registry, log } = this.#deps
    const resolutions = planHandover(this.#state, loadState(registry, this.#receiver))
    await deliverHandover(resolutions, { post: (messages, deadline) => this.#post(messages, deadline), log, signal })
  }

  #configure(receiver: NotificationReceiver): void {
    const { registry } = this.#deps
    const state = this.#state
    this.#receiver = receiver
    this.#urls = readUrls(registry, receiver)
    const { caBundle } = receiver.spec
    if (caBundle !== this.#trust.caBundle)
      this.#trust = caBundle === undefined ? {} : { caBundle, httpsAgent: createTrustingAgent(caBundle) }
    const settings = JSON.stringify([receiver.spec, this.#urls])
    const settingsHash = createHash('sha256').update(settings).digest('hex')
    if (state.settingsHash !== undefined && state.settingsHash !== settingsHash) {
      state.deliveryError = undefined
      this.#outbox.reset()
      this.#nextHeartbeatMs = 0
    }
    state.settingsHash = settingsHash
    state.fleetName = receiver.spec.fleetName ?? defaultFleetName(registry)
    if (!this.#urls.url) state.deliveryError = 'its Secret has no URL; repeat "flotilla notify add"'
    if (!this.#urls.heartbeatUrl) state.heartbeatError = undefined
  }

  async #runPass(observation: Observation): Promise<void> {
    const state = this.#state
    const outbox = this.#outbox
    const { metadata, spec, status } = this.#receiver
    if (status?.requestedTest && status.requestedTest !== state.completedTest) {
      const texts = { object: `notificationreceiver/${metadata.name}`, summary: 'works', reason: 'NotificationTest' }
      await outbox.sendTest(createMessage('test', texts))
      state.completedTest = status.requestedTest
    }
    outbox.expireRejections()
    await this.#enqueue(observation)
    await this.#save(observation)
    const delivered: Message[] = []
    for (let count = 0; count < BATCH_SIZE && state.queue.length > 0 && outbox.isDue && !this.#isStopping; count++) {
      delivered.push(...(await outbox.deliverNext()))
      await this.#save(observation)
      if (spec.format === 'slack') await sleep(systemClock, SLACK_INTERVAL_MS, this.#abort.signal)
    }
    if (spec.format === 'alertmanager' && !this.#isStopping) await outbox.repeatAlerts(delivered)
    this.#hasPassFailed = false
  }

  async #enqueue(observation: Observation): Promise<void> {
    const { registry, proxy, diagnosis } = this.#deps
    const { metadata, spec } = this.#receiver
    const findings = new Map(observation.findings)
    const self = `notificationreceiver/${metadata.name}`
    // A receiver would learn of its own failure only after it has recovered.
    if (findings.get(self)?.cause.reason === 'DeliveryFailed') findings.delete(self)
    const readText = (path: string): Promise<string> => readEvidence(registry, proxy, path)
    const clockStepMs = Math.round(this.#readClockStepMs())
    if (clockStepMs !== 0) this.#state.incidents = shiftIncidents(this.#state.incidents, clockStepMs)
    await enqueueDueMessages(this.#state, {
      spec,
      observation: { ...observation, findings },
      policies: list(registry, UpdatePolicy),
      nowMs: Date.now(),
      readEvidence: (cause) => gatherEvidence(cause, readText, spec.includeLogs ? LOG_LINES : 0),
      readBackupAges: () => diagnosis.backupAges(),
    })
  }

  #post(messages: readonly Message[], signal = this.#abort.signal): Promise<Outcome> {
    const named = messages.map((message) => ({ ...message, fleet: this.#state.fleetName }))
    const webhook = { address: this.#urls.url, httpsAgent: this.#trust.httpsAgent }
    return callWebhook(webhook, signal, toPayload(this.#receiver, named))
  }

  /** While the store is down, delivery continues from memory. */
  async #save({ isStoreDown }: Observation): Promise<void> {
    const encoded = JSON.stringify(this.#state)
    if (isStoreDown || encoded === this.#saved || this.#abort.signal.aborted) return
    await withStoreTimeout(() => saveState(this.#deps.registry, this.#receiver, this.#state)).then(
      () => (this.#saved = encoded),
      (err: unknown) => this.#deps.log.warn({ err }, 'failed to save the state of notifications, will retry'),
    )
  }
}

function readUrls(registry: Registry, { metadata }: NotificationReceiver): Record<'url' | 'heartbeatUrl', string> {
  const { data = {} } = read<Secret>(registry, { kind: Secret, ...urlSecretOf(metadata.name) }) ?? {}
  const decode = (encoded = ''): string => Buffer.from(encoded, 'base64').toString().trim()
  return { url: decode(data.url), heartbeatUrl: decode(data.heartbeatUrl) }
}

/** By Kubernetes' convention, the UID of kube-system identifies a cluster. It outlasts every server and CA. */
function defaultFleetName(registry: Registry): string {
  const { uid = '' } = read(registry, { kind: Namespace, namespace: undefined, name: 'kube-system' })?.metadata ?? {}
  return `fleet-${uid.slice(0, 8)}`
}
