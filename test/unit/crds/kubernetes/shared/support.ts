/** Runs a kind's own write steps in the registry's order: defaults, schema, rules. */

import type { ApiObject, Kind, Violation } from '../../../../../crds/kind/kind.ts'
import { dropNulls } from '../../../../../crds/kubernetes/shared/built-in.ts'

export interface Taken {
  readonly object: ApiObject
  /** The field and reason, such as `spec.ports[0].name FieldValueRequired`. */
  readonly refused: readonly string[]
}

/** `by` is the subresource through which the object's spec is written. */
export function take(kind: Kind, input: object, previous?: ApiObject, by?: string): Taken {
  const object = {
    apiVersion: kind.apiVersion,
    kind: kind.kind,
    metadata: { name: 'x' },
    ...structuredClone(input),
  } as ApiObject
  dropNulls(object)
  kind.applyDefaults?.(object, previous)
  const parsed = kind.schema.safeParse(object)
  if (!parsed.success)
    return { object, refused: parsed.error.issues.map(({ path, code }) => `${path.join('.')} ${code}`) }
  const taken = parsed.data as unknown as ApiObject
  return { object: taken, refused: (kind.check?.(taken, previous, by) ?? []).map(describe) }
}

function describe({ path, reason = 'FieldValueInvalid' }: Violation): string {
  const field = path.reduce<string>(
    (text, part) => (typeof part === 'number' ? `${text}[${part}]` : text === '' ? part : `${text}.${part}`),
    '',
  )
  return `${field} ${reason}`
}

/** A cell of `kubectl get`, by the column's name. */
export function cell(kind: Kind, name: string, object: object, now = new Date('2026-01-01T01:00:00Z')): unknown {
  const column = kind.columns.find((one) => one.name === name)
  if (column?.cell === undefined) throw new Error(`no computed column ${name}`)
  return column.cell({ metadata: { name: 'x' }, ...object } as ApiObject, now)
}
