/**
 * Probes the pod network with real packets from a namespace that is connected like a pod: to DNS through the gateway,
 * to a Service address, and to the probes of a few other machines. In steady state this costs a few UDP packets and no
 * process.
 */
import { Resolver } from 'node:dns/promises'
import { isDeepStrictEqual } from 'node:util'
import { childController } from '../../../lib/async/abort.ts'
import type { ApiReader } from '../../../lib/client/client.ts'
import { DONE, type Result } from '../../../lib/controller/controller.ts'
import { createLoop } from '../../../lib/controller/loop.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { ensureBridgeFilter } from '../bridge-filter.ts'
import { reservedAddresses } from '../names.ts'
import { type Answer, type Exchange, openExchange, PROBED_NAME } from './exchange.ts'
import { attach, hasBridge, type NamespaceConfig, removeLink } from './namespace.ts'
import { createPeers, type Peer, type ProbeTarget } from './peers.ts'
import { evaluateProbeResults, FAILURE_THRESHOLD, failed, type NetworkState } from './verdict.ts'

export interface ProbeOptions {
  readonly client: ApiReader
  /** Timeouts grow with it, so that a slow host is not reported as broken. */
  readonly leaseDurationMs?: number | undefined
  /** The probe uses the last address of the range, which Docker assigns only when all others are taken. */
  readonly isPodAddress?: ((address: string) => boolean) | undefined
  /** Undefined while the machine has no range. */
  readonly target: () => ProbeTarget | undefined
  /** Undefined means that the current range has no verdict. */
  readonly onVerdict: (verdict: NetworkState | undefined) => void
  /** A probe got no answer: the network's rules may need repair. */
  readonly onMiss: () => void
}

const INTERVAL_MS = 5_000
const MIN_TIMEOUT_MS = 2_000
const TIMEOUTS_PER_LEASE = 8

export function createProbe(options: ProbeOptions) {
  const loop = createLoop()
  const start = async (signal: AbortSignal): Promise<void> => {
    const prober = createProber(options)
    const sync = async (): Promise<Result> => {
      const target = options.target()
      if (target === undefined) {
        await prober.close()
        options.onVerdict(undefined)
        return DONE
      }
      const deadlineMs = systemClock.monotonicMs() + timeoutOf(options)
      const isSuspicious = await prober.probe(target, signal)
      return isSuspicious ? { requeueAfterMs: Math.max(1, deadlineMs - systemClock.monotonicMs()) } : DONE
    }
    await loop.run({ sync, resyncMs: INTERVAL_MS }, signal)
    await prober.close()
  }
  return { start, wake: loop.wake }
}

function timeoutOf({ leaseDurationMs = 0 }: ProbeOptions): number {
  return Math.max(MIN_TIMEOUT_MS, leaseDurationMs / TIMEOUTS_PER_LEASE)
}

