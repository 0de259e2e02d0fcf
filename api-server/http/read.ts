/**
 * get, list, watch. Of kinds whose definition names a conversion webhook none is asked here: whatever can be done
 * without is done, and the rest is refused, which is showing an object in a version that it is not stored in, and
 * taking one in such a version.
 */

import { type Kind, qualifiedResource } from '../../crds/kind.ts'
import type { Rendered } from '../registry/entry.ts'
import { notFound, StatusError } from '../registry/errors.ts'
import { list as listEntries, waitUntil } from '../registry/list.ts'
import type { Registry } from '../registry/registry.ts'
import { toScale } from '../registry/scale.ts'
import { PARTIAL_FORMAT, PARTIAL_KIND, tableHead, tableWriter } from '../registry/table.ts'
import { watch as watchEntries } from '../registry/watch.ts'
import { type Call, formatFor, formatOf, map, placeOf } from './call.ts'
import { getMirror, listMirrors } from './mirrors.ts'
import { parseListOptions, parseVersion, parseWatch } from './parameters.ts'
import {
  CACHE_CONTROL,
  JSON_TYPE,
  negotiate,
  notAcceptable,
  parseInclude,
  sendBytes,
  sendPieces,
  wantsYaml,
  warningHeaders,
} from './reply.ts'
import type { ResourceRequest, Verb } from './request.ts'
import type { WatchOutput } from './watches.ts'

/** Without a resourceVersion the newest is meant, whichever server wrote it; a page goes on from its first one. */
async function beFresh({ registry, query }: Pick<Call, 'registry' | 'query'>): Promise<void> {
  if (!query.get('resourceVersion') && !query.get('continue')) await registry.fresh.ensure()
}

export async function get(call: Call): Promise<void> {
  const version = parseVersion(call.query.get('resourceVersion'))
  await beFresh(call)
  if (version !== undefined) await waitUntil(call.registry, version)
  const entry = (await getMeasured(call)) ?? getMirror(call) ?? call.registry.get(placeOf(call))
  if (call.target.subresource === 'scale') sendBytes(call.reply, 200, toScale(call.target.kind, entry.bytes))
  else sendBytes(call.reply, 200, formatOf(call).render(entry))
}

/** What an object uses, where the request is about that. Throws 404 where its machine does not tell. */
async function getMeasured(call: Call): Promise<Rendered | undefined> {
  const { kind } = call.target
  if (kind.measures === undefined) return undefined
  const place = { ...placeOf(call), kind: kind.measures }
  const [measured] = await call.load.measure(kind, [call.registry.get(place)])
  if (measured === undefined) throw notFound(kind, place.name)
  return measured
}

export async function list(call: Call): Promise<void> {
  const { registry, query, target, reply, request } = call
  const { kind } = target
  const form = negotiate(request.headers.accept)
  await beFresh(call)
  const listed = await listEntries(registry, kind.measures ?? kind, parseListOptions(query, target))
  const { version, continueToken, remaining } = listed
  const entries = kind.measures ? await call.load.measure(kind, listed.entries) : listed.entries
  const metadata = {
    resourceVersion: String(version),
    ...(continueToken && { continue: continueToken }),
    ...(remaining !== undefined && { remainingItemCount: remaining }),
  }
  if (form === 'table') {
    const include = parseInclude(query.get('includeObject'))
    const now = new Date()
    await sendPieces(
      reply,
      tableHead(kind, metadata),
      map(entries, (entry) => tableWriter(kind).row(entry, include, now)),
      ']}\n',
    )
  } else {
    const { kind: type, apiVersion } = form === 'partial' ? PARTIAL_KIND : kind
    const head = `{"kind":"${type}List","apiVersion":"${apiVersion}","metadata":${JSON.stringify(metadata)},"items":[`
    const mirrors =
      kind.mirror === undefined || form === 'partial' || continueToken ? undefined : await listMirrors(call)
    if (mirrors && mirrors.warnings.length > 0)
      reply.raw.setHeader('warning', warningHeaders(mirrors.warnings).warning ?? [])
    const pieces = map(entries, (entry) => (form === 'partial' ? PARTIAL_FORMAT.render(entry) : entry.bytes))
    await sendPieces(reply, head, mirrors ? [...pieces, ...mirrors.objects] : pieces, ']}\n')
  }
}

