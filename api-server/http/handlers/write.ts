/** create, update, delete and deletecollection, and the request and response handling that all writes share. */
import { CONTROLLERS_USER } from '../../../crds/access/identity.ts'
import { type ApiObject, type Kind, qualifiedResource } from '../../../crds/kind/kind.ts'
import { recordAt } from '../../../crds/kind/record.ts'
import { cloneJson } from '../../../lib/encoding/clone-json.ts'
import { warningHeaders } from '../../../lib/http/warning-headers.ts'
import { batches } from '../../../lib/util/batches.ts'
import { deleteWithTombstone } from '../../pki/rejected-machines.ts'
import { selectsConvertedFields } from '../../registry/conversion.ts'
import { type Entry, objectOf } from '../../registry/entry.ts'
import {
  ignoreStatus,
  methodNotAllowed,
  type Status,
  StatusError,
  unsupportedMediaType,
} from '../../registry/errors.ts'
import { type ListOptions, list as listEntries } from '../../registry/list.ts'
import { rejectProtectedNamespace, requireNamespace } from '../../registry/namespaces.ts'
import { alignWithPath, type Subresource } from '../../registry/prepare.ts'
import { fromScale, toScale } from '../../registry/scale.ts'
import type { WriteOptions, WriteResult } from '../../registry/writes.ts'
import { ACCEPTED, type Body, decodeBody, mediaTypeOf } from '../body.ts'
import { authorOf, type Call, formatOf, map, objectRefOf, redacted, redactorFor } from '../call.ts'
import { managerOfUserAgent, ownershipOf, parseDeleteOptions, parseListOptions, parseWrite } from '../parameters.ts'
import { dropsManagedFields, sendBytes, sendList, sendStatus } from '../reply.ts'
import { extractResourceVersion, type ResourceRequest } from '../request.ts'
import { evictMirror } from './mirrors.ts'

export async function bodyOf({ request, target }: Call, type = target.kind.kind): Promise<Body> {
  const mediaType = mediaTypeOf(request.headers['content-type'])
  // The patch handler checks its own media types.
  if (request.method !== 'PATCH' && !ACCEPTED.includes(mediaType)) throw unsupportedMediaType(ACCEPTED)
  return decodeBody(request.body, mediaType, type, request.limits)
}

/** The write options that depend on the caller and on the request's audit record. */
export function requesterOf(call: Call): Pick<WriteOptions, 'author' | 'client' | 'annotate' | 'isFromTemplate'> {
  const author = authorOf(call)
  const { record, headers } = call.request
  const program = headers['kubectl-command'] ?? headers['user-agent']
  return {
    author,
    client: program ? managerOfUserAgent(String(program)) : undefined,
    isFromTemplate: author?.user === CONTROLLERS_USER,
    annotate: (key, value) => {
      record.annotations = { ...record.annotations, [key]: value }
    },
  }
}

/** Lists the fields one by one: V8 is ten times slower at adding properties to a spread, and at reading the result. */
export function writeOptionsOf(
  call: Call,
  { duplicates, json }: Body,
  type: Parameters<typeof ownershipOf>[1],
): WriteOptions {
  const { author, client, isFromTemplate = false, annotate } = requesterOf(call)
  const ownership = ownershipOf(call, type)
  const { dryRun, checksRevert, fieldValidation } = parseWrite(call.query, type)
  const viaSubresource = type === 'CreateOptions' ? undefined : call.target.subresource
  const { guard } = call
  return {
    viaSubresource,
    author,
    client,
    isFromTemplate,
    annotate,
    duplicateFields: duplicates,
    bodyText: json,
    guard,
    ownership,
    dryRun,
    checksRevert,
    fieldValidation,
  }
}

export async function create(call: Call): Promise<void> {
  const { kind, namespace } = call.target
  if (kind.scope === 'Namespaced' && namespace === undefined) throw methodNotAllowed()
  await createFrom(call, await bodyOf(call))
}

async function createFrom(call: Call, body: Body): Promise<void> {
  const { registry, target } = call
  const { kind, namespace, name } = target
  const object = alignWithPath(kind, body.value, namespace, name)
  if (namespace !== undefined)
    requireNamespace(registry, kind, namespace, object.metadata.name ?? object.metadata.generateName ?? '')
  const written = await registry.create(kind, namespace, object, writeOptionsOf(call, body, 'CreateOptions'))
  await sendWritten(call, 201, written)
}

