/** Requests and prints the history of an object, and the result of an undo. The server computes the diffs. */

import { CONFIG_HASH, PROJECT_LABEL } from '../../../crds/keys/compose.ts'
import { age } from '../../../crds/kind/age.ts'
import { parseDurationMs } from '../../../crds/kind/duration.ts'
import { ignoreApiError, isApiError } from '../../../lib/client/api-error.ts'
import type { FieldChange, History, Revision, UndoResult } from '../../../lib/client/history.ts'
import { isImmutableFieldChange, isUnknownPath } from '../../../lib/client/message-compat.ts'
import { DEPLOYMENTS, JOBS, NAMESPACES, STATEFUL_SETS } from '../../../lib/client/resources.ts'
import { requireSupportedServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import { warnIfForbidden } from '../../../lib/domain/operations/client/forbidden.ts'
import { callRoute, listObjects } from '../../../lib/domain/operations/client/objects.ts'
import { formatReference, resolveReference } from '../../../lib/domain/operations/client/reference.ts'
import { historyRoute, undoRoute } from '../../../lib/domain/operations/client/routes.ts'
import { restartStuckPods } from '../../../lib/domain/operations/workloads/stuck-pods.ts'
import { toJson } from '../../../lib/encoding/json.ts'
import { toYaml } from '../../../lib/encoding/yaml.ts'
import { printable } from '../../../lib/util/printable.ts'
import type { Session } from '../client/session.ts'
import type { Paint } from '../terminal/output.ts'
import { awaitRollout, startsRollout } from './rollout.ts'

interface Options {
  readonly namespace?: string
  readonly output?: 'json' | 'yaml'
}

interface UndoOptions extends Options {
  readonly to?: number
  readonly dryRun?: boolean
  readonly wait?: boolean
  readonly timeout: string
}

export async function showHistory(
  session: Session,
  word: string,
  options: Options & { readonly revision?: number },
): Promise<void> {
  const { api, out, signal } = session
  const { reference, subject } = await locate(session, word, options)
  const query = { revision: options.revision?.toString() }
  const route = historyRoute(reference.type, reference.name, reference.namespace)
  const history = await callRoute(api, route, { query, signal }).catch((error: unknown) =>
    explainUnsupported(session, error),
  )
  if (options.output) return out.write(serialize(history, options))
  const now = new Date()
  const blocks = history.revisions.map((revision) => formatRevision(revision, now, out.paint))
  if (options.revision === undefined) blocks.push([formatNextStep(subject, history)])
  await out.line(blocks.map((lines) => lines.join('\n')).join('\n\n'))
}

export async function undo(session: Session, word: string, options: UndoOptions): Promise<void> {
  const { api, out, signal } = session
  const timeoutMs = parseDurationMs(options.timeout)
  const { reference, subject } = await locate(session, word, options)
  if (reference.type.kind === NAMESPACES.kind && options.to === undefined) await refuseProject(session, reference.name)
  const request = { body: { to: options.to }, query: { dryRun: options.dryRun ? 'All' : undefined }, signal }
  const route = undoRoute(reference.type, reference.name, reference.namespace)
  const result = await callRoute(api, route, request).catch((error: unknown) => {
    if (!isApiError(error, 422) || !isImmutableFieldChange(error)) return explainUnsupported(session, error)
    throw new Error(
      `nothing was changed: ${error.message}\nOnly a new object can have the earlier value. To find it, run: flotilla history ${subject}`,
    )
  })
  if (options.output) await out.write(serialize(result, options))
  else await out.line(formatUndoResult(subject, result, options.dryRun === true, out.paint))
  if (options.dryRun) return
  const isStatefulSet = reference.type.kind === STATEFUL_SETS.kind && reference.type.group === STATEFUL_SETS.group
  if (isStatefulSet && result.action === 'Updated')
    await restartStuckPods(session, reference).catch(warnIfForbidden(session, 'no failed pod was restarted'))
  if (options.wait) await awaitRollout(session, reference, result, timeoutMs)
  else if (startsRollout(reference, result))
    out.note(`the replaced version runs until the rollout ends; check it with: flotilla status ${subject}`)
}

/** The undo would only change the labels of the Namespace, and no service. */
async function refuseProject({ api, signal }: Session, namespace: string): Promise<void> {
  const selection = { namespace, labelSelector: PROJECT_LABEL, signal }
  const lists = await Promise.all(
    [DEPLOYMENTS, STATEFUL_SETS, JOBS].map((type) => listObjects(api, type, selection).catch(ignoreApiError(403))),
  )
  const project = lists.flatMap((list) => list?.items ?? [])[0]?.metadata.labels?.[PROJECT_LABEL]
  if (project === undefined) return
  throw new Error(
    `namespace/${namespace} holds a Compose project; to return to its previous apply, run: flotilla compose -p ${project} rollback\nTo restore only the Namespace object, add --to REVISION.`,
  )
}

function formatUndoResult(subject: string, result: UndoResult, isDryRun: boolean, paint: Paint): string {
  // A controller has overwritten the whole change, so the object need not match the revision.
  const isSuperseded = result.action === 'Unchanged' && result.notes.length > 0
  const effect = isSuperseded ? 'unchanged' : `${OUTCOMES[result.action]} revision ${result.to}`
  const outcome = `${subject} ${effect}${isDryRun ? ' (dry run)' : ''}`
  const notes = result.notes.map((note) => `${paint('warn', 'Note:')} ${printable(note)}`)
  const summary = result.composeSummary ? [printable(result.composeSummary)] : []
  return [outcome, ...summary, ...formatChanges(withoutHashes(result), paint), ...notes].join('\n')
}

const OUTCOMES: Readonly<Record<UndoResult['action'], string>> = {
  Updated: 'restored to',
  Recreated: 'recreated from',
  Unchanged: 'already matches',
}

async function locate({ api, signal }: Session, word: string, { namespace = api.namespace }: Options) {
  const reference = await resolveReference({ api: { ...api, namespace }, signal }, word)
  return { reference, subject: formatReference(reference) }
}

/** Aggregated APIs do not have these subresources. */
async function explainUnsupported(session: Session, error: unknown): Promise<never> {
  if (!isApiError(error, 404) || !isUnknownPath(error)) throw error
  await requireSupportedServer(session)
  throw new Error('the server keeps no history of this kind')
}

const serialize = (value: object, { output }: Options) => (output === 'yaml' ? toYaml(value) : `${toJson(value, 2)}\n`)

function formatRevision(revision: Revision, now: Date, paint: Paint): string[] {
  const { action, time, user = 'an unknown user', impersonatedBy, client, restored, changes, object } = revision
  const did = restored === undefined ? action.toLowerCase() : `restored to revision ${restored}`
  const who = `${user}${impersonatedBy ? ` (impersonated by ${impersonatedBy})` : ''}${client ? ` with ${client}` : ''}`
  const when = paint('dim', `${time} (${age(time, now)} ago)`)
  const shown = withoutHashes(revision)
  const isUnexplained = action === 'Edited' && changes.length === 0
  return [
    `${paint('bold', `Revision ${revision.revision}`)}  ${when}  ${did} by ${printable(who)}`,
    ...(revision.composeSummary ? [`  ${printable(revision.composeSummary)}`] : []),
    ...(isUnexplained ? [paint('dim', '  no earlier content to compare with')] : formatChanges(shown, paint)),
    ...(object ? ['', ...toYaml(object).trimEnd().split('\n').map(printable)] : []),
  ]
}

/** The summary of a Compose service explains its new hash, and the new names of its generated Secrets. */
function withoutHashes({ changes, composeSummary }: Revision | UndoResult): readonly FieldChange[] {
  if (composeSummary === undefined) return changes
  const namesSecret = (line: string): boolean => /-(?:env|files)-[0-9a-f]{10}$/.test(line)
  const isHash = ({ field, lines }: FieldChange): boolean => field.endsWith(CONFIG_HASH) || lines.every(namesSecret)
  return changes.filter((change) => !isHash(change))
}

function formatChanges(changes: readonly FieldChange[], paint: Paint): string[] {
  const formatLine = (line: string) => {
    const [sign = ''] = line
    const text = printable(`${sign} ${line.slice(1)}`).trimEnd()
    return `    ${paint(sign === '-' ? 'bad' : sign === '+' ? 'good' : 'dim', text)}`
  }
  return changes.flatMap(({ field, lines }) => [`  ${printable(field)}`, ...lines.map(formatLine)])
}

function formatNextStep(subject: string, { state, undoTo, revisions }: History): string {
  if (state === 'Terminating') return `${subject} is being deleted. Once it is gone, "flotilla undo" brings it back.`
  if (undoTo === undefined) return `${subject} has no change to undo.`
  const undone = revisions[0]?.automatic && state === 'Present' && revisions.find(({ automatic }) => !automatic)
  if (undone) return `To revert the change in revision ${undone.revision}, run: flotilla undo ${subject}`
  const effect = state === 'Deleted' ? 'recreate it from' : 'restore'
  return `To ${effect} revision ${undoTo}, run: flotilla undo ${subject}`
}
