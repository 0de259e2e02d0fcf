/**
 * Decides which Ingresses, hosts and routes the built-in controller serves, and why not. The agent, the controller, the
 * authorizer and `flotilla why` all use this result. Pure.
 */
import { isInactive } from '../../crds/kind/inactive.ts'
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
    const { settings, isBlocked, problems } = readAnnotations(ingress, classOf(ingress, classes)?.metadata.annotations)
    const claimant = { key, namespace, ingress, sharedWith: settings.sharedWith ?? [] }
    drafts.push({ ...claimant, settings, isBlocked, granted: new Set(), routes: [], problems: [...problems] })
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

/** Does not name the owner, because readers of this namespace's Events may have no access to the other one. */
function reportTaken(draft: Draft, host: string): void {
  // The default backend still applies to the Ingress's own hosts.
  if (host === UNMATCHED && draft.ingress.spec?.rules?.length) return
  const subject = host === UNMATCHED ? 'the default backend' : describeHost(host)
  draft.problems.push({
    reason: 'HostTaken',
    message: `cannot serve ${subject}: an Ingress in another namespace claimed it first; use another host, or have that Ingress annotated with ${SHARE_HOSTS}=${draft.namespace}`,
  })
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
    const [owner] = held
    const isShared = ({ namespace, sharedWith }: C) =>
      namespace === owner?.namespace && (sharedWith.includes(claimant.namespace) || sharedWith.includes('*'))
    if (owner && owner.namespace !== claimant.namespace && !held.some(isShared))
      return { host, claimant, lostTo: owner }
    const granted = holders.get(host) ?? [...held]
    granted.push(claimant)
    holders.set(host, granted)
    return { host, claimant, lostTo: undefined }
  })
}

function claimsByAge<C extends Claimant>(claimants: readonly C[]) {
  const claims = claimants.flatMap((claimant) => {
    const { ingress, key } = claimant
    const times = readClaims(ingress)
    return claimedHostsOf(ingress).map((host) => {
      // An Ingress without rules exists to be the fleet's default backend, so it precedes those that also have rules.
      const rank = host === UNMATCHED && ingress.spec?.rules?.length ? 1 : 0
      // A claim that the API server has not recorded yet sorts last.
      const time = times.get(host) ?? `~${ingress.metadata.creationTimestamp}`
      return { host, claimant, order: `${rank} ${time} ${key}` }
    })
  })
  return claims.sort((a, b) => (a.order === b.order ? 0 : a.order < b.order ? -1 : 1))
}
