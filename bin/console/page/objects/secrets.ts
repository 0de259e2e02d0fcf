/** Masks the values of a Secret in YAML and diffs. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'

type Values = Readonly<Record<string, string>>

export function isSecret({ apiVersion, kind }: Pick<ApiObject, 'apiVersion' | 'kind'>): boolean {
  return apiVersion === 'v1' && kind === 'Secret'
}

/** Returns other kinds unchanged. Values that differ from those of `previous` are marked, so that a diff shows them. */
export function maskSecret(object: ApiObject, previous: ApiObject = object): ApiObject {
  if (!isSecret(object)) return object
  const mask = (values: unknown, before: unknown, isSensitive = (_: string) => true): Values =>
    Object.fromEntries(
      Object.entries(values as Values).map(([key, value]) => {
        if (!isSensitive(value)) return [key, value]
        return [key, (before as Values | undefined)?.[key] === value ? '(hidden)' : '(hidden, changed)']
      }),
    )
  const masked: Record<string, unknown> = { ...object }
  for (const field of ['data', 'stringData']) if (object[field]) masked[field] = mask(object[field], previous[field])
  const { annotations } = object.metadata
  // kubectl and other tools store a JSON copy of the whole manifest in an annotation.
  if (annotations)
    masked.metadata = {
      ...object.metadata,
      annotations: mask(annotations, previous.metadata.annotations, (value) => value.includes('{')),
    }
  return masked as ApiObject
}
