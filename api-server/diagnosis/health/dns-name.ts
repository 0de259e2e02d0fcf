/** The health of a DNSName, from the controller's last check of its records. */
import type { DNSName } from '../../../crds/dns/dns-name.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import type { Assessment } from '../../../lib/domain/diagnosis/report.ts'
import type { View } from '../view.ts'
import { APPLY_GRACE_MS, afterGrace, failed, HEALTHY, MINUTE_MS, PROGRESSING, toBriefAssessment } from './result.ts'

/** The only proxy may be rebooting. If it has failed, its machine reports that sooner. */
const NO_PROXY_GRACE_MS = 10 * MINUTE_MS

export function assessDnsName(name: Readonly<DNSName>, view: View): Assessment {
  const { metadata, status } = name
  const ready = findCondition(status?.conditions, 'Ready')
  const isCurrent = status?.observedGeneration === metadata.generation
  if (ready === undefined || (ready.status === 'True' && !isCurrent))
    return toBriefAssessment(name, 'is waiting for the controllers to check its records', PROGRESSING)
  const withdrawn = (status?.withdrawn ?? []).map(({ address }) => `${address} is withdrawn`)
  if (ready.status === 'True')
    return {
      ...toBriefAssessment(name, 'follows the healthy proxies', HEALTHY),
      because: [ready.message, ...withdrawn],
    }

  const failure = failed(name, ready.reason, ready.message, { since: ready.lastTransitionTime })
  const graceMs = ready.reason === 'NoHealthyProxy' ? NO_PROXY_GRACE_MS : APPLY_GRACE_MS
  const result = afterGrace(failure, graceMs, view)
  const because = result.cause ? [] : [ready.message]
  if (status?.addresses?.length) because.push(`its records were last read as ${status.addresses.join(', ')}`)
  const next = ['flotilla ingress dns status']
  if (ready.reason === 'ProviderFailed')
    next.push(`to replace its key, run "flotilla ingress dns add '${metadata.name}' --key-file FILE"`)
  return { ...toBriefAssessment(name, 'may point to addresses without a healthy proxy', result, next), because }
}
