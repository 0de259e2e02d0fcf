/**
 * Get, list and eviction of mirrors, which are virtual objects served alongside stored ones (`Mirror` in crds/kind/kind.ts).
 */

import type { ApiObject, Kind, Mirror, StoredObjectReader } from '../../../crds/kind/kind.ts'
import { matchesLabels } from '../../../crds/kubernetes/selector-syntax.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import { objectOf, type RenderedObject } from '../../registry/entry.ts'
import { notFound, StatusError } from '../../registry/errors.ts'
import { list } from '../../registry/list.ts'
import type { ObjectLocation, Registry } from '../../registry/registry.ts'
import { authorOf, type Call, objectRefOf } from '../call.ts'
import type { Guard } from '../filters/access.ts'
import { parseFilter } from '../parameters.ts'
import type { Verb } from '../request.ts'

/** Returns undefined if the target is not a mirror. Throws 403, or 404 if the source does not exist. */
export function getMirror(call: Call): RenderedObject | undefined {
  const mirror = findTargetMirror(call)
  if (mirror === undefined) return undefined
  const { kind, name } = call.target
  const place = sourceOf(mirror, call)
  authorize(call, 'get', place)
  const source = call.registry.find(place)
  const shown = source && mirror.project(objectOf(source))
  if (source === undefined || shown === undefined) throw notFound(kind, name ?? '')
  return { version: source.version, bytes: Buffer.from(toJson(shown)) }
}

interface ListedMirrors {
  readonly objects: readonly Buffer[]
  readonly warnings: readonly string[]
}

/** Returns undefined if the list includes no mirrors. Throws 403. */
export async function listMirrors(call: Call): Promise<ListedMirrors | undefined> {
  const { registry, target, query } = call
  const { mirror } = target.kind
  if (mirror?.listByField === undefined || target.namespace !== undefined || !isShown(mirror, call)) return undefined
  const { field, list } = mirror.listByField
  const { labels = [], fields = [] } = parseFilter(query, target.kind, target)
  const value = fields.find(({ path, equal }) => path === field && equal)?.value
  if (!value || fields.length > 1) return undefined
  authorize(call, 'list', sourceOf(mirror, call))
  const { objects, warnings } = await list(value, storedIn(registry))
  const selected = objects.filter(({ metadata }) => matchesLabels(labels, metadata.labels))
  return { objects: selected.map((object) => Buffer.from(toJson(object))), warnings }
}

/**
 * Requests eviction of a mirror's source, which needs permission to patch the source. Returns whether the target was a
 * mirror. Throws 403, 404, or 429 if the source cannot be evicted.
 */
export async function evictMirror(call: Call, dryRun: boolean): Promise<boolean> {
  const { registry, target } = call
  const mirror = findTargetMirror(call)
  if (mirror?.eviction === undefined) return false
  const { evictionBlocker, request } = mirror.eviction
  const place = sourceOf(mirror, call)
  const { kind, name } = place
  const guard = authorize(call, 'patch', place)
  await registry.cacheSync.ensure()
  const source = registry.find(place)
  if (source === undefined) throw notFound(target.kind, name)
  const stored = storedIn(registry)
  const blocker = await evictionBlocker(objectOf(source), stored)
  if (blocker !== undefined)
    throw new StatusError(429, 'TooManyRequests', `Cannot evict ${kind.singular} ${name}: ${blocker}`)
  const change = (current: ApiObject): ApiObject => {
    const marked = request(current, stored, dryRun)
    if (marked === undefined) throw notFound(target.kind, name)
    return marked
  }
  await registry.update(place, change, undefined, { dryRun, guard, author: authorOf(call) })
  return true
}

/** Returns undefined if the target is not a mirror or is hidden from this client. */
function findTargetMirror(call: Call): Mirror | undefined {
  const { kind, namespace, name } = call.target
  const { mirror } = kind
  if (mirror === undefined || namespace !== mirror.namespace || name === undefined) return undefined
  return isShown(mirror, call) && call.registry.find(objectRefOf(call)) === undefined ? mirror : undefined
}

function isShown({ command }: Mirror, { request }: Call): boolean {
  return command === undefined || request.headers['kubectl-command'] === command
}

function sourceOf({ source }: Mirror, { target: { kind, name = '' } }: Call): ObjectLocation {
  return typeof source === 'string' ? { kind, namespace: source, name } : { kind: source, namespace: undefined, name }
}

/** A source of another kind is authorized separately. Throws 403. */
function authorize({ access, request, target }: Call, verb: Verb, { kind, name }: ObjectLocation): Guard | undefined {
  if (kind === target.kind) return undefined
  const source = { kind, namespace: undefined, name: name || undefined, subresource: undefined, watchPath: false }
  return access.authorize(request.raw, verb, source)
}

function storedIn(registry: Registry): StoredObjectReader {
  return {
    find: (kind: Kind, name) => {
      const entry = registry.find({ kind, namespace: undefined, name })
      return entry && objectOf(entry)
    },
    list: async (kind, path, value) => {
      const { entries } = await list(registry, kind, { fields: [{ path, value, equal: true }] })
      return entries.map(objectOf)
    },
  }
}
