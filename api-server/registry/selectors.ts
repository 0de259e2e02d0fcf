/** Parses the field and label selectors of requests. */
import type { Kind } from '../../crds/kind/kind.ts'
import {
  type LabelSelector,
  MAX_SELECTOR_LENGTH,
  parseRequirements,
  SelectorError,
} from '../../crds/kubernetes/selector-syntax.ts'
import { badRequest } from './errors.ts'

const MAX_SHOWN_LENGTH = 200

export interface FieldRequirement {
  readonly path: string
  readonly value: string
  readonly equal: boolean
}

export type FieldSelector = readonly FieldRequirement[]

/** `metadata.name=web,spec.machineName!=m1`, with `\\,` `\\=` `\\\\` in values; only the kind's selectable fields. */
export function parseFieldSelector(text: string, kind: Kind): FieldSelector {
  if (text.length > MAX_SELECTOR_LENGTH) throw badRequest('field selector is too long')
  return (text.match(TERM) ?? []).map((term) => parseField(term, text, kind))
}

/** Matches up to the next unescaped comma. */
const TERM = /(?:\\.|[^,\\])+|\\$/g

function parseField(term: string, text: string, kind: Kind): FieldRequirement {
  const match = /^([^=!]+)(==|=|!=)((?:\\[,=\\]|[^,=\\])*)$/.exec(term)
  if (!match) throw badRequest(`invalid selector: '${truncate(text)}'; can't understand '${truncate(term)}'`)
  const path = (match[1] ?? '').trim()
  if (!selectablePaths(kind).includes(path)) throw badRequest(`field label not supported: ${path}`)
  const value = (match[3] ?? '').replace(/\\(.)/g, '$1')
  return { path, value: kind.fieldValueAliases?.[`${path}=${value}`] ?? value, equal: match[2] !== '!=' }
}

function truncate(text: string): string {
  return text.length > MAX_SHOWN_LENGTH ? `${text.slice(0, MAX_SHOWN_LENGTH)}…` : text
}

/** In the order in which the watch cache keeps their values. */
export function selectablePaths(kind: Kind): readonly string[] {
  return ['metadata.name', 'metadata.namespace', ...kind.selectableFields]
}

/** Throws 400. */
export function parseLabelSelector(text: string): LabelSelector {
  try {
    return parseRequirements(text)
  } catch (error) {
    throw error instanceof SelectorError ? badRequest(error.message) : error
  }
}
