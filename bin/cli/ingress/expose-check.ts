/** Waits until every proxy serves an exposed object. The server relays the check, so the proxies need not be reachable. */

import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { INGRESSES, NETWORK_POLICIES, objectPath, SERVICES } from '../../../lib/client/resources.ts'
import { selectIngressPolicies } from '../../../lib/domain/diagnosis/network-policy.ts'
import { blocksMachine, describeSources } from '../../../lib/domain/diagnosis/policy-sources.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import { CHECK_SUBRESOURCE, type RouteCheck } from '../../../lib/domain/ingress/route-check.ts'
import { assess, formatCause } from '../../../lib/domain/operations/client/diagnosis.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { callRoute, listObjects, type Route } from '../../../lib/domain/operations/client/objects.ts'
import { printable } from '../../../lib/util/printable.ts'
import { abbreviateList } from '../../../lib/util/text.ts'
import type { Session } from '../client/session.ts'
import type { Target } from './expose-target.ts'
import { type CheckSummary, MAX_NAMED, measureReach, type Reach, summarizeCheck } from './proxy-checks.ts'

/** Each check makes every proxy connect to the endpoints. */
const CHECK_INTERVAL_MS = 500
/** A shorter wait is not worth a message. */
const WAIT_NOTICE_MS = 2_000

interface Observation {
  readonly summary: CheckSummary
  /** The diagnosis of the Service, if it lacks endpoints. */
  readonly backend: Assessment | undefined
}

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
  if (!(await hasFeature(session, 'IngressChecks'))) return await checkWithOldServer(session, target)
  const noticeAtMs = performance.now() + WAIT_NOTICE_MS
  const outcome = await follow(session, {
    subject: `the route of ${target.reference}`,
    read: () => observeRoute(session, name, target),
    check: (observed) => (observed !== 'forbidden' && isWaiting(observed) ? undefined : observed),
    describe: () =>
      performance.now() < noticeAtMs ? undefined : `Waiting until every proxy serves ${target.reference}…`,
    timeoutMs,
    onTimeout: (observed) => observed,
    minIntervalMs: CHECK_INTERVAL_MS,
  })
  if (outcome === 'forbidden') session.out.warn('the route was not checked, because you may not get ingresses/check')
  else await conclude(session, name, target, outcome)
}

async function observeRoute(session: Session, name: string, target: Target): Promise<Observation | 'forbidden'> {
  const check = await readCheck(session, name, target)
  if (check === undefined) return 'forbidden'
  const summary = summarizeCheck(check, target.port)
  const backend = summary.lacksEndpoints ? await assessService(session, name, target) : undefined
  return { summary, backend }
}

function isWaiting({ summary, backend }: Observation): boolean {
  return summary.isPending || (summary.lacksEndpoints && !isWorkloadDown(backend))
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
  const route: Route<RouteCheck> = { method: 'GET', path }
  return await callRoute(api, route, { signal }).catch(ignoreApiError(403))
}

async function assessService(session: Session, name: string, { namespace }: Target): Promise<Assessment | undefined> {
  const [assessment] = await assess(session, [{ kind: SERVICES.kind, group: '', namespace, name }])
  return assessment
}

async function conclude(
  session: Session,
  name: string,
  { namespace, reference }: Target,
  { summary, backend }: Observation,
): Promise<void> {
  const { out } = session
  const { served, failures, omissions, lacksEndpoints, reach } = summary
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
  { api, out, signal }: Session,
  { namespace, reference, labels, port, portName }: Target,
): Promise<void> {
  const list = await listObjects(api, NETWORK_POLICIES, { namespace, signal }).catch(ignoreApiError(403))
  const policies = list?.items ?? []
  const selecting = reference.startsWith('unit/') ? [] : selectIngressPolicies(policies, labels)
  const targetPort = { port, protocol: 'TCP', names: [{ name: portName, port }] }
  if (blocksMachine(selecting, targetPort)) {
    const cause = printable(describeSources(selecting, targetPort) ?? '')
    const next = `run "flotilla upgrade", or open the port with "flotilla set isolation ${namespace}" or in your own policy`
    throw new NotServedError(`the proxies of other machines cannot reach ${reference}: ${cause}; ${next}`)
  }
  out.warn('the route was not checked, because the server is too old; the machines may need a few seconds to serve it')
}
