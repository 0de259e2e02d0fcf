/** get, list and watch. */

import type { Kind } from '../../../crds/kind/kind.ts'
import { warningHeaders } from '../../../lib/http/warning-headers.ts'
import { transformFormat } from '../../registry/changes.ts'
import { selectsConvertedFields } from '../../registry/conversion.ts'
import type { RenderedObject } from '../../registry/entry.ts'
import { internal, notFound, StatusError } from '../../registry/errors.ts'
import { type ListOptions, list as listEntries, waitForRevision } from '../../registry/list.ts'
import { toScale } from '../../registry/scale.ts'
import { PARTIAL_KIND, tableHead, tableWriter } from '../../registry/table.ts'
import { watch as watchEntries } from '../../registry/watch.ts'
import { type Call, formatFor, formatOf, map, objectRefOf, redacted, redactorFor } from '../call.ts'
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
} from '../reply.ts'
import type { Caller } from '../request.ts'
import { getMirror, listMirrors } from './mirrors.ts'
import type { WatchOutput } from './watches.ts'

/**
 * A read without a resourceVersion must include the writes of all servers. A continued list keeps the version of its
 * first page.
 */
async function ensureFresh({ registry, query }: Pick<Call, 'registry' | 'query'>): Promise<void> {
  if (!query.get('resourceVersion') && !query.get('continue')) await registry.cacheSync.ensure()
}

export async function get(call: Call): Promise<void> {
  const version = parseVersion(call.query.get('resourceVersion'))
  await ensureFresh(call)
  if (version !== undefined) await waitForRevision(call.registry, version)
  const { metricsFor } = call.target.kind
  const found = await (metricsFor ? getMeasured(call, metricsFor) : (getMirror(call) ?? getStored(call)))
  const entry = redactorFor(call, call.request.record.caller)?.(found) ?? found
  if (call.target.subresource === 'scale') sendBytes(call.reply, 200, toScale(call.target.kind, entry.bytes))
  else sendBytes(call.reply, 200, formatOf(call).render(entry))
}

/** Metadata is the same in all versions, so a metadata-only read does not call a conversion webhook. */
function getStored(call: Call): RenderedObject | Promise<RenderedObject> {
  const entry = call.registry.get(objectRefOf(call))
  const needsConversion = entry.storedAs !== undefined && negotiate(call.request.headers.accept) !== 'partial'
  return needsConversion ? call.registry.conversion.entry(call.target.kind, entry) : entry
}

/** Serves a get in `metrics.k8s.io`. Throws 404 if there are no metrics. */
async function getMeasured(call: Call, measuredKind: Kind): Promise<RenderedObject> {
  const { kind } = call.target
  const place = { ...objectRefOf(call), kind: measuredKind }
  const [measured] = await call.resourceMetrics.measure(kind, [call.registry.get(place)])
  if (measured === undefined) throw notFound(kind, place.name)
  return measured
}

export async function list(call: Call): Promise<void> {
  const { registry, query, target, reply, request } = call
  const { kind } = target
  const form = negotiate(request.headers.accept)
  await ensureFresh(call)
  const options = parseListOptions(query, target)
  const listStored = (selected: ListOptions) => listEntries(registry, kind.metricsFor ?? kind, selected)
  const needsConversion = form === 'partial' ? selectsConvertedFields(kind, options) : kind.needsWebhook
  const listed = await (needsConversion ? registry.conversion.list(kind, options, listStored) : listStored(options))
  const { version, continueToken, remaining } = listed
  const entries = kind.metricsFor
    ? await call.resourceMetrics.measure(kind, listed.entries)
    : redacted(call, listed.entries)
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
    const pieces = map(entries, formatOf(call).render)
    await sendList(reply, head, mirrors ? [...pieces, ...mirrors.objects] : pieces, ']}\n')
  }
}

export function watch(call: Call): Promise<void> {
  const { raw } = call.reply
  return streamWatch(call, call.request.record.caller, call.request.headers.accept, () => {
    // Clients wait for the headers before they start reading events.
    call.reply.hijack()
    raw.writeHead(200, { 'content-type': JSON_TYPE, 'cache-control': CACHE_CONTROL })
    raw.flushHeaders()
    return raw
  })
}

/** `open` is called after validation. Later errors are sent as events. */
export async function streamWatch(
  call: Pick<Call, 'registry' | 'access' | 'streams' | 'target' | 'query'>,
  caller: Caller | undefined,
  accept: string | undefined,
  open: () => WatchOutput | Promise<WatchOutput>,
): Promise<void> {
  const { registry, query, target, streams } = call
  if (wantsYaml(accept)) throw notAcceptable()
  const parameters = parseWatch(query, target)
  const redact = redactorFor(call, caller)
  const format = redact ? transformFormat(formatFor(call, accept), redact) : formatFor(call, accept)
  let sentVersion: (() => bigint) | undefined
  const version = () => sentVersion?.() ?? registry.feed.revision
  const isMetadataOnly = negotiate(accept) === 'partial'
  const kind = isMetadataOnly ? PARTIAL_KIND : target.kind
  await ensureFresh(call)
  const stream = streams.open(await open(), { ...parameters, kind, version })
  const after = parameters.after === 'now' ? version() : parameters.after
  const closed = new AbortController()
  streams.whenClosed(stream, () => closed.abort())
  try {
    const ended = () => stream.end()
    const failed = (error: unknown) => stream.end(errorEventLine(error instanceof StatusError ? error : internal()))
    const options = { ...parameters.filter, after, format, isMetadataOnly, ended, failed, signal: closed.signal }
    const subscription = await watchEntries(registry, target.kind, options, (line) => stream.send(line))
    sentVersion = subscription.sentVersion
    streams.whenClosed(stream, subscription.cancel)
    await stream.begin(subscription.initial, subscription.version)
    if (parameters.initialEventsEnd) stream.bookmark({ 'k8s.io/initial-events-end': 'true' })
  } catch (error) {
    if (error === closed.signal.reason) return
    // Errors are now events. A client-node informer lists again only after the code 410.
    if (!(error instanceof StatusError)) throw error
    stream.end(errorEventLine(error))
  }
}

export function errorEventLine({ status }: StatusError): Buffer {
  return Buffer.from(`${JSON.stringify({ type: 'ERROR', object: status })}\n`)
}