function createProber(options: ProbeOptions) {
  const link = createLink(timeoutOf(options))
  const peers = createPeers(options.client)
  let dnsMisses = 0
  let serviceMisses = 0
  let setupFailures = 0
  const exchange = async (target: ProbeTarget, wiring: NamespaceConfig, signal: AbortSignal) => {
    await link.ensure(wiring, dnsMisses + serviceMisses > 0, signal)
    const sample = peers.sample(target.peers)
    const local = target.isRouted ? ['dns', 'service'] : ['dns']
    const answers = await link.ask(local, sample, signal)
    dnsMisses = answers.has('dns') ? 0 : dnsMisses + 1
    serviceMisses = answers.has('service') || !target.isRouted ? 0 : serviceMisses + 1
    const records = await peers.record(sample, answers, signal)
    const isDnsUp = dnsMisses < FAILURE_THRESHOLD || (await answersMachine(target.dnsAddress, timeoutOf(options)))
    const counts = [
      dnsMisses,
      serviceMisses,
      ...records.flatMap(({ oneWayProbes, unansweredProbes, largeMisses }) => [
        oneWayProbes,
        unansweredProbes,
        largeMisses,
      ]),
    ]
    if (counts.some((count) => count % FAILURE_THRESHOLD === 1)) options.onMiss()
    const silences = records.map(({ misses }) => misses)
    const isAwaitingPeers = peers.isAwaitingFirstResult()
    const isUndecided = [...counts, ...silences].some((count) => count > 0 && count < FAILURE_THRESHOLD)
    return {
      verdict: evaluateProbeResults({ ...target, dnsMisses, serviceMisses, isDnsUp, isAwaitingPeers, peers: records }),
      isSuspicious: isUndecided || peers.expectsFlapping(),
    }
  }
  const check = async (target: ProbeTarget, signal: AbortSignal) => {
    const { gateway, probe: address } = reservedAddresses(target.range)
    if (options.isPodAddress?.(address)) {
      await link.close()
      const message = `has ${target.range}; not probed, because a pod uses the probe's address ${address}`
      return { verdict: { isReady: true, reason: 'NotProbed', message }, isSuspicious: false }
    }
    try {
      const result = await exchange(
        target,
        { address, gateway, mtu: target.mtu, dnsAddress: target.dnsAddress },
        signal,
      )
      setupFailures = 0
      return result
    } catch (error) {
      const isSuspicious = ++setupFailures < FAILURE_THRESHOLD
      const message = `cannot set up the network probe, which needs unshare, nsenter and veth: ${(error as Error).message}`
      return { verdict: isSuspicious ? undefined : failed('ProbeFailed', message), isSuspicious }
    }
  }
  return {
    close: link.close,
    /** Resolves with whether the next probe should follow at once. */
    probe: async (target: ProbeTarget, signal: AbortSignal): Promise<boolean> => {
      const unfiltered = await ensureBridgeFilter().catch(({ message }: Error) => failed('NoBridgeFilter', message))
      const { verdict, isSuspicious } = await check(target, signal)
      const state = unfiltered ?? verdict
      if (state && !signal.aborted) options.onVerdict(state)
      return isSuspicious
    },
  }
}

/** The probe's namespace, kept attached to the pod network, and the answers that arrive in it. */
function createLink(timeoutMs: number) {
  let open: { readonly wiring: NamespaceConfig; readonly exchange: Exchange } | undefined
  let isBridged: boolean | undefined
  /** A late answer counts for the next probe: the path works, and the host is slow. */
  const answers = new Set<Answer>()
  let expected: readonly Answer[] = []
  let waiting: AbortController | undefined
  const hasAllAnswers = (): boolean => expected.every((answer) => answers.has(answer))
  const onAnswer = (answer: Answer): void => {
    if (!expected.includes(answer)) return
    answers.add(answer)
    if (hasAllAnswers()) waiting?.abort()
  }
  const close = async (): Promise<void> => {
    if (open === undefined) return
    open.exchange.close()
    open = undefined
    isBridged = undefined
    await removeLink().catch(() => undefined) // it goes with its namespace anyway
  }
  return {
    close,
    ensure: async (wiring: NamespaceConfig, hasMissed: boolean, signal: AbortSignal): Promise<void> => {
      if (!isDeepStrictEqual(open?.wiring, wiring)) await close()
      open ??= { wiring, exchange: await openExchange(wiring, onAnswer, signal) }
      if (isBridged === hasBridge() && !hasMissed) return
      isBridged = hasBridge()
      await attach(wiring, isBridged).catch(async (error: unknown) => {
        await close()
        throw error
      })
    },
    ask: async (local: readonly Answer[], peers: readonly Peer[], signal: AbortSignal): Promise<Set<Answer>> => {
      const addresses = peers.map(({ address }) => address)
      const large = peers.flatMap(({ address, answersLargePackets }) => (answersLargePackets ? `large ${address}` : []))
      expected = [...local, ...large, ...addresses.flatMap((address) => [`reply ${address}`, `callback ${address}`])]
      open?.exchange.send(addresses)
      waiting = childController(signal)
      if (!hasAllAnswers()) await sleep(systemClock, timeoutMs, waiting.signal)
      waiting.abort()
      const arrived = new Set(answers)
      answers.clear()
      return arrived
    },
  }
}

/** Whether DNS answers a query from the machine itself, which does not pass the rules for pods. */
async function answersMachine(dnsAddress: string, timeout: number): Promise<boolean> {
  const resolver = new Resolver({ timeout: Math.round(timeout), tries: 1 })
  resolver.setServers([dnsAddress])
  return resolver.resolve4(PROBED_NAME).then(
    () => true,
    ({ code }: NodeJS.ErrnoException) => code !== 'ETIMEOUT' && code !== 'ECONNREFUSED',
  )
}
