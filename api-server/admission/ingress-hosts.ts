/**
 * Refuses a claim on another namespace's host. The claim would wait, and take the site over as soon as its owner's
 * Ingress is recreated. Only the conflicts that a write adds are refused, so stored Ingresses stay updatable.
 */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { Ingress, IngressClass } from '../../crds/kubernetes/network.ts'
import { claimedHostsOf, wildcardOf } from '../../lib/ingress/claims.ts'
import type * as builtIn from '../../lib/ingress/class.ts'
import { findHostConflicts } from '../../lib/ingress/plan.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import type { PluginContext } from './dynamic/context.ts'
import { hasRootAccess } from './root-access.ts'

/** Relies on `ingressAdmission`, which has synchronized the cache and recorded the claims. */
export function ingressHostProtection({ registry, authorizer }: PluginContext): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Ingress.key && (operation === 'CREATE' || operation === 'UPDATE'),
    validate: (object, { kind, previous, author }) => {
      if (author === undefined || author.user === CONTROLLERS_USER || hasRootAccess(author, authorizer)) return
      const ingress = object as builtIn.Ingress
      const classes = createRelatedLookup(registry, undefined).list(IngressClass) as builtIn.IngressClass[]
      const neighbors = listNeighbors(registry, ingress)
      const existing = previous && findHostConflicts(previous as builtIn.Ingress, neighbors, classes)
      for (const [host, message] of findHostConflicts(ingress, neighbors, classes))
        if (!existing?.has(host)) throw rejection(kind, object, message)
    },
  }
}

/** The other Ingresses whose hosts overlap with those of `ingress`. */
export function listNeighbors(registry: Registry, ingress: builtIn.Ingress): builtIn.Ingress[] {
  const { name, namespace } = ingress.metadata
  const hosts = new Set(claimedHostsOf(ingress))
  const wildcards = new Set([...hosts].map(wildcardOf))
  const overlaps = (host: string): boolean =>
    hosts.has(host) || wildcards.has(host) || hosts.has(wildcardOf(host) ?? host)
  return [...registry.feed.cache(Ingress).entries.from('', '')]
    .map((entry) => objectOf(entry) as builtIn.Ingress)
    .filter(({ metadata }) => metadata.name !== name || metadata.namespace !== namespace)
    .filter((other) => claimedHostsOf(other).some(overlaps))
}