/** The resources that a PUT creates if they do not exist, as in Kubernetes. */
const CREATED_BY_PUT: ReadonlySet<string> = new Set([
  'endpoints',
  'events',
  'limitranges',
  'services',
  'events.events.k8s.io',
  'leases.coordination.k8s.io',
  'runtimeclasses.node.k8s.io',
  ...['clusterrolebindings', 'clusterroles', 'rolebindings', 'roles'].map(
    (plural) => `${plural}.rbac.authorization.k8s.io`,
  ),
])

/** A body with a UID or a resourceVersion refers to an object that existed, and must not bring it back. */
async function isCreatedByPut(call: Call, { value }: Body): Promise<boolean> {
  const { registry, target } = call
  if (target.subresource !== undefined || !CREATED_BY_PUT.has(qualifiedResource(target.kind))) return false
  const metadata = recordAt(value, 'metadata')
  if (metadata?.uid || metadata?.resourceVersion || registry.find(objectRefOf(call))) return false
  await registry.cacheSync.ensure()
  return registry.find(objectRefOf(call)) === undefined
}

export async function update(call: Call): Promise<void> {
  const { registry, target } = call
  const { kind, namespace, name } = target
  const body = await bodyOf(call)
  if (await isCreatedByPut(call, body))
    return await createFrom({ ...call, guard: call.access.authorize(call.request.raw, 'create', target) }, body)
  const { value } = body
  const change = (current: ApiObject): ApiObject => {
    if (target.subresource === 'scale') return fromScale(kind, current, value)
    const next = alignWithPath(kind, cloneJson(value), namespace, name)
    if (!kind.unconditionalUpdate && target.subresource === undefined && !next.metadata.resourceVersion)
      throw needsVersion(kind, name)
    return subresourceUpdater(target)?.(current, next) ?? next
  }
  const options = writeOptionsOf(call, body, 'UpdateOptions')
  const written = await registry.update(objectRefOf(call), change, subresourceOf(target), options)
  await sendWritten(call, 200, written)
}

function needsVersion(kind: Kind, name = ''): StatusError {
  const cause = {
    reason: 'FieldValueInvalid',
    message: 'Invalid value: 0x0: must be specified for an update',
    field: 'metadata.resourceVersion',
  }
  // Kubernetes uses the plural only in this error.
  const details = { name, ...(kind.group !== '' && { group: kind.group }), kind: kind.plural, causes: [cause] }
  return new StatusError(
    422,
    'Invalid',
    `${qualifiedResource(kind)} "${name}" is invalid: ${cause.field}: ${cause.message}`,
    details,
  )
}

export function subresourceOf(target: ResourceRequest): Subresource {
  return target.subresource === 'status' || partOf(target)?.parentField === 'status' ? 'status' : undefined
}

/** The merge function of a subresource that exposes the whole object, if the target is one. */
export function subresourceUpdater(target: ResourceRequest) {
  return partOf(target)?.applyUpdate
}

function partOf({ kind, subresource }: ResourceRequest) {
  return subresource === undefined ? undefined : kind.subresources.find(({ name }) => name === subresource)
}

export async function remove(call: Call): Promise<void> {
  const { registry, target, query, guard } = call
  const options = parseDeleteOptions(query, (await optionalBody(call)) ?? {})
  const place = objectRefOf(call)
  // kubectl drain --disable-eviction
  if (await evictMirror(call, options.dryRun === true)) return sendStatus(call.reply, SUCCESS)
  const entry = registry.get(place)
  rejectProtectedNamespace(target.kind, place.name)
  const { bytes, isRemoved, warnings } = await deleteWithTombstone(registry, place, {
    guard,
    ...options,
    ...requesterOf(call),
  })
  recordWrite(call, { bytes, name: place.name })
  const predictsEffects = options.dryRun && options.propagation !== 'Orphan'
  const effects = predictsEffects
    ? await call.predictEffects({ kind: target.kind, before: objectOf(entry), after: undefined })
    : []
  appendWarnings(call, [...warnings, ...effects])
  if (!isRemoved || target.kind.returnsDeletedObject) {
    sendBytes(call.reply, 200, renderResponse(call, bytes))
    return
  }
  const { uid } = objectOf({ bytes }).metadata
  const details = {
    name: place.name,
    ...(target.kind.group !== '' && { group: target.kind.group }),
    kind: target.kind.plural,
    ...(uid && { uid }),
  }
  sendStatus(call.reply, { ...SUCCESS, details })
}

