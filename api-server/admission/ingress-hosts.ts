/**
 * Refuses a claim on another namespace's host. The claim would wait, and take the site over as soon as its owner's
 * Ingress is recreated. Only the conflicts that a write adds are refused, so stored Ingresses stay updatable.
 */
import { CONTROLLERS_USER } from '../../crds/access/identity.ts'
import { INGRESS_CONTROLLER } from '../../crds/keys/ingress.ts'
import { isInactive } from '../../crds/kind/inactive.ts'
import { Ingress, IngressClass } from '../../crds/kubernetes/network.ts'
import { claimedHostsOf, wildcardOf } from '../../lib/domain/ingress/claims.ts'
import * as builtIn from '../../lib/domain/ingress/class.ts'
import { findHostConflicts, planIngresses } from '../../lib/domain/ingress/plan.ts'
import { abbreviateList } from '../../lib/util/text.ts'
import { type AdmissionPlugin, rejection } from '../registry/admission.ts'
import { objectOf } from '../registry/entry.ts'
import type { Registry } from '../registry/registry.ts'
import { createRelatedLookup } from '../registry/related-objects.ts'
import type { PluginContext } from './dynamic/context.ts'
import { hasRootAccess } from './root-access.ts'

const MAX_NAMED = 10
/** Stands in for a class that does not exist yet. No real class can have this name. */
const FUTURE_CLASS = {
  metadata: { name: '(future)' },
  spec: { controller: INGRESS_CONTROLLER },
} as builtIn.IngressClass

/** Relies on `ingressAdmission`, which has synchronized the cache and recorded the claims. */
export function ingressHostProtection({ registry, authorizer }: PluginContext): AdmissionPlugin {
  return {
    handles: (kind, { operation }) => kind.key === Ingress.key && (operation === 'CREATE' || operation === 'UPDATE'),
    validate: (object, { kind, previous, author }) => {
      if (author === undefined || author.user === CONTROLLERS_USER || hasRootAccess(author, authorizer)) return
      const ingress = object as builtIn.Ingress
      const classes = createRelatedLookup(registry, undefined).list(IngressClass) as builtIn.IngressClass[]
      const neighbors = listNeighbors(registry, ingress)
      const findConflict = builtIn.classOf(ingress, classes) ? findAddedConflict : findFutureConflict
      const message = findConflict({ ingress, previous: previous as builtIn.Ingress | undefined, neighbors, classes })
      if (message !== undefined) throw rejection(kind, object, message)
    },
  }
}

interface IngressWrite {
  readonly ingress: builtIn.Ingress
  readonly previous: builtIn.Ingress | undefined
  readonly neighbors: readonly builtIn.Ingress[]
  readonly classes: readonly builtIn.IngressClass[]
}

function findAddedConflict({ ingress, previous, neighbors, classes }: IngressWrite): string | undefined {
  const existing = previous && findHostConflicts(previous, neighbors, classes)
  const conflicts = findHostConflicts(ingress, neighbors, classes)
  return [...conflicts].find(([host]) => !existing?.has(host))?.[1]
}

/** An Ingress whose class is missing can become ours without another write, so its new hosts are checked now. */
function findFutureConflict({ ingress, previous, neighbors, classes }: IngressWrite): string | undefined {
  const existing = previous && isSubjectToOwnership(previous, classes) ? claimedHostsOf(previous) : []
  const adopted = { ...ingress, spec: { ...ingress.spec, ingressClassName: FUTURE_CLASS.metadata.name } }
  const conflicts = findHostConflicts(adopted, neighbors, [...classes, FUTURE_CLASS])
  return [...conflicts].find(([host]) => !existing.includes(host))?.[1]
}

function isSubjectToOwnership(ingress: builtIn.Ingress, classes: readonly builtIn.IngressClass[]): boolean {
  const ingressClass = builtIn.classOf(ingress, classes) ?? FUTURE_CLASS
  return !isInactive(ingress.metadata) && !builtIn.isOfOtherController(ingressClass)
}

/** Warns of the conflicts that a class activates. A refusal would let any namespace block the class. */
export function adoptedHostWarnings({ registry, authorizer }: PluginContext): AdmissionPlugin {
  return {
    handles: (kind, { operation }) =>
      kind.key === IngressClass.key && (operation === 'CREATE' || operation === 'UPDATE'),
    validate: async (object, { author, warn }) => {
      if (author === undefined || !hasRootAccess(author, authorizer)) return
      await registry.cacheSync.ensure()
      const before = createRelatedLookup(registry, undefined).list(IngressClass) as builtIn.IngressClass[]
      const others = before.filter(({ metadata }) => metadata.name !== object.metadata.name)
      const names = listAdoptedConflicts(registry, before, [...others, object as builtIn.IngressClass])
      if (names.length === 0) return
      warn(
        `these Ingresses of the class name a host that another namespace uses, and can take it over: ${abbreviateList(names, MAX_NAMED)}; delete them unless that is intended`,
      )
    },
  }
}

/** Returns the Ingresses as `namespace/name`. */
function listAdoptedConflicts(
  registry: Registry,
  before: readonly builtIn.IngressClass[],
  after: readonly builtIn.IngressClass[],
): string[] {
  const names: string[] = []
  for (const [name, { ingress, state, problems }] of planIngresses(listIngresses(registry), after).verdicts) {
    if (state === 'OtherClass' || builtIn.isOfBuiltInClass(ingress, before)) continue
    const isTaken = problems.some(({ reason }) => reason === 'HostTaken')
    // The plan grants a wildcard over another namespace's host without reporting a problem.
    const hasWildcard = claimedHostsOf(ingress).some((host) => host.startsWith('*'))
    const coversHost = hasWildcard && findHostConflicts(ingress, listNeighbors(registry, ingress), after).size > 0
    if (isTaken || coversHost) names.push(name)
  }
  return names.sort()
}

function listIngresses(registry: Registry): builtIn.Ingress[] {
  return [...registry.feed.cache(Ingress).entries.from('', '')].map((entry) => objectOf(entry) as builtIn.Ingress)
}

/** The other Ingresses whose hosts overlap with those of `ingress`. */
export function listNeighbors(registry: Registry, ingress: builtIn.Ingress): builtIn.Ingress[] {
  const { name, namespace } = ingress.metadata
  const hosts = new Set(claimedHostsOf(ingress))
  const wildcards = new Set([...hosts].map(wildcardOf))
  const overlaps = (host: string): boolean =>
    hosts.has(host) || wildcards.has(host) || hosts.has(wildcardOf(host) ?? host)
  return listIngresses(registry)
    .filter(({ metadata }) => metadata.name !== name || metadata.namespace !== namespace)
    .filter((other) => claimedHostsOf(other).some(overlaps))
}
