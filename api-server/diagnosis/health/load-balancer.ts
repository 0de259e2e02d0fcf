/** The health of a LoadBalancer Service's ports on the machines. */

import { ALLOWED_PORTS } from '../../../crds/keys/network.ts'
import type { Service } from '../../../crds/kubernetes/index.ts'
import type { Assessment, Extent } from '../../../lib/domain/diagnosis/report.ts'
import { findPortsError, PORT_IN_USE } from '../../../lib/domain/network/load-balancer.ts'
import type { View } from '../view.ts'
import { APPLY_GRACE_MS, afterGrace, failed, toAssessment } from './result.ts'

/** Adds the ports that are taken, if any, to the assessment of the Service's backends. */
export function withPortConflicts(backends: Assessment, service: Readonly<Service>, view: View): Assessment {
  const condition = findPortsError(service)
  if (condition === undefined || service.metadata.deletionTimestamp) return backends
  const { name, namespace } = service.metadata
  const { message = '', lastTransitionTime } = condition
  const hasAddress = Boolean(service.status?.loadBalancer?.ingress?.length)
  const explanation = {
    verdict: hasAddress ? 'is not served by every machine' : 'has no external address',
    tone: 'warn',
    because: [message, `at its cluster IP, it ${backends.verdict}`, ...backends.because],
    next: [
      `choose another port, or the type ClusterIP behind an Ingress: kubectl edit service ${name} -n ${namespace}`,
      'or free the port; find its user with "kubectl get services -A" or "flotilla exec MACHINE -- ss -lntup"',
      `a stopped host service keeps its port, unless an administrator lists it in the namespace's ${ALLOWED_PORTS} annotation`,
      ...backends.next,
    ],
  } as const
  const failure = failed(service, PORT_IN_USE, message, { since: lastTransitionTime ?? undefined })
  const extent: Extent = hasAddress ? { isDegraded: true } : { isDown: true }
  const result = backends.health === 'failed' ? backends : afterGrace({ ...failure, ...extent }, APPLY_GRACE_MS, view)
  return { ...backends, ...toAssessment(service, explanation, result) }
}
