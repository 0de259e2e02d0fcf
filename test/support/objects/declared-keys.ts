/** Compares the `flotilla.dev/` keys that a component has written with their declarations. */
import type { KeyDeclaration } from '../../../crds/keys/declaration.ts'
import { TEXT_FORMATS } from '../../../crds/keys/formats.ts'
import { findDeclarations } from '../../../crds/keys/index.ts'
import * as acme from '../../../crds/keys/json/acme.ts'
import * as backups from '../../../crds/keys/json/backups.ts'
import * as compose from '../../../crds/keys/json/compose.ts'
import * as containers from '../../../crds/keys/json/containers.ts'
import * as guards from '../../../crds/keys/json/guards.ts'
import * as images from '../../../crds/keys/json/images.ts'
import type { JsonKey } from '../../../crds/keys/json/key.ts'
import * as server from '../../../crds/keys/json/server.ts'
import * as workloads from '../../../crds/keys/json/workloads.ts'
import type { Metadata } from '../../../crds/kind/kind.ts'

type KeyedMetadata = Pick<Metadata, 'annotations' | 'labels' | 'finalizers'>

export interface KeyedObject {
  readonly kind: string
  readonly metadata?: KeyedMetadata
  readonly spec?: unknown
}

const JSON_EXPORTS = { ...acme, ...backups, ...compose, ...containers, ...guards, ...images, ...server, ...workloads }
export const JSON_KEYS: readonly JsonKey<unknown>[] = Object.values(JSON_EXPORTS).filter(
  (exported) => typeof exported === 'object',
)

const OWN_KEY = /^(?:[a-z-]+\.)?flotilla\.dev\//

function hasFormat({ key, value: format = 'text' }: KeyDeclaration, value: string): boolean {
  if (typeof format !== 'string') return format.includes(value)
  if (format === 'json') return JSON_KEYS.find((json) => json.key === key)?.parse(value) !== undefined
  return format === 'text' || TEXT_FORMATS[format].pattern.test(value)
}

function checkKey(kind: string, type: KeyDeclaration['type'], key: string, value: string): string[] {
  if (!OWN_KEY.test(key)) return []
  const declaration = findDeclarations(key).find(
    (each) => each.type === type && (each.on.includes(kind) || each.on.includes('any kind')),
  )
  if (declaration === undefined) return [`the ${type} ${key} is not declared for a ${kind}`]
  return hasFormat(declaration, value) ? [] : [`the ${type} ${key} of a ${kind} has the undeclared value "${value}"`]
}

/** Includes the object's pod template. */
export function listKeyViolations({ kind, metadata = {}, spec }: KeyedObject): string[] {
  const { annotations = {}, labels = {}, finalizers = [] } = metadata
  const { template } = (spec ?? {}) as { readonly template?: { readonly metadata?: KeyedMetadata } }
  return [
    ...Object.entries(annotations).flatMap(([key, value]) => checkKey(kind, 'annotation', key, value)),
    ...Object.entries(labels).flatMap(([key, value]) => checkKey(kind, 'label', key, value)),
    ...finalizers.flatMap((key) => checkKey(kind, 'finalizer', key, '')),
    ...(template ? listKeyViolations({ ...template, kind: 'Pod' }) : []),
  ]
}
