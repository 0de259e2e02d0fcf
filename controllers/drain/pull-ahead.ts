/**
 * Keeps a Compose container running until the machine that will run its replacement has the image. The results are
 * kept in memory, because a new leader can repeat a pull at little cost.
 */
import { once } from 'node:events'
import type { Logger } from 'pino'
import { CONFIG_HASH } from '../../crds/keys/compose.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import { hasAgentFeature, IMAGE_PULLS, PULLED_IMAGE_COPIES } from '../../crds/machine/agent-features.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import type { Sockets } from '../../lib/client/websocket.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import type { PullRequest } from '../../lib/domain/agent-api/image-pulls.ts'
import { isRegistryOutage } from '../../lib/domain/images/pulled-copies.ts'
import { MAX_REGISTRY_REFUSALS, requestPull } from '../../lib/domain/images/request-pull.ts'
import { podName } from '../../lib/domain/workloads/draining-pods.ts'
import type { Clock } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { copyPulledImage } from './copy-image.ts'

interface PullOptions {
  readonly client: Sockets
  readonly clock: Clock
  readonly log: Logger
  /** The machines that accept the pod's replacement, starting with the scheduler's choice. */
  readonly listDestinations: (pod: Readonly<Pod>) => readonly Readonly<Machine>[]
  readonly findMachine: (name: string) => Readonly<Machine> | undefined
  readonly onFinished: () => void
}

export interface DrainPulls extends Runnable {
  /** Starts the pulls that are due, and cancels those of other pods. Returns why pods must wait, by `podName`. */
  sync(pods: readonly Readonly<Pod>[]): Map<string, string>
}

interface Attempt {
  readonly cancellation: AbortController
  /** By machine. Undefined for one that has the image or cannot be reached, and so does not delay the drain. */
  readonly refusals: Map<string, string | undefined>
  pullingOn: string | undefined
  expiresAtMs: number
}

const RETRY_MS = 30_000
/** Well within the hour for which an agent reserves the image. */
const SUCCESS_VALID_MS = 600_000

export function createDrainPulls(options: PullOptions): DrainPulls {
  const attempts = new Map<string | undefined, Attempt>()
  const prepare = (pod: Readonly<Pod>): string | undefined => {
    const destinations = options.listDestinations(pod)
    const capable = destinations.filter((each) => hasAgentFeature(each, IMAGE_PULLS)).map((each) => each.metadata.name)
    const target = destinations[0]?.metadata.name
    if (target === undefined || !capable.includes(target)) return undefined
    let attempt = attempts.get(pod.metadata.uid)
    if (attempt === undefined || isOutdated(attempt, target, capable, options.clock)) {
      attempt?.cancellation.abort()
      // Earlier refusals stay visible during the retry.
      const refusals = new Map([...(attempt?.refusals ?? [])].filter(([, refusal]) => refusal !== undefined))
      attempt = { cancellation: new AbortController(), refusals, pullingOn: target, expiresAtMs: 0 }
      attempts.set(pod.metadata.uid, attempt)
      void runAttempt(options, attempt, pod, capable)
    }
    return attempt.refusals.has(target) ? attempt.refusals.get(target) : `${attempt.pullingOn} is pulling its image`
  }
  const sync: DrainPulls['sync'] = (pods) => {
    const uids = new Set(pods.map(({ metadata }) => metadata.uid))
    for (const [uid, { cancellation }] of attempts) {
      if (uids.has(uid)) continue
      cancellation.abort()
      attempts.delete(uid)
    }
    const reasons = new Map<string, string>()
    for (const pod of pods) {
      const reason = prepare(pod)
      if (reason !== undefined) reasons.set(podName(pod), reason)
    }
    return reasons
  }
  const start: Runnable['start'] = async (signal) => {
    if (!signal.aborted) await once(signal, 'abort')
    sync([])
  }
  return { name: 'drain pulls', sync, start }
}

function isOutdated(attempt: Attempt, target: string, machines: readonly string[], clock: Clock): boolean {
  if (attempt.pullingOn !== undefined) return !machines.includes(attempt.pullingOn)
  return !attempt.refusals.has(target) || clock.monotonicMs() >= attempt.expiresAtMs
}

/** Tries the machines until one has the image, which the scheduler then prefers. Never rejects. */
async function runAttempt(
  options: PullOptions,
  attempt: Attempt,
  pod: Readonly<Pod>,
  machines: readonly string[],
): Promise<void> {
  const { client, clock, log, onFinished } = options
  const { signal } = attempt.cancellation
  const { namespace = '' } = pod.metadata
  const wanted = toPullRequest(pod)
  const cutOff: string[] = []
  let refusalCount = 0
  let isProvided = false
  for (const machine of machines) {
    const sparesRegistry = refusalCount >= MAX_REGISTRY_REFUSALS
    if (sparesRegistry && wanted.policy === 'Always') break
    const request: PullRequest = sparesRegistry ? { ...wanted, policy: 'Never' } : wanted
    attempt.pullingOn = machine
    try {
      const { refusal } = await requestPull(client, { namespace, machine, request }, signal)
      attempt.refusals.set(machine, refusal && `${machine} cannot pull its image: ${refusal}`)
      isProvided = refusal === undefined
      if (refusal === undefined) break
      if (isRegistryOutage(refusal)) cutOff.push(machine)
      refusalCount++
    } catch (err) {
      if (signal.aborted) return
      log.warn({ err, machine, pod: podName(pod) }, 'the image was not pulled in advance')
      attempt.refusals.set(machine, undefined)
    }
  }
  // With the policy Always, the replacement would not start without the registry.
  if (!isProvided && wanted.policy === 'IfNotPresent') await copyFromDrained(options, attempt, pod, cutOff)
  if (signal.aborted) return
  attempt.pullingOn = undefined
  attempt.expiresAtMs = clock.monotonicMs() + (refusalCount > 0 ? RETRY_MS : SUCCESS_VALID_MS)
  onFinished()
}

/** Copies the image to the first of `machines`, which cannot reach its registry, that accepts it. Never rejects. */
async function copyFromDrained(
  { client, findMachine }: PullOptions,
  attempt: Attempt,
  pod: Readonly<Pod>,
  machines: readonly string[],
): Promise<void> {
  const { signal } = attempt.cancellation
  const { namespace = '' } = pod.metadata
  const { nodeName: from = '' } = pod.spec
  const request = toPullRequest(pod)
  const canCopy = (name: string): boolean => hasAgentFeature(findMachine(name) ?? {}, PULLED_IMAGE_COPIES)
  for (const machine of canCopy(from) ? machines.filter(canCopy) : []) {
    attempt.pullingOn = machine
    try {
      await copyPulledImage(client, { namespace, image: request.image, from, to: machine }, signal)
      // This checks the architecture, and reserves the copy.
      const { refusal } = await requestPull(client, { namespace, machine, request }, signal)
      if (refusal !== undefined) throw new Error(refusal)
      attempt.refusals.set(machine, undefined)
      return
    } catch (error) {
      if (signal.aborted) return
      const failure = `the copy from ${from} failed too: ${errorMessage(error)}`
      attempt.refusals.set(machine, `${attempt.refusals.get(machine)}; ${failure}`)
    }
  }
}

function toPullRequest({ metadata, spec }: Readonly<Pod>): PullRequest {
  const { image = '', imagePullPolicy = 'IfNotPresent' } = spec.containers[0] ?? {}
  return { image, policy: imagePullPolicy as PullRequest['policy'], configHash: metadata.annotations?.[CONFIG_HASH] }
}
