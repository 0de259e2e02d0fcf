/** Computes the built-in IngressClass's default annotations, and the addresses and problems of its Ingresses. Pure. */

import { AUTOMATIC_DEFAULT, INGRESS_CONTROLLER } from '../../crds/keys/ingress.ts'
import type { Service } from '../../crds/kubernetes/index.ts'
import type { Machine } from '../../crds/machine/machine.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import { resolvePort } from '../../lib/domain/ingress/backends.ts'
import { INGRESS_READY, type IngressClass, IS_DEFAULT } from '../../lib/domain/ingress/class.ts'
import { FIREWALL_BLOCKED, isExcluded } from '../../lib/domain/ingress/machines.ts'
import type { IngressVerdict } from '../../lib/domain/ingress/plan.ts'
import type { Problem } from '../../lib/domain/ingress/problem.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import type { Host } from '../load-balancer/conflicts.ts'
import { addressOf, preferConnected } from '../load-balancer/plan.ts'

export const AS_DEFAULT = { [IS_DEFAULT]: 'true', [AUTOMATIC_DEFAULT]: 'true' }

/** A merge patch of the annotations, or undefined. A value of `is-default-class` that a user set is left alone. */
export function defaultChange(own: IngressClass, hasOthers: boolean): Record<string, string | null> | undefined {
  const { [IS_DEFAULT]: isDefault, [AUTOMATIC_DEFAULT]: automatic } = own.metadata.annotations ?? {}
  if (own.spec?.controller !== INGRESS_CONTROLLER) return undefined
  if (isDefault === undefined && !hasOthers) return AS_DEFAULT
  if (automatic === undefined) return undefined
  if (isDefault !== 'true') return { [AUTOMATIC_DEFAULT]: null }
  return hasOthers ? { [IS_DEFAULT]: null, [AUTOMATIC_DEFAULT]: null } : undefined
}

export interface Proxies {
  /** Of the Ready machines whose proxy is running. */
  readonly addresses: readonly string[]
  readonly problems: readonly Problem[]
}

const MAX_NAMED = 3

export function summarizeProxies(machines: readonly Readonly<Machine>[]): Proxies {
  const serving: Host[] = []
  const firewalled: Host[] = []
  const failures = new Map<string, Problem & { readonly names: string[] }>()
  for (const machine of machines) {
    const address = addressOf(machine)
    const condition = findCondition(machine.status?.conditions, INGRESS_READY)
    if (address === undefined || condition === undefined || isExcluded(machine)) continue
    const { status, reason = 'ProxyFailed', message = '' } = condition
    if (reason === FIREWALL_BLOCKED) firewalled.push({ machine, address })
    if (status === 'True' && reason !== FIREWALL_BLOCKED) serving.push({ machine, address })
    else {
      const failure = failures.get(message) ?? { reason, message, names: [] }
      failure.names.push(machine.metadata.name)
      failures.set(message, failure)
    }
  }
  const problems = [...failures.values()].map(({ reason, message, names }) => {
    return { reason, message: `on ${abbreviateList(names.sort(), MAX_NAMED)}: ${message}` }
  })
  // If every firewall is closed, clients may arrive by another path, and DNS records depend on the addresses.
  const addresses = preferConnected(serving.length > 0 ? serving : firewalled).map(({ address }) => address)
  return { addresses: [...new Set(addresses)].sort(), problems }
}

export function findIngressProblems(
  { routes, problems }: IngressVerdict,
  proxies: Proxies,
  serviceAt: (key: string) => Readonly<Service> | undefined,
): Problem[] {
  const ofBackends = routes.flatMap(({ namespace, backend }) => {
    const resolved = backend && resolvePort(serviceAt(`${namespace}/${backend.name}`), backend)
    return resolved && 'problem' in resolved ? [resolved.problem] : []
  })
  return [...problems, ...ofBackends, ...proxies.problems]
}