export function watch(call: Call): Promise<void> {
  const { raw } = call.reply
  return watchInto(call, call.request.headers.accept, () => {
    // At once: clients wait for the head before anything else.
    call.reply.hijack()
    raw.writeHead(200, { 'content-type': JSON_TYPE, 'cache-control': CACHE_CONTROL })
    raw.flushHeaders()
    return raw
  })
}

/** `open` is called once nothing can be refused any more: from then on errors are events. */
export async function watchInto(
  call: Pick<Call, 'registry' | 'streams' | 'target' | 'query'>,
  accept: string | undefined,
  open: () => WatchOutput | Promise<WatchOutput>,
): Promise<void> {
  const { registry, query, target, streams } = call
  if (wantsYaml(accept)) throw notAcceptable()
  const parameters = parseWatch(query, target)
  const format = formatFor(call, accept)
  const version = () => registry.feed.revision
  const kind = format === PARTIAL_FORMAT ? PARTIAL_KIND : target.kind
  await beFresh(call)
  const stream = streams.open(await open(), { ...parameters, kind, version })
  const needsConversion = target.kind.needsWebhook && target.kind.apiVersion !== target.kind.storedAs
  const after = parameters.after === 'now' ? version() : parameters.after
  try {
    const options = { ...parameters.filter, after, format, ended: () => stream.end() }
    const subscription = await watchEntries(registry, target.kind, options, (line) => {
      // Nothing was there to be converted when it began.
      if (needsConversion) stream.end(errorLine(conversionNeeded(target.kind, target.kind.storedAs)))
      else stream.send(line)
    })
    streams.whenClosed(stream, subscription.cancel)
    await stream.begin(subscription.initial, subscription.version)
    if (parameters.initialEventsEnd) stream.bookmark({ 'k8s.io/initial-events-end': 'true' })
  } catch (error) {
    // Once a watch has begun its errors are events; anything but 410 would stop a client-node informer for good.
    if (!(error instanceof StatusError)) throw error
    stream.end(errorLine(error))
  }
}

export function errorLine({ status }: StatusError): Buffer {
  return Buffer.from(`${JSON.stringify({ type: 'ERROR', object: status })}\n`)
}

/** The request as it can be served. Throws 501 where it needs a conversion. */
export function withoutConversion(
  registry: Registry,
  verb: Verb,
  target: ResourceRequest,
  accept: string | undefined,
): ResourceRequest {
  const { kind } = target
  if (!kind.needsWebhook) return target
  // Metadata are the same in every version: whoever deletes, or asks for them alone, is served from the stored one.
  const isAboutMetadata = verb === 'delete' || verb === 'deletecollection' || negotiate(accept) === 'partial'
  const stored = isAboutMetadata ? storedKind(registry, kind) : undefined
  if (stored) return { ...target, kind: stored }
  const writes = verb === 'create' || verb === 'update' || verb === 'patch'
  if (writes && kind.apiVersion !== kind.storedAs) throw conversionNeeded(kind, kind.storedAs)
  const other = storedOtherwise(registry, target)
  if (other !== undefined) throw conversionNeeded(kind, other)
  return target
}

function storedKind({ feed }: Registry, { group, plural, storedAs }: Kind): Kind | undefined {
  return feed.kinds.find(group, storedAs.slice(group.length + 1), plural)
}

/** The version of an object that the request is about and that is stored in another one than it asks for. */
function storedOtherwise({ feed }: Registry, { kind, namespace, name }: ResourceRequest): string | undefined {
  for (const entry of feed.cache(kind).entries.from(''))
    if (
      entry.storedAs !== undefined &&
      (namespace === undefined || entry.namespace === namespace) &&
      (name === undefined || entry.name === name)
    )
      return entry.storedAs
  return undefined
}

function conversionNeeded(kind: Kind, storedAs: string): StatusError {
  const why = `${qualifiedResource(kind)} are stored as ${storedAs}: ${kind.apiVersion} would need their definition's conversion webhook, which is not asked here; use ${storedAs}`
  return new StatusError(501, 'NotImplemented', why)
}
