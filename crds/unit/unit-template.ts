/**
 * Templates that systemd instantiates itself. Their instances have no Unit object, and therefore no API permissions.
 */
import { isTemplate } from './unit-name.ts'

interface SpecLike {
  readonly unitName?: string | undefined
  readonly replicas?: number | undefined
  readonly failover?: string | undefined
  readonly credentials?: readonly unknown[] | undefined
  readonly environment?: readonly { readonly configMapKeyRef?: unknown }[] | undefined
}

/** Returns why systemd cannot instantiate the template itself, or undefined if it can. */
export function checkOnDemandTemplate(spec: SpecLike): string | undefined {
  const takes =
    (spec.credentials?.length ?? 0) > 0
      ? 'Secrets'
      : spec.environment?.some(({ configMapKeyRef }) => configMapKeyRef !== undefined)
        ? 'ConfigMaps'
        : undefined
  if (takes !== undefined) return `it references ${takes}, which only instances with their own Unit object may read`
  return spec.failover === 'exclusive' ? 'failover: exclusive requires a Unit object for each instance' : undefined
}

export function warnAboutTemplate(name: string, spec: SpecLike): string[] {
  const why = isTemplate(name) && spec.replicas === undefined ? checkOnDemandTemplate(spec) : undefined
  return why === undefined ? [] : [`systemd cannot instantiate ${name} on demand: ${why}`]
}
