/** Pruning and defaulting, which run before validation. */
import { childOf, type SchemaNode } from './node.ts'

/** Further unknown fields are removed without being reported. */
const MAX_REPORTED_PATHS = 1000

const ENVELOPE: ReadonlySet<string> = new Set(['apiVersion', 'kind', 'metadata'])

/** Removes unknown fields in place and returns their paths. */
export function prune(object: Record<string, unknown>, root: SchemaNode): string[] {
  const removed: string[] = []
  pruneObject(object, { ...root, embedded: true }, '', removed)
  return removed
}

/** Adds the paths removed to `removed`, up to the bound. */
export function pruneValue(value: unknown, node: SchemaNode | undefined, path: string, removed: string[]): void {
  if (Array.isArray(value)) pruneList(value, node, path, removed)
  else if (value !== null && typeof value === 'object')
    pruneObject(value as Record<string, unknown>, node, path, removed)
}

function pruneObject(
  value: Record<string, unknown>,
  node: SchemaNode | undefined,
  path: string,
  removed: string[],
): void {
  for (const key of Object.keys(value)) {
    if (node?.embedded && ENVELOPE.has(key)) continue
    const below = path === '' ? key : `${path}.${key}`
    const known = node?.properties.get(key)
    if (known) pruneValue(value[key], known, below, removed)
    else if (node?.additional) pruneAdditional(value[key], node, below, removed)
    else if (!node?.preserve) {
      delete value[key]
      if (removed.length < MAX_REPORTED_PATHS) removed.push(below)
    }
  }
}

/** Values under `additionalProperties: true` are never pruned. */
function pruneAdditional(value: unknown, node: SchemaNode, path: string, removed: string[]): void {
  if (node.additional && node.additional !== true) pruneValue(value, node.additional, path, removed)
}

function pruneList(list: unknown[], node: SchemaNode | undefined, path: string, removed: string[]): void {
  // A list without an item schema is left for validation to reject.
  if (!node?.items) return
  const items = node.preserve ? { ...node.items, preserve: true } : node.items
  for (const [index, item] of list.entries()) {
    if (item !== null && typeof item === 'object') pruneValue(item, items, `${path}[${index}]`, removed)
  }
}

/**
 * Fills defaults top down, including within defaulted values. A non-nullable null is replaced by the default, or
 * removed.
 */
export function fillDefaults(value: unknown, node: SchemaNode | undefined): void {
  if (!node || value === null || typeof value !== 'object') return
  if (Array.isArray(value)) fillList(value, node.items)
  else fillObject(value as Record<string, unknown>, node)
}

function fillObject(value: Record<string, unknown>, node: SchemaNode): void {
  for (const [name, child] of node.properties) {
    if (child.defaultValue !== undefined && !Object.hasOwn(value, name))
      value[name] = structuredClone(child.defaultValue)
  }
  for (const key of Object.keys(value)) {
    const child = childOf(node, key)
    if (value[key] === null && child && !child.nullable) replaceNull(value, key, child)
    // Do not read a removed key: `__proto__` would then resolve to the shared prototype.
    if (Object.hasOwn(value, key)) fillDefaults(value[key], child)
  }
}

function replaceNull(value: Record<string, unknown>, key: string, child: SchemaNode): void {
  if (child.defaultValue === undefined) delete value[key]
  else value[key] = structuredClone(child.defaultValue)
}

function fillList(list: unknown[], items: SchemaNode | undefined): void {
  if (!items) return
  for (const [index, item] of list.entries()) {
    if (item === null && !items.nullable && items.defaultValue !== undefined)
      list[index] = structuredClone(items.defaultValue)
    fillDefaults(list[index], items)
  }
}
