/** The `revisions` and `undo` subresources. They take the permissions of the object itself, not their own. */
import * as z from 'zod'
import { Namespace, Secret } from '../../../crds/index.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import { REVISIONS, UNDO, type UndoRequest } from '../../../lib/client/history.ts'
import type { FindSecret } from '../../../lib/domain/history/compose-inputs.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import { badRequest, methodNotAllowed } from '../../registry/errors.ts'
import { describeHistory } from '../../registry/history/describe.ts'
import {
  describeFormerContent,
  type NamespaceRecovery,
  recoverContent,
} from '../../registry/history/namespace-content.ts'
import { openTimeline } from '../../registry/history/timeline.ts'
import { revisionNotKept, type UndoOutcome, undo } from '../../registry/history/undo.ts'
import { updatedBy } from '../../registry/managed-fields/ownership.ts'
import { createRelatedLookup } from '../../registry/related-objects.ts'
import { type Call, objectRefOf } from '../call.ts'
import { bodyOf, recordWrite, requesterOf } from '../handlers/write.ts'
import { parseDryRun } from '../parameters.ts'
import { sendBytes } from '../reply.ts'
import type { ResourceRequest, Verb } from '../request.ts'
import { permissionsOf } from '../routes/diagnosis.ts'

const VERBS: ReadonlyMap<string | undefined, Verb> = new Map([
  [REVISIONS, 'get'],
  [UNDO, 'create'],
])

/** The verb that the target accepts, if it is one of these subresources. */
export const historyVerbOf = ({ subresource }: ResourceRequest): Verb | undefined => VERBS.get(subresource)

export const objectTargetOf = (target: ResourceRequest): ResourceRequest => ({ ...target, subresource: undefined })

const NO_STORE = { 'cache-control': 'no-store' }

export async function getRevisions(call: Call): Promise<void> {
  const place = objectRefOf(call)
  const [limit, revision] = [positiveInteger(call.query, 'limit'), positiveInteger(call.query, 'revision')]
  const timeline = await openTimeline(call.registry, place, readsAllNamespaces(call, place.kind))
  const stamps = timeline.stamps.filter((stamp) => revision === undefined || stamp.revision === revision)
  if (revision !== undefined && stamps.length === 0) throw revisionNotKept(place, timeline, revision)
  const selected = stamps.slice(-(limit ?? 0))
  const history = await describeHistory(place.kind, timeline, selected, revision !== undefined, secretLookupOf(call))
  sendBytes(call.reply, 200, toJson(history), NO_STORE)
}

/** Undefined unless the caller may list the Secrets of the object's namespace. */
function secretLookupOf(call: Call): FindSecret | undefined {
  const { registry, access, request } = call
  const { namespace } = objectRefOf(call)
  if (!permissionsOf(access.caller(request.raw).identity, access).canRead(Secret, namespace)) return undefined
  const related = createRelatedLookup(registry, namespace)
  return (name) => related.find(Secret, name)
}

/** A role in one namespace is not enough, because it may be that of a later tenant of the same name. */
function readsAllNamespaces({ access, request }: Call, kind: Kind): boolean {
  return permissionsOf(access.caller(request.raw).identity, access).canRead(kind)
}

function positiveInteger(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name)
  if (text !== null && !/^[1-9]\d{0,14}$/.test(text)) throw badRequest(`${name} must be a positive integer`)
  return text === null ? undefined : Number(text)
}

const UndoBody = z.strictObject({
  to: z.int().positive().optional(),
  from: z.int().positive().optional(),
  keepLater: z.boolean().optional(),
})

export async function postUndo(call: Call): Promise<void> {
  const { registry, request, target, query } = call
  const hasBody = Buffer.isBuffer(request.body) && request.body.length > 0
  const body = UndoBody.safeParse(hasBody ? (await bodyOf(call, 'UndoRequest')).value : {})
  if (!body.success)
    throw badRequest('the body may contain only the revision numbers "to" and "from", and the boolean "keepLater"')
  const dryRun = parseDryRun(query.getAll('dryRun'), 'UpdateOptions')
  const { result, written, formerUid } = await undoAsCaller(call, body.data, dryRun)
  if (written) recordWrite(call, written)
  const notes = [...result.notes]
  if (target.kind.key === Namespace.key && formerUid !== undefined) {
    const { name: namespace } = objectRefOf(call)
    const recovery: NamespaceRecovery = {
      namespace,
      formerUid,
      isDryRun: dryRun,
      readsAllNamespaces: (kind) => readsAllNamespaces(call, kind),
      undo: (kind, name, choice) =>
        undoAsCaller({ ...call, target: { ...target, kind, namespace, name } }, choice, false),
    }
    notes.push(...(await recoverContent(registry, recovery)))
  }
  sendBytes(call.reply, 200, toJson({ ...result, notes }), NO_STORE)
}

function undoAsCaller(call: Call, body: UndoRequest, dryRun: boolean): Promise<UndoOutcome> {
  const { registry, access, request, target } = call
  const authorize = (verb: 'create' | 'update') => {
    // As in a POST to the collection, a rule with resourceNames does not allow a create.
    const name = verb === 'create' ? undefined : target.name
    const guard = access.authorize(request.raw, verb, { ...objectTargetOf(target), name })
    if (!target.kind.verbs.includes(verb)) throw methodNotAllowed(`${target.kind.plural} do not support ${verb}`)
    return { ...requesterOf(call), guard, dryRun, ownership: updatedBy({ manager: 'flotilla-undo' }) }
  }
  const place = objectRefOf(call)
  const visibility = { findSecret: secretLookupOf(call), readsAllNamespaces: readsAllNamespaces(call, place.kind) }
  const scope = { namespace: place.name, readsAllNamespaces: (kind: Kind) => readsAllNamespaces(call, kind) }
  const describeAlternative =
    place.kind.key === Namespace.key ? () => describeFormerContent(registry, scope) : undefined
  return undo(registry, { ...body, place, authorize, describeAlternative, ...visibility })
}
