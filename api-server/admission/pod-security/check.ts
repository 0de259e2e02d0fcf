/** Helpers for the Pod Security Standards checks. Messages match kube-apiserver's, which users search for. */
import type { PodSpec } from '../../../crds/kubernetes/pod/spec.ts'

export type Container = PodSpec['containers'][number]
/** The fields that the security contexts of pods and containers share. */
export type Context = Pick<
  NonNullable<Container['securityContext']>,
  'appArmorProfile' | 'runAsNonRoot' | 'runAsUser' | 'seLinuxOptions' | 'seccompProfile' | 'windowsOptions'
>

export interface Subject {
  readonly annotations: Readonly<Record<string, string>>
  readonly spec: PodSpec
  /** Init, regular and ephemeral containers. */
  readonly containers: readonly Container[]
  /** The minor version of the standard. */
  readonly minor: number
}

export interface Failure {
  readonly reason: string
  readonly detail: string
}

export type Check = (subject: Subject) => Failure | undefined

export function plural(count: number, one: string, many = `${one}s`): string {
  return count === 1 ? one : many
}

export function quoted(values: readonly string[]): string {
  return values.map((value) => `"${value}"`).join(', ')
}

export function sortedSet(values: readonly string[]): string[] {
  return [...new Set(values)].toSorted()
}

/** `container "a"`, or `containers "a", "b"` */
export function named(noun: string, items: readonly { readonly name: string }[]): string {
  return `${plural(items.length, noun)} ${quoted(items.map(({ name }) => name))}`
}

export interface Offenders {
  /** `pod`, `container "a"`, or both; empty if nothing is forbidden. */
  readonly setters: readonly string[]
  /** The forbidden values, sorted and distinct. */
  readonly values: readonly string[]
}

/** Collects what `forbiddenIn` finds in the security contexts of the pod and of its containers. */
export function offenders(
  { spec, containers }: Subject,
  forbiddenIn: (context: Context) => readonly string[],
): Offenders {
  const ofPod = forbiddenIn(spec.securityContext ?? {})
  const ofContainer = ({ securityContext = {} }: Container) => forbiddenIn(securityContext)
  const bad = containers.filter((container) => ofContainer(container).length > 0)
  return {
    setters: [...(ofPod.length > 0 ? ['pod'] : []), ...(bad.length > 0 ? [named('container', bad)] : [])],
    values: sortedSet([...ofPod, ...bad.flatMap(ofContainer)]),
  }
}

export function mustNotSet(reason: string, { setters }: Offenders, setting: string): Failure | undefined {
  return setters.length === 0 ? undefined : { reason, detail: `${setters.join(' and ')} must not set ${setting}` }
}

/** The type of a seccomp or AppArmor profile, if it does not confine the container. */
export function unconfinedType(profile: { readonly type: string } | undefined): string[] {
  return profile === undefined || ['RuntimeDefault', 'Localhost'].includes(profile.type) ? [] : [profile.type]
}

/** The containers for which `valuesOf` finds something, as `container "a"`, and the values; undefined if there are none. */
export function containersWith(
  { containers }: Subject,
  valuesOf: (container: Container) => readonly string[],
): { readonly names: string; readonly count: number; readonly values: readonly string[] } | undefined {
  const bad = containers.filter((container) => valuesOf(container).length > 0)
  if (bad.length === 0) return undefined
  return { names: named('container', bad), count: bad.length, values: sortedSet(bad.flatMap(valuesOf)) }
}

/** Describes the added capabilities that are not `allowed`; undefined if there are none. */
export function addedCapabilities(subject: Subject, allowed: readonly string[]): string | undefined {
  const bad = containersWith(subject, ({ securityContext }) =>
    (securityContext?.capabilities?.add ?? []).filter((name) => !allowed.includes(name)),
  )
  return bad && `${bad.names} must not include ${quoted(bad.values)} in securityContext.capabilities.add`
}
