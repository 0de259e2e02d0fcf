/** Waits until every proxy serves an exposed object. The server relays the check, so the proxies need not be reachable. */

import { setTimeout as delay } from 'node:timers/promises'
import type { NetworkPolicy } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { INGRESSES, NETWORK_POLICIES, objectPath, SERVICES } from '../../../lib/client/resources.ts'
import { selectIngressPolicies } from '../../../lib/domain/diagnosis/network-policy.ts'
import { blocksMachine, describeSources } from '../../../lib/domain/diagnosis/policy-sources.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { CHECK_SUBRESOURCE, type RouteCheck } from '../../../lib/domain/ingress/route-check.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import { assess, formatCause } from '../client/diagnosis.ts'
import { hasFeature } from '../client/fleet-info.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import type { Target } from './expose-target.ts'
import { listAll } from './objects.ts'
import { type CheckSummary, MAX_NAMED, measureReach, type Reach, summarizeCheck } from './proxy-checks.ts'

const POLL_MS = 500
const SILENT_ROUNDS = 4

/** The check has completed, and the route does not work. */
export class NotServedError extends Error {
  readonly reach: Reach

  constructor(message: string, reach: Reach = new Map()) {
    super(message)
    this.reach = reach
  }
}

/** Empty if the Ingress cannot be checked. */
export async function readReach(session: Session, name: string, target: Target): Promise<Reach> {
  if (!(await hasFeature(session, 'IngressChecks'))) return new Map()
  const check = await readCheck(session, name, target).catch(ignoreApiError(404))
  return measureReach(check?.proxies ?? [])
}

/** Throws `NotServedError` if a proxy does not serve the Ingress in time. Warns of whatever could not be checked. */
export async function checkExposure(session: Session, name: string, target: Target, timeoutMs: number): Promise<void> {
  const { out, signal } = session
  if (!(await hasFeature(session, 'IngressChecks'))) return await checkWithOldServer(session, target)
  const untilMs = performance.now() + timeoutMs
  for (let round = 0; ; round++) {
    const check = await retryTransient(signal, () => readCheck(session, name, target), { untilMs })
    if (check === undefined) return out.warn('the route was not checked, because you may not get ingresses/check')
    const summary = summarizeCheck(check, target.port)
    const isOver = performance.now() >= untilMs
    const backend = summary.lacksEndpoints ? await assessService(session, name, target) : undefined
    const isWaiting = summary.isPending || (summary.lacksEndpoints && !isWorkloadDown(backend))
    if (!isWaiting || isOver) return await conclude(session, name, target, summary, backend)
    if (round === SILENT_ROUNDS) out.note(`Waiting until every proxy serves ${target.reference}…`)
    await delay(POLL_MS, undefined, { signal })
  }
}

/** The workload is stopped or has failed. That is no fault of the route, which a script may create first. */
function isWorkloadDown(service: Assessment | undefined): boolean {
  if (service?.cause) return service.cause.object.kind !== SERVICES.kind
  // A Service that is healthy without endpoints is stopped on purpose.
  return service?.health === 'healthy' && service.tone === 'bad'
}

/** Undefined if it is forbidden. */
async function readCheck(
  { api, signal }: Session,
  name: string,
  { namespace }: Target,
): Promise<RouteCheck | undefined> {
  const path = `${objectPath(INGRESSES, name, namespace)}/${CHECK_SUBRESOURCE}`
  const response = await api.request('GET', path, { signal }).catch(ignoreApiError(403))
  return response?.value as RouteCheck | undefined
}

async function assessService(session: Session, name: string, { namespace }: Target): Promise<Assessment | undefined> {
  const [assessment] = await assess(session, [{ kind: SERVICES.kind, group: '', namespace, name }])
  return assessment
}

async function conclude(
  session: Session,
  name: string,
  { namespace, reference }: Target,
  { served, failures, omissions, lacksEndpoints, reach }: CheckSummary,
  backend: Assessment | undefined,
): Promise<void> {
  const { out } = session
  for (const omission of omissions) out.warn(printable(omission))
  const backendCause = backend?.cause && formatCause(backend.cause)
  const causes = [...failures.map(printable), ...(backendCause && !isWorkloadDown(backend) ? [backendCause] : [])]
  if (causes.length > 0) {
    const [ingress] = await assess(session, [{ kind: INGRESSES.kind, group: INGRESSES.group, namespace, name }])
    const steps = ingress?.tone === 'good' ? [] : (ingress?.next ?? []).map(printable)
    throw new NotServedError([`${reference} is not served by every proxy`, ...causes, ...steps].join('\n  '), reach)
  }
  const unready = `the route answers 503 until ${reference} is ready, so its connections were not checked`
  if (lacksEndpoints) out.warn(backendCause ? `${unready}; ${backendCause}` : unready)
  else if (served.length === 0) out.warn('no proxy has confirmed the route')
  else
    out.note(
      `Served by ${served.length === 1 ? 'the proxy on' : 'the proxies on'} ${printable(abbreviateList(served, MAX_NAMED))}.`,
    )
}

/** A server of version 0.5.0 neither checks routes nor admits the proxies, but the policies show whether it would have to. */
async function checkWithOldServer(
  session: Session,
  { namespace, reference, labels, port, portName }: Target,
): Promise<void> {
  const listing = listAll<NetworkPolicy>(session, NETWORK_POLICIES, namespace).catch(ignoreApiError(403))
  const policies = (await listing) ?? []
  const selecting = reference.startsWith('unit/') ? [] : selectIngressPolicies(policies, labels)
  const targetPort = { port, protocol: 'TCP', names: [{ name: portName, port }] }
  if (blocksMachine(selecting, targetPort)) {
    const cause = printable(describeSources(selecting, targetPort) ?? '')
    const next = `run "flotilla upgrade", or open the port with "flotilla set isolation ${namespace}" or in your own policy`
    throw new NotServedError(`the proxies of other machines cannot reach ${reference}: ${cause}; ${next}`)
  }
  session.out.warn(
    'the route was not checked, because the server is too old; the machines may need a few seconds to serve it',
  )
}
