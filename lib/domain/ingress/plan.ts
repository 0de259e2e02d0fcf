/**
 * Decides which Ingresses, hosts and routes the built-in controller serves, and why not. The agent, the controller, the
 * authorizer and `flotilla why` all use this result. Pure.
 */
import { isInactive } from '../../../crds/kind/inactive.ts'
import { readAnnotations, type Settings, SHARE_HOSTS } from './annotations.ts'
import { ANY_HOST, claimedHostsOf, readClaims, tlsHostsOf, UNMATCHED, wildcardOf } from './claims.ts'
import { classOf, type Ingress, type IngressClass, isOfBuiltInClass } from './class.ts'
import { isHost } from './features/redirects.ts'
import type { Problem } from './problem.ts'
import { describeHost, type Grant, planRoutes, type Route, type Draft as RouteDraft } from './routes.ts'

export type { Route, ServiceBackend } from './routes.ts'

export interface TlsBinding {
  readonly ingress: string
  readonly namespace: string
  readonly secretName: string
  /** Only hosts that the namespace may use. An empty host stands for clients that request no known host. */
  readonly hosts: readonly string[]
}

export interface IngressVerdict {
  readonly ingress: Ingress
  /** `Blocked`: an annotation for access or routing cannot be honored, or other namespaces own all of its hosts. */
  readonly state: 'Served' | 'Blocked' | 'Inactive' | 'OtherClass'
  readonly settings: Settings
  readonly routes: readonly Route[]
  readonly tls: readonly TlsBinding[]
  readonly problems: readonly Problem[]
}

export interface IngressPlan {
  /** By `namespace/name`. */
  readonly verdicts: ReadonlyMap<string, IngressVerdict>
  /** No two have the same host, path and type. */
  readonly routes: readonly Route[]
  /** Oldest claim first: of several certificates for a host, the first usable one applies. */
  readonly certificates: readonly TlsBinding[]
}

interface Draft extends Claimant, RouteDraft {
  readonly granted: Set<string>
}

export function planIngresses(ingresses: readonly Ingress[], classes: readonly IngressClass[]): IngressPlan {
  const verdicts = new Map<string, IngressVerdict>()
  const drafts: Draft[] = []
  for (const ingress of ingresses) {
    const { name, namespace = '' } = ingress.metadata
    const key = `${namespace}/${name}`
    const state = isOfBuiltInClass(ingress, classes) ? isInactive(ingress.metadata) && 'Inactive' : 'OtherClass'
    if (state) {
      verdicts.set(key, { ingress, state, settings: {}, routes: [], tls: [], problems: [] })
      continue
    }
    drafts.push(toDraft(ingress, classes))
  }
  const grants: Grant[] = []
  const byAge = new Set<Draft>()
  for (const { host, claimant, lostTo } of decideClaims(drafts)) {
    byAge.add(claimant)
    if (lostTo) reportTaken(claimant, host)
    else if (host === UNMATCHED || host === ANY_HOST || isHost(host)) {
      claimant.granted.add(host)
      grants.push({ draft: claimant, host })
    } else
      claimant.problems.push({
        reason: 'InvalidHost',
        message: `cannot serve ${describeHost(host)}: it is not a DNS name`,
      })
  }
  const routes = planRoutes(grants)
  const certificates = [...new Set([...byAge, ...drafts])].flatMap((draft) => {
    const verdict = verdictOf(draft)
    verdicts.set(draft.key, verdict)
    return verdict.tls
  })
  const secured = new Set(certificates.flatMap(({ hosts }) => hosts))
  for (const draft of drafts) reportMissingCertificates(draft, secured)
  return { verdicts, routes, certificates }
}

function toDraft(ingress: Ingress, classes: readonly IngressClass[]): Draft {
  const { name, namespace = '' } = ingress.metadata
  const { settings, isBlocked, problems } = readAnnotations(ingress, classOf(ingress, classes)?.metadata.annotations)
  const claimant = { key: `${namespace}/${name}`, namespace, ingress, sharedWith: settings.sharedWith ?? [] }
  return { ...claimant, settings, isBlocked, granted: new Set(), routes: [], problems: [...problems] }
}

/** Whether the built-in controller is responsible for the Ingress. */
export const isHandledByBuiltInController = ({ state }: IngressVerdict): boolean =>
  state === 'Served' || state === 'Blocked'

/** The Secrets that the proxies need, as `namespace/name`. */
export function secretsOf({ verdicts }: IngressPlan): Set<string> {
  return new Set(
    [...verdicts.values()].flatMap(({ ingress, state, settings: { authSecret }, tls }) =>
      [...tls.map(({ secretName }) => secretName), ...(authSecret && state === 'Served' ? [authSecret] : [])].map(
        (name) => `${ingress.metadata.namespace}/${name}`,
      ),
    ),
  )
}

/** The Services that the routes lead to, as `namespace/name`. */
export function servicesOf({ verdicts }: IngressPlan): Set<string> {
  return new Set(
    [...verdicts.values()].flatMap(({ routes, settings }) =>
      routes.flatMap(({ namespace, backend }) =>
        [backend?.name, settings.fallbackService].map((name) => `${namespace}/${name}`),
      ),
    ),
  )
}