function appendWarnings({ reply }: Call, warnings: readonly string[]): void {
  for (const warning of warningHeaders(warnings).warning ?? []) reply.raw.appendHeader('warning', warning)
}

export const SUCCESS: Status = { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Success' }

/** Number of concurrent deletes in a deletecollection. */
const DELETE_CONCURRENCY = 64

export async function removeAll(call: Call): Promise<void> {
  const { registry, target, query, reply, guard } = call
  const { kind } = target
  const options = parseDeleteOptions(query, (await optionalBody(call)) ?? {})
  const selection = parseListOptions(query, target)
  const listStored = (selected: ListOptions) => listEntries(registry, kind, selected)
  const { entries, version, continueToken } = selectsConvertedFields(kind, selection)
    ? await registry.conversion.list(kind, selection, listStored)
    : await listStored(selection)
  const requester = requesterOf(call)
  const deleted: string[] = []
  const warnings: string[] = []
  call.request.record.deleted = deleted
  const remove = ({ namespace, name }: Entry) =>
    deleteWithTombstone(registry, { kind, namespace, name }, { ...options, guard, ...requester }).then((written) => {
      deleted.push(namespace === undefined ? name : `${namespace}/${name}`)
      warnings.push(...written.warnings)
    }, ignoreStatus(404))
  for (const batch of batches(entries, DELETE_CONCURRENCY)) await Promise.all(batch.map(remove))
  appendWarnings(call, warnings)
  // The objects are deleted even if their conversion webhook is down.
  const items = await registry.conversion.entries(kind, entries).catch(() => [])
  const metadata = { resourceVersion: String(version), ...(continueToken && { continue: continueToken }) }
  const head = `{"kind":"${kind.kind}List","apiVersion":"${kind.apiVersion}","metadata":${JSON.stringify(metadata)},"items":[`
  await sendList(
    reply,
    head,
    map(redacted(call, items), (entry) => entry.bytes),
    ']}\n',
  )
}

async function optionalBody(call: Call): Promise<unknown> {
  const { body } = call.request
  return Buffer.isBuffer(body) && body.length > 0 ? (await bodyOf(call, 'DeleteOptions')).value : undefined
}

/** For the audit log. */
export function recordWrite({ request }: Call, { bytes, name }: Pick<WriteResult, 'bytes' | 'name'>): void {
  request.record.writtenObject = { name, resourceVersion: extractResourceVersion(bytes) }
}

export async function sendWritten(call: Call, code: 200 | 201, written: WriteResult): Promise<void> {
  const { bytes } = written
  const warnings = isDryRun(call)
    ? [...written.warnings, ...(await predictWarnings(call, code, bytes))]
    : written.warnings
  const { deprecation } = call.target.kind
  recordWrite(call, written)
  const all = deprecation && warnings.length > 0 ? [deprecation, ...warnings] : warnings
  sendBytes(call.reply, code, renderResponse(call, bytes), warningHeaders(all))
}

const isDryRun = ({ query }: Call) => query.getAll('dryRun').includes('All')

/** Uses the currently stored object as the dry run's base, although a concurrent write may have changed it. */
async function predictWarnings(call: Call, code: 200 | 201, bytes: Buffer): Promise<readonly string[]> {
  const { registry, target, predictEffects } = call
  if (subresourceOf(target) === 'status') return []
  const stored = code === 201 ? undefined : registry.find(objectRefOf(call))
  const after = JSON.parse(bytes.toString()) as ApiObject
  return await predictEffects({ kind: target.kind, before: stored && objectOf(stored), after })
}

function renderResponse(call: Call, stored: Buffer): Buffer | string {
  const bytes = redactorFor(call, call.request.record.caller)?.({ version: 0n, bytes: stored }).bytes ?? stored
  const { kind, subresource } = call.target
  if (subresource === 'scale') return toScale(kind, bytes)
  if (!wantsOtherForm(call.request.headers.accept)) return bytes
  // The result of a dry run may have no version, so a match in its other fields would be mistaken for one.
  const resourceVersion =
    (isDryRun(call) ? objectOf({ bytes }).metadata.resourceVersion : extractResourceVersion(bytes)) ?? '0'
  return formatOf(call).render({ version: BigInt(resourceVersion), bytes })
}

function wantsOtherForm(accept: string | undefined): boolean {
  return accept !== undefined && (accept.includes('as=') || dropsManagedFields(accept))
}
