/**
 * Tells when a pod or unit of this machine can stop without losing requests. Every machine programs its own Service
 * rules, so connections keep arriving for a moment after an endpoint has been withdrawn.
 */
import { isComposeObject } from '../../crds/kubernetes/compose-labels.ts'
import type { EndpointSlice } from '../../crds/kubernetes/index.ts'
import type { Informer } from '../../lib/client/informer.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { type LocalUnit, portKey, serviceKeyOf } from './endpoints.ts'

/** For the other machines to apply a change that this one has seen, and for short requests to finish. */
export const PROPAGATION_MS = 2_000
/** The longest delay of a stop, for when no controller withdraws the endpoint. */
export const MAX_DEPARTURE_MS = 5_000
export const DEPARTURE_POLL_MS = 100

/**
 * Whether the pod or unit may still get connections that another endpoint could serve. False for the only endpoint of
 * a Service, where a delay would just prolong the outage.
 */
export type IsInRotation = (uid: string) => boolean

type Slice = Readonly<EndpointSlice>

/**
 * Includes no endpoint that is ready only through `publishNotReadyAddresses`. Every container of a Compose service
 * counts: an unhealthy one may get traffic, and a replacement may be ready before this machine has seen that.
 */
function servingEndpoints(slice: Slice): Slice['endpoints'] {
  const staying = slice.endpoints.filter(({ conditions }) => !conditions?.terminating)
  if (isComposeObject(slice)) return staying
  return staying.filter(({ conditions = {} }) => conditions.serving ?? conditions.ready ?? true)
}

export function trackRotation(
  slices: Pick<Informer<EndpointSlice>, 'inGroup' | 'subscribe'>,
  machineName: string,
  nowMs: () => number,
): IsInRotation {
  const localUids = (slice: Slice): string[] =>
    servingEndpoints(slice)
      .filter(({ nodeName }) => nodeName === machineName)
      .flatMap(({ targetRef }) => targetRef?.uid ?? [])
  /** Replaced versions of slices, which other machines may still use. Oldest first. */
  const inUseUntilMs = new Map<Slice, number>()
  const expire = (): void => {
    for (const [slice, untilMs] of inUseUntilMs) {
      if (untilMs > nowMs()) return
      inUseUntilMs.delete(slice)
    }
  }
  slices.subscribe((_, previous) => {
    expire()
    if (previous && localUids(previous).length > 0) inUseUntilMs.set(previous, nowMs() + PROPAGATION_MS)
  })
  return (uid) => {
    expire()
    const replaced = [...inUseUntilMs.keys()].filter((slice) => localUids(slice).includes(uid))
    const services = new Set([...slices.inGroup(localUids, uid), ...replaced].map(serviceKeyOf))
    const endpoints = [...services].flatMap((key) => slices.inGroup(serviceKeyOf, key)).flatMap(servingEndpoints)
    return endpoints.some(({ targetRef }) => targetRef?.uid !== uid)
  }
}

/** Waits for at most `limitMs`, and never longer than `MAX_DEPARTURE_MS`. */
export async function waitForDeparture(
  isInRotation: () => boolean,
  limitMs: number,
  signal: AbortSignal,
): Promise<void> {
  const deadlineMs = systemClock.monotonicMs() + Math.min(MAX_DEPARTURE_MS, limitMs)
  while (!signal.aborted && systemClock.monotonicMs() < deadlineMs && isInRotation())
    await sleep(systemClock, DEPARTURE_POLL_MS, signal)
}

export interface DepartingPorts {
  /** Adds the ports of the units that have just left this machine, and may still be running. */
  extend(current: readonly LocalUnit[]): LocalUnit[]
  /** When `extend` must be called again to drop a port. */
  nextExpiryMs(): number | undefined
}

export function trackDepartingPorts(nowMs: () => number): DepartingPorts {
  let previous: readonly LocalUnit[] = []
  const departing = new Map<string, { readonly unit: LocalUnit; readonly untilMs: number }>()
  return {
    extend: (current) => {
      for (const unit of previous) departing.set(portKey(unit), { unit, untilMs: nowMs() + MAX_DEPARTURE_MS })
      for (const unit of current) departing.delete(portKey(unit))
      for (const [key, { untilMs }] of departing) if (untilMs <= nowMs()) departing.delete(key)
      previous = current
      return [...current, ...Array.from(departing.values(), ({ unit }) => unit)]
    },
    nextExpiryMs: () => {
      const [oldest] = departing.values()
      return oldest && Math.max(1, oldest.untilMs - nowMs())
    },
  }
}
