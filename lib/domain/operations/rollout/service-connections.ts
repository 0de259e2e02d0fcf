/**
 * Detects an edit that points a working Service at a port without a listener. Its endpoints stay ready, so only a
 * connection shows that. Other Services are not judged, because charts often declare ports that are unused.
 */

import { isDeepStrictEqual } from 'node:util'
import { SERVICES } from '../../../client/resources.ts'
import type { ProbeResult } from '../../diagnosis/report.ts'
import { assess } from '../client/diagnosis.ts'
import { follow } from '../client/follow.ts'
import { formatReference, type Reference } from '../client/reference.ts'
import type { ApiSession } from '../client/session.ts'
import { isSameType } from '../workloads/members.ts'
import { probeEndpoints } from '../workloads/probe-endpoints.ts'
import type { Change } from './change.ts'

/** A unit is not probed from its own machine, so one would not reach every endpoint. */
const PROBING_MACHINES = 2
/** A backend without a readiness probe is ready before it listens. */
const LISTEN_WAIT_MS = 30_000
/** Each probe runs a command on the machines. */
const PROBE_INTERVAL_MS = 2_000

/** The Services whose spec the plan changes, and that accept a connection now. */
export async function findWorkingServices(session: ApiSession, plan: readonly Change[]): Promise<Reference[]> {
  const working: Reference[] = []
  for (const service of plan.filter(isServiceEdit)) {
    const attempts = await probeService(session, service)
    if (attempts.some(({ answer }) => answer === 'open')) working.push(service)
  }
  return working
}

/** Rejects if all endpoints of the Service keep refusing connections. `untilMs` is on the monotonic clock. */
export async function requireListener(session: ApiSession, service: Reference, untilMs: number): Promise<void> {
  await follow(session, {
    subject: formatReference(service),
    read: () => probeService(session, service),
    check: (attempts) => {
      const isRefused = attempts.length > 0 && attempts.every(({ answer }) => answer === 'refused')
      return isRefused ? undefined : attempts
    },
    timeoutMs: Math.min(untilMs - performance.now(), LISTEN_WAIT_MS),
    onTimeout: (attempts) => {
      throw new Error(describeRefusal(service, attempts))
    },
    minIntervalMs: PROBE_INTERVAL_MS,
  })
}

function isServiceEdit({ type, before, after }: Change): boolean {
  return isSameType(type, SERVICES) && before !== undefined && !isDeepStrictEqual(before.spec, after.spec)
}

/** Empty if the caller may not run commands on machines. */
async function probeService(session: ApiSession, service: Reference): Promise<ProbeResult[]> {
  const [assessment] = await assess(session, [service], { detailed: true })
  if (assessment?.probes === undefined) return []
  const { machines, endpoints } = assessment.probes
  return (await probeEndpoints(session, machines.slice(0, PROBING_MACHINES), endpoints)) ?? []
}

function describeRefusal(service: Reference, attempts: readonly ProbeResult[]): string {
  const ports = [...new Set(attempts.map(({ port }) => port))].join(', ')
  return `no endpoint of ${formatReference(service)} listens on port ${ports}; correct its targetPort or selector`
}