/** A blocked Ingress keeps its certificates, because visitors would otherwise get a TLS error instead of its 503. */
function verdictOf({ key, namespace, ingress, settings, isBlocked, granted, routes, problems }: Draft): IngressVerdict {
  const tls = (ingress.spec?.tls ?? []).flatMap(({ secretName, hosts: listed }) => {
    const hosts = tlsHostsOf(ingress, listed).filter((host) => granted.has(host))
    return secretName && hosts.length > 0 ? [{ ingress: key, namespace, secretName, hosts }] : []
  })
  return { ingress, state: isBlocked || granted.size === 0 ? 'Blocked' : 'Served', settings, routes, tls, problems }
}

function reportMissingCertificates({ ingress, granted, problems }: Draft, secured: ReadonlySet<string>): void {
  const hosts = new Set((ingress.spec?.tls ?? []).flatMap(({ hosts }) => tlsHostsOf(ingress, hosts)))
  for (const host of hosts) {
    if (!granted.has(host) || [host, wildcardOf(host) ?? host, ANY_HOST].some((each) => secured.has(each))) continue
    const message = `spec.tls has no secretName for ${describeHost(host)}, so clients get a self-signed certificate; set it to a TLS Secret, or to a new name if automatic certificates are enabled`
    problems.push({ reason: 'SecretNameMissing', message })
  }
}

function reportTaken(draft: Draft, host: string): void {
  if (!isOptionalClaim(draft.ingress, host))
    draft.problems.push({ reason: 'HostTaken', message: describeTaken(draft, host, 'it') })
}

/** A default backend that loses the unknown hosts still applies to the Ingress's own hosts. */
function isOptionalClaim({ spec }: Ingress, host: string): boolean {
  return host === UNMATCHED && Boolean(spec?.rules?.length)
}

/** Does not name the owner, because this namespace's users may have no access to the other one. */
function describeTaken({ namespace }: Claimant, host: string, claimed: string): string {
  const subject = host === UNMATCHED ? 'the default backend' : describeHost(host)
  return `cannot serve ${subject}: an Ingress in another namespace claimed ${claimed} first; use another host, or have that Ingress annotated with ${SHARE_HOSTS}=${namespace}`
}

/** The claims by which `ingress` would inherit a host that another namespace owns, as messages by claimed host. */
export function findHostConflicts(
  ingress: Ingress,
  others: readonly Ingress[],
  classes: readonly IngressClass[],
): Map<string, string> {
  const claimants = [...others, ingress]
    .filter((each) => isOfBuiltInClass(each, classes) && !isInactive(each.metadata))
    .map((each) => toDraft(each, classes))
  const conflicts = new Map<string, string>()
  const holders = new Map<string, Claimant[]>()
  for (const { host, claimant, lostTo } of decideClaims(claimants)) {
    if (claimant.ingress !== ingress) {
      if (!lostTo) holders.set(host, [...(holders.get(host) ?? []), claimant])
    } else if (lostTo) {
      if (!isOptionalClaim(ingress, host)) conflicts.set(host, describeTaken(claimant, host, 'it'))
    } else if (host.startsWith('*') && !holders.has(host)) {
      const isForeign = [...holders].some(([each, held]) => wildcardOf(each) === host && !mayJoin(claimant, held))
      if (isForeign) conflicts.set(host, describeTaken(claimant, host, 'a matching host'))
    }
  }
  return conflicts
}

interface Claimant {
  readonly key: string
  readonly namespace: string
  readonly ingress: Ingress
  readonly sharedWith: readonly string[]
}

interface Claim<C extends Claimant> {
  readonly host: string
  readonly claimant: C
  /** The Ingress of another namespace that owns the host. Undefined if the claim is granted. */
  readonly lostTo: C | undefined
}

/**
 * Decides which Ingresses may use a host: those of the namespace that claimed it first. Returns all claims, oldest
 * first. A wildcard also owns the hosts that it matches, unless they were claimed before it.
 */
function decideClaims<C extends Claimant>(claimants: readonly C[]): Claim<C>[] {
  const holders = new Map<string, C[]>()
  return claimsByAge(claimants).map(({ host, claimant }) => {
    const held = holders.get(host) ?? holders.get(wildcardOf(host) ?? host) ?? []
    if (!mayJoin(claimant, held)) return { host, claimant, lostTo: held[0] }
    const granted = holders.get(host) ?? [...held]
    granted.push(claimant)
    holders.set(host, granted)
    return { host, claimant, lostTo: undefined }
  })
}

/** The first holder's namespace owns the host, and any of its Ingresses can share it. */
function mayJoin(claimant: Claimant, holders: readonly Claimant[]): boolean {
  const [owner] = holders
  if (owner === undefined || owner.namespace === claimant.namespace) return true
  return holders.some(
    ({ namespace, sharedWith }) =>
      namespace === owner.namespace && (sharedWith.includes(claimant.namespace) || sharedWith.includes('*')),
  )
}

function claimsByAge<C extends Claimant>(claimants: readonly C[]) {
  const claims = claimants.flatMap((claimant) => {
    const { ingress, key } = claimant
    const times = readClaims(ingress)
    return claimedHostsOf(ingress).map((host) => {
      // An Ingress without rules exists to be the fleet's default backend, so it precedes those that also have rules.
      const rank = isOptionalClaim(ingress, host) ? 1 : 0
      // A claim that the API server has not recorded yet sorts last.
      const time = times.get(host) ?? `~${ingress.metadata.creationTimestamp}`
      return { host, claimant, order: `${rank} ${time} ${key}` }
    })
  })
  return claims.sort((a, b) => (a.order === b.order ? 0 : a.order < b.order ? -1 : 1))
}
