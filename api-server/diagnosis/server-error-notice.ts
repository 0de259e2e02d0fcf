/** The notice that an Ingress answers most requests with a 5xx error, which no object's status shows. */
import type { Logger } from 'pino'
import { Ingress } from '../../crds/kubernetes/network.ts'
import { settlesWithin } from '../../lib/async/settles-within.ts'
import { type Assessment, formatRef, type Notice, type ObjectRef } from '../../lib/domain/diagnosis/report.ts'
import { MINUTE_MS } from '../../lib/domain/usage/points.ts'
import { formatTime } from '../../lib/time/format.ts'
import { runScan } from '../../lib/util/scans.ts'
import type { Registry } from '../registry/registry.ts'
import type { UsageHistory } from '../usage/history.ts'
import type { CanRead } from './source.ts'

export interface FailingIngress {
  readonly object: ObjectRef
  readonly errors: number
  readonly requests: number
}

/** Returns only the Ingresses that the caller may get. Never rejects. */
export type FindFailingIngresses = (canRead: CanRead) => Promise<readonly FailingIngress[]>

const PERIOD_MINUTES = 3
const MIN_REQUESTS = 10
/** After this time, the diagnosis goes without the notice, because the disk may hang. */
const WAIT_MS = 1_000
/** Polling clients share one reading. */
const REUSE_MS = 5_000

export function createFailingIngressFinder(registry: Registry, usage: UsageHistory, log: Logger): FindFailingIngresses {
  let failing: readonly FailingIngress[] = []
  let waiting: Promise<unknown> | undefined
  let expiresMs = 0
  const refresh = async (): Promise<void> => {
    // A reading that hangs is not repeated, and leaves no outdated notice.
    expiresMs = Number.POSITIVE_INFINITY
    failing = []
    try {
      failing = await runScan(() => readFailingIngresses(usage, Date.now()))
    } catch (err) {
      log.warn({ err }, 'failed to check the Ingresses for errors')
    }
    expiresMs = performance.now() + REUSE_MS
  }
  return async (canRead) => {
    if (registry.feed.cache(Ingress).entries.size === 0) return []
    if (performance.now() >= expiresMs) waiting = settlesWithin(refresh(), WAIT_MS)
    await waiting
    return failing.filter(
      ({ object: { namespace, name } }) =>
        canRead(Ingress, namespace, name) && registry.find({ kind: Ingress, namespace, name }) !== undefined,
    )
  }
}

/** Omits the current minute, which the server has not collected yet. */
async function readFailingIngresses(usage: UsageHistory, nowMs: number): Promise<FailingIngress[]> {
  const untilMs = nowMs - (nowMs % MINUTE_MS)
  const sinceMs = untilMs - PERIOD_MINUTES * MINUTE_MS
  const period = { since: formatTime(new Date(sinceMs)), until: formatTime(new Date(untilMs)) }
  const { subjects } = await usage.query({ kind: Ingress.kind, ...period, points: 1 })
  return subjects
    .map(({ object, series }) => ({ object, errors: series.errors?.[0] ?? 0, requests: series.requests?.[0] ?? 0 }))
    .filter(({ errors, requests }) => requests >= MIN_REQUESTS && errors > requests / 2)
}

export function toServerErrorNotice(ingress: FailingIngress): Notice {
  const { object } = ingress
  return { object, message: `${describeErrors(ingress)}: ${listNextSteps(object).join('; ')}` }
}

/** Leaves the health as it is, because commands wait for it and exit by it. */
export function explainServerErrors(assessment: Assessment, failing: readonly FailingIngress[]): Assessment {
  const { object, verdict, tone, because, next } = assessment
  const ingress = failing.find((each) => isSameObject(each.object, object))
  if (ingress === undefined) return assessment
  return {
    ...assessment,
    ...(tone === 'good' && { verdict: `${verdict}, but most requests fail`, tone: 'warn' }),
    because: [`it ${describeErrors(ingress)}`, ...because],
    next: [...next, ...listNextSteps(object)],
  }
}

function isSameObject(a: ObjectRef, b: ObjectRef): boolean {
  return a.name === b.name && a.namespace === b.namespace && a.kind === b.kind && a.group === b.group
}

function describeErrors({ errors, requests }: FailingIngress): string {
  return `answered ${errors} of ${requests} requests with a 5xx error in the last ${PERIOD_MINUTES} minutes`
}

function listNextSteps(object: ObjectRef): string[] {
  return [`flotilla status --since 1h -n ${object.namespace}`, `flotilla logs ${formatRef(object)}`]
}
