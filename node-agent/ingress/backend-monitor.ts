/**
 * Connects to each endpoint as the proxy would, so that a broken route is known before a client uses it. The results are
 * only reported. They do not affect routing, which `reachability.ts` adjusts within the time of a request.
 */
import type { FailedBackend } from '../../crds/machine/failed-backends.ts'
import { forEachConcurrently } from '../../lib/async/concurrently.ts'
import type { AgentRouteCheck, EndpointCheck } from '../../lib/domain/ingress/route-check.ts'
import { probeTcp } from '../../lib/os/tcp-probe.ts'
import { type Clock, sleep, systemClock } from '../../lib/time/clock.ts'
import { limitReport } from './backend-report.ts'
import type { BackendGroup, BackendTarget } from './backend-targets.ts'

type Answer = EndpointCheck['answer']

interface Observation {
  readonly target: BackendTarget
  dueMs: number
  /** The number of consecutive failures. */
  failures: number
  failure?: Pick<FailedBackend, 'answer' | 'since'> | undefined
  lastAnswer?: Answer
  /** Concurrent checks share one connection. */
  probing?: Promise<Answer | undefined> | undefined
}

const TICK_MS = 1_000
const HEALTHY_INTERVAL_MS = 30_000
const NEVER = Number.POSITIVE_INFINITY
const FAILING_INTERVAL_MS = 2_000
/** About ten seconds, so that a pod that is starting or stopping causes no write. */
const FAILURES_TO_REPORT = 5
/** Allows for one lost SYN on a slow link. */
const PROBE_TIMEOUT_MS = 2_500
/** Limits the connections per tick, and per requested check. More endpoints lengthen the intervals. */
const MAX_PROBES = 32

const keyOf = ({ host, port, uid }: BackendTarget): string => `${host}:${port} ${uid}`

export class BackendMonitor {
  readonly #clock: Clock
  #groups: readonly BackendGroup[] | undefined
  #observations = new Map<string, Observation>()
  #loaded: ReadonlyMap<string, number> = new Map()

  constructor(clock: Clock = systemClock) {
    this.#clock = clock
  }

  /** `stored` is the Machine's report. A restarted agent continues it, so that the problem does not seem resolved. */
  follow(groups: readonly BackendGroup[], stored: readonly FailedBackend[] = []): void {
    const inherited = this.#groups === undefined ? stored : []
    const observations = new Map<string, Observation>()
    for (const target of groups.flatMap(({ targets }) => targets)) {
      const key = keyOf(target)
      observations.set(key, this.#observations.get(key) ?? createObservation(target, inherited))
    }
    this.#groups = groups
    this.#observations = observations
  }

  /** Sets the generations of the Ingresses that HAProxy serves, by UID. */
  setLoaded(generations: ReadonlyMap<string, number>): void {
    this.#loaded = generations
  }

  /** Calls `onReport` after each round, also if nothing has changed. */
  async run(onReport: (failures: readonly FailedBackend[]) => void, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await this.probeDue(signal)
      if (this.#groups !== undefined && !signal.aborted) onReport(this.report())
      await sleep(this.#clock, TICK_MS, signal)
    }
  }

  async probeDue(signal?: AbortSignal): Promise<void> {
    const nowMs = this.#clock.monotonicMs()
    const due = [...this.#observations.values()].filter(({ dueMs }) => dueMs <= nowMs)
    const mostOverdue = due.sort((one, other) => one.dueMs - other.dueMs).slice(0, MAX_PROBES)
    await forEachConcurrently(mostOverdue, MAX_PROBES, async (observation) => {
      const answer = await probe(observation, signal)
      this.#record(observation, answer)
    })
  }

  report(): FailedBackend[] {
    const failures = (this.#groups ?? []).flatMap(({ targets }) => {
      const confirmed = targets.flatMap((target) => {
        const { failure, failures: count = 0 } = this.#observations.get(keyOf(target)) ?? {}
        const { service, portName, address, port } = target
        return failure && count >= FAILURES_TO_REPORT ? [{ service, portName, address, port, ...failure }] : []
      })
      return confirmed.map((each) => ({ ...each, isLast: confirmed.length === targets.length }))
    })
    return limitReport(failures)
  }

  /** Connects to the endpoints of the Ingress with this UID now. */
  async check(uid: string): Promise<AgentRouteCheck> {
    const generation = this.#loaded.get(uid)
    const targets = (this.#groups ?? []).flatMap((group) => (group.ingresses.has(uid) ? group.targets : []))
    const failuresOf = (target: BackendTarget): number => this.#observations.get(keyOf(target))?.failures ?? 0
    const sample = targets.sort((one, other) => failuresOf(other) - failuresOf(one)).slice(0, MAX_PROBES)
    const results = sample.map(async (target): Promise<EndpointCheck[]> => {
      const observation = this.#observations.get(keyOf(target))
      const answer = observation && (await probe(observation))
      if (observation === undefined || answer === undefined) return []
      // Only the scheduled probes count failures, so that frequent checks cannot hasten a report.
      if (answer === 'open') this.#record(observation, answer)
      else if (observation.failures === 0) observation.dueMs = 0
      const [, service = ''] = target.service.split('/')
      return [{ service, address: target.address, port: target.port, answer }]
    })
    return { generation, endpoints: (await Promise.all(results)).flat() }
  }

  #record(observation: Observation, answer: Answer | undefined): void {
    const healthyIntervalMs = observation.target.isOnDemand ? NEVER : HEALTHY_INTERVAL_MS
    const intervalMs = answer === 'open' ? healthyIntervalMs : FAILING_INTERVAL_MS
    observation.dueMs = this.#clock.monotonicMs() + intervalMs
    if (answer === undefined) return
    const { failure, lastAnswer } = observation
    observation.lastAnswer = answer
    observation.failures = answer === 'open' ? 0 : observation.failures + 1
    if (answer === 'open') observation.failure = undefined
    else if (failure === undefined) observation.failure = { answer, since: new Date().toISOString() }
    // A single lost refusal does not change the report.
    else if (answer === lastAnswer) observation.failure = { ...failure, answer }
  }
}

function createObservation(target: BackendTarget, stored: readonly FailedBackend[]): Observation {
  const known = stored.find(({ address, port }) => address === target.address && port === target.port)
  if (known === undefined) return { target, dueMs: target.isOnDemand ? NEVER : 0, failures: 0 }
  return { target, dueMs: 0, failures: FAILURES_TO_REPORT, failure: { answer: known.answer, since: known.since } }
}

/** Undefined if this machine lacked the resources to try. */
function probe(observation: Observation, signal?: AbortSignal): Promise<Answer | undefined> {
  const { host, port } = observation.target
  observation.probing ??= probeTcp(host, port, PROBE_TIMEOUT_MS, signal).then((result) => {
    observation.probing = undefined
    return ({ accepted: 'open', refused: 'refused', unreachable: 'silent', unknown: undefined } as const)[result]
  })
  return observation.probing
}

/** The UID in the path `/ingresses/UID/check`. */
export function parseCheckPath(pathname: string): string | undefined {
  return /^\/ingresses\/([\w-]{1,64})\/check$/.exec(pathname)?.[1]
}
