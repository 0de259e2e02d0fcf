/** The settings and reports of a single machine's proxy. Pure. */
import type { Machine } from '../../../crds/machine/machine.ts'

/** `"true"` keeps the proxy off the machine. */
export const EXCLUDE_LABEL = 'ingress.flotilla.dev/exclude'
/** The condition with which the agent of an excluded machine confirms that it runs no proxy. */
export const INGRESS_EXCLUDED = 'IngressExcluded'
/** Any change of its value lets the proxy take a port that another program held. */
export const TAKE_PORTS_ANNOTATION = 'ingress.flotilla.dev/take-ports'
/** `"true"` turns off the check of the host firewall, for a machine whose ports are closed on purpose. */
export const IGNORE_FIREWALL_ANNOTATION = 'ingress.flotilla.dev/ignore-firewall'
/** A reason of IngressReady. The condition stays True, because the proxy runs and an upgrade must not roll back. */
export const FIREWALL_BLOCKED = 'FirewallBlocked'

export function isExcluded({ metadata }: Pick<Machine, 'metadata'>): boolean {
  return metadata.labels?.[EXCLUDE_LABEL] === 'true'
}
