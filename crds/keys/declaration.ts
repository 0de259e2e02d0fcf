/**
 * What is declared about each `flotilla.dev/` key. A file of this directory exports the keys of one subject as string
 * constants, and their declarations from a function, so a bundle that only uses the keys omits the declarations.
 */
import type { ValueFormat } from './formats.ts'

/** For code that treats all keys alike. Keys under a subdomain, such as `ingress.flotilla.dev/`, lack it. */
export const KEY_PREFIX = 'flotilla.dev/'

/** `command` includes the console. */
export type Writer = 'user' | 'command' | 'server' | 'controller' | 'agent'

/**
 * What `undo` does with a key:
 * - `restore`: it returns to its earlier value.
 * - `keep`: it keeps its current value, and a recreated object gets the earlier one. Only for PersistentVolumes.
 * - `forget`: it keeps its current value, and a recreated object lacks it, because an old value must never be written.
 * - `none`: the objects that carry it have no history.
 */
export type UndoRule = 'restore' | 'keep' | 'forget' | 'none'

export interface KeyDeclaration {
  /** A key that ends with `/` is a prefix, which declares all keys that have no declaration of their own. */
  readonly key: string
  /** An `identifier` is the value of a field, such as the type of a Secret. */
  readonly type: 'annotation' | 'label' | 'finalizer' | 'taint' | 'condition' | 'identifier'
  /** The kinds that carry it. `Pod` includes pod templates, and `Machine` includes its Node. */
  readonly on: readonly string[]
  readonly writers: readonly Writer[]
  readonly value?: ValueFormat
  /** Absent where the key is not part of an object's metadata. */
  readonly undo?: UndoRule
  /** Whether the stability promise covers the key. The manual may name only these. */
  readonly isPublic?: boolean
  /** One sentence of Markdown. For a boolean, the meaning of `true`. */
  readonly description: string
}

type Traits = Pick<KeyDeclaration, 'on' | 'writers' | 'isPublic'>
type ValueTraits = Traits & { readonly value: ValueFormat }

export function annotation(key: string, traits: ValueTraits & { undo: UndoRule }, description: string): KeyDeclaration {
  return { key, type: 'annotation', ...traits, description }
}

export function label(key: string, traits: ValueTraits, description: string): KeyDeclaration {
  return { key, type: 'label', ...traits, undo: 'restore', description }
}

export function dockerLabel(key: string, traits: ValueTraits, description: string): KeyDeclaration {
  return { key, type: 'label', ...traits, description }
}

export function finalizer(key: string, traits: Traits, description: string): KeyDeclaration {
  return { key, type: 'finalizer', ...traits, undo: 'forget', description }
}

export function taint(key: string, traits: ValueTraits, description: string): KeyDeclaration {
  return { key, type: 'taint', ...traits, description }
}

export function condition(key: string, traits: Traits, description: string): KeyDeclaration {
  return { key, type: 'condition', ...traits, description }
}

export function identifier(key: string, traits: Traits, description: string): KeyDeclaration {
  return { key, type: 'identifier', ...traits, description }
}
