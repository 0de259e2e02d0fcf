/** The settings and reports of a single machine's proxy. Pure. */

import { INGRESS_EXCLUDE_LABEL } from '../../../crds/keys/ingress.ts'
import type { Machine } from '../../../crds/machine/machine.ts'

/** The condition with which the agent of an excluded machine confirms that it runs no proxy. */
export const INGRESS_EXCLUDED = 'IngressExcluded'
/** A reason of IngressReady. The condition stays True, because the proxy runs and an upgrade must not roll back. */
export const FIREWALL_BLOCKED = 'FirewallBlocked'

export function isExcluded({ metadata }: Pick<Machine, 'metadata'>): boolean {
  return metadata.labels?.[INGRESS_EXCLUDE_LABEL] === 'true'
}
