/**
 * get, list and watch. Conversion webhooks are never called: a request that would read or write an object in a version
 * other than its storage version is rejected.
 */

import { type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import type { Rendered } from '../../registry/entry.ts'
import { notFound, StatusError } from '../../registry/errors.ts'
import { list as listEntries, waitForRevision } from '../../registry/list.ts'
import type { Registry } from '../../registry/registry.ts'
import { toScale } from '../../registry/scale.ts'
import { PARTIAL_FORMAT, PARTIAL_KIND, tableHead, tableWriter } from '../../registry/table.ts'
import { watch as watchEntries } from '../../registry/watch.ts'
import { type Call, formatFor, formatOf, map, objectRefOf } from '../call.ts'
import { parseListOptions, parseVersion, parseWatch } from '../parameters.ts'
import {
  CACHE_CONTROL,
  JSON_TYPE,
  negotiate,
  notAcceptable,
  parseInclude,
  sendBytes,
  sendList,
  wantsYaml,
  warningHeaders,
} from '../reply.ts'
import type { ResourceRequest, Verb } from '../request.ts'
import { getMirror, listMirrors } from './mirrors.ts'
import type { WatchOutput } from './watches.ts'

/**
 * A read without a resourceVersion must include the writes of all servers. A continued list keeps the version of its
 * first page.
 */
async function ensureFresh({ registry, query }: Pick<Call, 'registry' | 'query'>): Promise<void> {
  if (!query.get('resourceVersion') && !query.get('continue')) await registry.fresh.ensure()
}

export async function get(call: Call): Promise<void> {
  const version = parseVersion(call.query.get('resourceVersion'))
  await ensureFresh(call)
  if (version !== undefined) await waitForRevision(call.registry, version)
  const entry = (await getMeasured(call)) ?? getMirror(call) ?? call.registry.get(objectRefOf(call))
  if (call.target.subresource === 'scale') sendBytes(call.reply, 200, toScale(call.target.kind, entry.bytes))
  else sendBytes(call.reply, 200, formatOf(call).render(entry))
}

/** Serves a get in `metrics.k8s.io`; returns undefined for other kinds. Throws 404 if there are no metrics. */
async function getMeasured(call: Call): Promise<Rendered | undefined> {
  const { kind } = call.target
  if (kind.measures === undefined) return undefined
  const place = { ...objectRefOf(call), kind: kind.measures }
  const [measured] = await call.load.measure(kind, [call.registry.get(place)])
  if (measured === undefined) throw notFound(kind, place.name)
  return measured
}

export async function list(call: Call): Promise<void> {
  const { registry, query, target, reply, request } = call
  const { kind } = target
  const form = negotiate(request.headers.accept)
  await ensureFresh(call)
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
    await sendList(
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
    await sendList(reply, head, mirrors ? [...pieces, ...mirrors.objects] : pieces, ']}\n')
  }
}

export function watch(call: Call): Promise<void> {
  const { raw } = call.reply
  return watchInto(call, call.request.headers.accept, () => {
    // Clients wait for the headers before they start reading events.
    call.reply.hijack()
    raw.writeHead(200, { 'content-type': JSON_TYPE, 'cache-control': CACHE_CONTROL })
    raw.flushHeaders()
    return raw
  })
}

/** `open` is called after validation. Later errors are sent as events. */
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
  await ensureFresh(call)
  const stream = streams.open(await open(), { ...parameters, kind, version })
  const needsConversion = target.kind.needsWebhook && target.kind.apiVersion !== target.kind.storedAs
  const after = parameters.after === 'now' ? version() : parameters.after
  try {
    const options = { ...parameters.filter, after, format, ended: () => stream.end() }
    const subscription = await watchEntries(registry, target.kind, options, (line) => {
      // No object needed conversion when the watch started.
      if (needsConversion) stream.end(errorLine(conversionNeeded(target.kind, target.kind.storedAs)))
      else stream.send(line)
    })
    streams.whenClosed(stream, subscription.cancel)
    await stream.begin(subscription.initial, subscription.version)
    if (parameters.initialEventsEnd) stream.bookmark({ 'k8s.io/initial-events-end': 'true' })
  } catch (error) {
    // Errors are now events. Any code other than 410 permanently stops a client-node informer.
    if (!(error instanceof StatusError)) throw error
    stream.end(errorLine(error))
  }
}

export function errorLine({ status }: StatusError): Buffer {
  return Buffer.from(`${JSON.stringify({ type: 'ERROR', object: status })}\n`)
}

/** Returns a target that can be served without conversion, or throws 501. */
export function withoutConversion(
  registry: Registry,
  verb: Verb,
  target: ResourceRequest,
  accept: string | undefined,
): ResourceRequest {
  const { kind } = target
  if (!kind.needsWebhook) return target
  // Metadata is the same in all versions, so deletes and metadata-only reads use the storage version.
  const isAboutMetadata = verb === 'delete' || verb === 'deletecollection' || negotiate(accept) === 'partial'
  const stored = isAboutMetadata ? storedKind(registry, kind) : undefined
  if (stored) return { ...target, kind: stored }
  const writes = verb === 'create' || verb === 'update' || verb === 'patch'
  if (writes && kind.apiVersion !== kind.storedAs) throw conversionNeeded(kind, kind.storedAs)
  const other = findOtherStoredVersion(registry, target)
  if (other !== undefined) throw conversionNeeded(kind, other)
  return target
}

function storedKind({ feed }: Registry, { group, plural, storedAs }: Kind): Kind | undefined {
  return feed.kinds.find(group, storedAs.slice(group.length + 1), plural)
}

/** The stored version of a matching object, if it differs from the requested version. */
function findOtherStoredVersion({ feed }: Registry, { kind, namespace, name }: ResourceRequest): string | undefined {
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
  const why = `${qualifiedResource(kind)} are stored as ${storedAs}: ${kind.apiVersion} requires a conversion webhook, which is not supported; use ${storedAs}`
  return new StatusError(501, 'NotImplemented', why)
}
