/** The health of an Ingress: its class, hosts and certificates, and the Services behind its routes. */

import { Machine, Secret, Service } from '../../../crds/index.ts'
import * as network from '../../../crds/kubernetes/network.ts'
import { FORBIDDEN, readCachedCertificate } from '../../../lib/domain/diagnosis/certificate.ts'
import type { Assessment, Explanation, Extent, Notice } from '../../../lib/domain/diagnosis/report.ts'
import { isIssuedByFlotilla } from '../../../lib/domain/ingress/acme.ts'
import { resolvePort } from '../../../lib/domain/ingress/backends.ts'
import type { Ingress, IngressClass } from '../../../lib/domain/ingress/class.ts'
import type { IngressVerdict } from '../../../lib/domain/ingress/plan.ts'
import { describeExpiry, needsReplacement } from '../../../lib/pki/expiry.ts'
import { type Backend, computeVerdicts, explainIngress, NO_ADDRESS, type Routing } from '../explain/ingress.ts'
import type { View } from '../view.ts'
import { judgeProxyReports, type ProxyVerdict } from './proxy-failures.ts'
import {
  APPLY_GRACE_MS,
  afterGrace,
  CONTROLLER_GRACE_MS,
  createObjectRef,
  failed,
  firstFailure,
  HEALTHY,
  type HealthResult,
  isAnyProgressing,
  PROGRESSING,
  toAssessment,
  toObjectRef,
} from './result.ts'
import { assessBackends } from './service.ts'

const EXPIRY_NOTICE_MS = 14 * 86_400_000
const CERT_MANAGER_ANNOTATION = 'cert-manager.io/certificate-name'

function readRouting(view: View): Routing {
  const classes = view.canList(network.IngressClass) ? view.list<IngressClass>(network.IngressClass) : FORBIDDEN
  return { ingresses: view.list<Ingress>(network.Ingress), classes }
}

function findVerdict(ingress: Ingress, view: View): IngressVerdict {
  const key = `${ingress.metadata.namespace}/${ingress.metadata.name}`
  const listed = view.memoize('ingress verdicts', () => computeVerdicts(readRouting(view))).get(key)
  // The caller may be allowed to get the Ingress but not to list it.
  return listed ?? (computeVerdicts({ ...readRouting(view), ingresses: [ingress] }).get(key) as IngressVerdict)
}

export async function assessIngress(ingress: Ingress, view: View): Promise<Assessment> {
  const { namespace, creationTimestamp } = ingress.metadata
  const verdict = findVerdict(ingress, view)
  const secretNames = [...verdict.tls.map(({ secretName }) => secretName), verdict.settings.authSecret ?? []].flat()
  const readSecret = (name: string) =>
    view.canGet(Secret, namespace, name) ? view.get<Secret>(Secret, namespace, name) : FORBIDDEN
  const backends = new Map<string, Backend>()
  const services: Assessment[] = []
  const connections: HealthResult[] = []
  for (const name of new Set(verdict.routes.flatMap(({ backend }) => backend?.name ?? []))) {
    const service = view.get<Service>(Service, namespace, name)
    const explanation = service && (await assessBackends(service, view))
    if (explanation) services.push(explanation)
    // The failure of a Service explains whatever the proxies report about it.
    const reports = service && explanation?.health !== 'failed' ? await judgePorts(verdict, service, view) : undefined
    for (const ofPort of reports?.values() ?? []) connections.push(...ofPort.map(({ result }) => result))
    backends.set(name, { service, explanation, reports, isHidden: !view.canGet(Service, namespace, name) })
  }
  const { failure, ...explanation } = explainIngress({
    ...readRouting(view),
    verdict,
    // A report about the fleet lists a machine's failing proxy once, under the machine.
    machines: view.query && view.list<Machine>(Machine),
    secrets: new Map(secretNames.map((name) => [name, readSecret(name)])),
    backends,
    lacksCertManager: view.findKind({ kind: 'Certificate', group: 'cert-manager.io' }) === undefined,
    now: view.now,
  })
  const inputs = [toObjectRef(ingress), ...secretNames.map((name) => createObjectRef(Secret, namespace, name))]
  const details = { since: creationTimestamp ?? undefined, inputs }
  const graceMs = failure?.reason === NO_ADDRESS ? CONTROLLER_GRACE_MS : APPLY_GRACE_MS
  const own = failure?.reason
    ? afterGrace(failed(ingress, failure.reason, failure.description, details), graceMs, view)
    : HEALTHY
  const parts = failure?.reason === NO_ADDRESS ? [...services, own] : [own, ...services, ...connections]
  const result = firstFailure(parts) ?? (isAnyProgressing(parts) ? PROGRESSING : HEALTHY)
  const probes = services.flatMap((service) => service.probes ?? [])
  return {
    ...toAssessment(ingress, explanation, { ...result, ...judgeRoutes(explanation, parts), affected: undefined }),
    probes: probes[0] && { ...probes[0], endpoints: probes.flatMap(({ endpoints }) => endpoints) },
  }
}

/** What the proxies report about each port of the Service that the Ingress uses, by the port's name. */
async function judgePorts(
  { ingress, routes }: IngressVerdict,
  service: Readonly<Service>,
  view: View,
): Promise<Map<string, ProxyVerdict[]>> {
  const reports = new Map<string, ProxyVerdict[]>()
  for (const { backend, redirect } of routes) {
    if (redirect || backend?.name !== service.metadata.name) continue
    const resolved = resolvePort(service, backend)
    const portName = 'port' in resolved ? (resolved.port.name ?? '') : undefined
    if (portName !== undefined && !reports.has(portName))
      reports.set(portName, await judgeProxyReports(service, view, { ingress, portName }))
  }
  return reports
}

/** A certificate that was not renewed costs no request until it expires. */
function judgeRoutes({ tone }: Explanation, parts: readonly HealthResult[]): Extent {
  if (!parts.some(({ cause }) => cause && cause.reason !== 'CertificateNotRenewed')) return {}
  return tone === 'bad' ? { isDown: true } : { isDegraded: true }
}

interface ExpiringCertificate {
  readonly message: string
  /** False for a short-lived certificate early in its lifetime. */
  readonly isDue: boolean
}

/** Certificates that expire soon and that Flotilla does not renew. An expired one makes the Ingress fail instead. */
export function findExpiringCertificates(ingress: Ingress, view: View): ExpiringCertificate[] {
  const nowMs = view.now.getTime()
  return findVerdict(ingress, view).tls.flatMap(({ namespace, secretName }) => {
    const secret = view.get<Secret>(Secret, namespace, secretName)
    const read = secret && !isIssuedByFlotilla(secret) ? readCachedCertificate(secret) : undefined
    if (read === undefined || 'problem' in read) return []
    const isAutomated = secret?.metadata.annotations?.[CERT_MANAGER_ANNOTATION] !== undefined
    const isDue = needsReplacement(read.leaf, nowMs, isAutomated)
    const expiryMs = Date.parse(read.leaf.validTo)
    if (expiryMs < nowMs || (!isDue && expiryMs - nowMs > EXPIRY_NOTICE_MS)) return []
    return { isDue, message: `the certificate in Secret ${secretName} ${describeExpiry(expiryMs, nowMs)}` }
  })
}

export function findCertificateNotices(ingress: Ingress, view: View): Notice[] {
  const notDue = findExpiringCertificates(ingress, view).filter(({ isDue }) => !isDue)
  return notDue.map(({ message }) => ({ object: toObjectRef(ingress), message }))
}
