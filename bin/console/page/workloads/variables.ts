/** Resolves the environment of a container, as far as the user may read its sources. Pure. */
import type { Pod } from '../../../../crds/kubernetes/index.ts'

export type Container = Pick<Pod['spec']['containers'][number], 'name' | 'env' | 'envFrom'>

export interface Source {
  readonly kind: 'Secret' | 'ConfigMap'
  readonly name: string
}

export interface Variable {
  /** Ends with `*` if it stands for all keys of a source that cannot be read. */
  readonly name: string
  /** Undefined if its source cannot be read. */
  readonly value: string | undefined
  readonly source?: Source | undefined
}

/** Returns the decoded values, or undefined if the source cannot be read. */
export type ReadSource = (source: Source) => Readonly<Record<string, string>> | undefined

/** Sorted by name. As in a container, a later definition replaces an earlier one. */
export function listVariables({ env = [], envFrom = [] }: Container, read: ReadSource): Variable[] {
  const imported = envFrom.flatMap(({ prefix = '', secretRef, configMapRef }): Variable[] => {
    const source = toSource(secretRef, configMapRef)
    const values = source && read(source)
    if (values === undefined) return [{ name: `${prefix}*`, value: undefined, source }]
    return Object.entries(values).map(([key, value]) => ({ name: prefix + key, value, source }))
  })
  const declared = env.map(({ name, value = '', valueFrom }): Variable => {
    if (valueFrom === undefined) return { name, value }
    const { secretKeyRef, configMapKeyRef, fieldRef, resourceFieldRef } = valueFrom
    const source = toSource(secretKeyRef, configMapKeyRef)
    if (source === undefined)
      return { name, value: `(${fieldRef?.fieldPath ?? resourceFieldRef?.resource ?? 'a file'})` }
    return { name, value: read(source)?.[(secretKeyRef ?? configMapKeyRef)?.key ?? ''], source }
  })
  const keyOf = ({ name, source }: Variable): string => (name.endsWith('*') ? name + source?.name : name)
  const latest = new Map([...imported, ...declared].map((variable) => [keyOf(variable), variable]))
  return [...latest.values()].toSorted((a, b) => a.name.localeCompare(b.name))
}

export function listSources(containers: readonly Container[]): Source[] {
  const variables = containers.flatMap((container) => listVariables(container, () => undefined))
  const sources = variables.flatMap(({ source }) => source ?? [])
  return [...new Map(sources.map((source) => [sourceKey(source), source])).values()]
}

export function sourceKey({ kind, name }: Source): string {
  return `${kind}/${name}`
}

type Reference = { readonly name?: string | undefined } | undefined

function toSource(secret: Reference, configMap: Reference): Source | undefined {
  if (secret) return { kind: 'Secret', name: secret.name ?? '' }
  return configMap && { kind: 'ConfigMap', name: configMap.name ?? '' }
}
