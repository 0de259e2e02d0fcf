/** The revisions of an object with their diffs, and undo. The server computes the diffs and masks Secret values. */
import { useState } from 'preact/hooks'
import {
  type FieldChange,
  type History,
  REVISIONS,
  type Revision,
  UNDO,
  type UndoResult,
} from '../../../../lib/client/history.ts'
import { objectPath, type ResourceType } from '../../../../lib/client/resources.ts'
import { Confirm } from '../components/confirm.tsx'
import { DiffLines } from '../components/diff-lines.tsx'
import { Empty } from '../components/indicators.tsx'
import { Panel } from '../components/panels.tsx'
import { call, RequestError } from '../data/api.ts'
import { useLoaded } from '../data/loaded.ts'
import { isPermitted } from '../data/permissions.ts'
import { useThrottled } from '../data/throttle.ts'
import { sanitizeLine } from '../format/text.ts'
import { Ago } from '../format/times.tsx'
import type { ObjectName } from '../hrefs.ts'

interface HistoryProps extends ObjectName {
  readonly type: ResourceType
  /** Undefined if the object does not exist. */
  readonly resourceVersion: string | undefined
}

interface UndoPlan {
  /** Absent to revert only the last change by a user. */
  readonly to: number | undefined
  /** The newest revision on the page when the user chose to undo. */
  readonly from: number
}

/** The number of revisions whose diffs are expanded. */
const EXPANDED = 3

export function HistoryTab({ type, name, namespace, resourceVersion }: HistoryProps) {
  const path = objectPath(type, name, namespace)
  const [plan, setPlan] = useState<UndoPlan>()
  const [outcome, setOutcome] = useState('')
  const { value: history, failure } = useLoaded(() => readHistory(path), [path, useThrottled(resourceVersion), outcome])
  if (history === undefined) return <p class="muted">{failure ?? 'Loading'}</p>
  const [newest] = history?.revisions ?? []
  if (history === null || newest === undefined)
    return (
      <Empty>
        {resourceVersion === undefined
          ? `There is no ${type.kind} ${name}.`
          : `${type.kind} ${name} has no history. If a controller manages it, see the history of its owner.`}
      </Empty>
    )
  const { state, undoTo, revisions } = history
  const isDeleted = state === 'Deleted'
  const permission = { group: type.group, resource: type.plural, namespace }
  const mayUndo = isPermitted(isDeleted ? { ...permission, verb: 'create' } : { ...permission, verb: 'update', name })
  const undo = (to?: number) => () => setPlan({ to, from: newest.revision })
  const undoButton = mayUndo && undoTo !== undefined && (
    <button type="button" class="main" onClick={undo(revisions[0]?.automatic && !isDeleted ? undefined : undoTo)}>
      Undo
    </button>
  )
  return (
    <Panel title={isDeleted ? `${type.kind} ${name} was deleted` : 'History'} aside={undoButton}>
      <p role="status" class="well">
        {outcome}
      </p>
      <ol class="revisions">
        {revisions.map((revision, at) => (
          <Entry
            key={revision.revision}
            revision={revision}
            isCurrent={at === 0 && !isDeleted}
            isExpanded={at < EXPANDED}
            restore={mayUndo && revision.restorable ? undo(revision.revision) : undefined}
          />
        ))}
      </ol>
      {plan && <UndoDialog path={path} name={name} plan={plan} done={setOutcome} close={() => setPlan(undefined)} />}
    </Panel>
  )
}

/** Returns null if the server keeps no history of the object. */
async function readHistory(path: string): Promise<History | null> {
  try {
    return (await call<History>('GET', `${path}/${REVISIONS}`)).value
  } catch (error) {
    if (error instanceof RequestError && (error.code === 404 || error.code === 405)) return null
    throw error
  }
}

interface EntryProps {
  readonly revision: Revision
  readonly isCurrent: boolean
  readonly isExpanded: boolean
  readonly restore: (() => void) | undefined
}

function Entry({ revision: entry, isCurrent, isExpanded, restore }: EntryProps) {
  const { revision, action, restored, user, impersonatedBy, client, time, summary, changes } = entry
  const author = [
    user && `by ${user}`,
    impersonatedBy && `(impersonated by ${impersonatedBy})`,
    client && `with ${client}`,
  ]
  return (
    <li>
      <div class="bar">
        <span class="chip">#{revision}</span>
        <p class="grow">
          <strong>{restored === undefined ? action : `Restored revision ${restored}`}</strong>{' '}
          {sanitizeLine(author.filter(Boolean).join(' '))}{' '}
          <span class="muted">
            · <Ago atMs={Date.parse(time)} />
          </span>
        </p>
        {isCurrent && <span class="muted">Current</span>}
        {restore && (
          <button type="button" aria-label={`Restore revision ${revision}`} onClick={restore}>
            Restore
          </button>
        )}
      </div>
      {changes.length > 0 && (
        <details open={isExpanded}>
          <summary>{sanitizeLine(summary)}</summary>
          <Changes changes={changes} />
        </details>
      )}
    </li>
  )
}

function Changes({ changes }: { readonly changes: readonly FieldChange[] }) {
  return (
    <div class="diff">
      {changes.map(({ field, lines }) => (
        <DiffLines key={field} title={field} lines={lines} />
      ))}
    </div>
  )
}

interface UndoDialogProps {
  readonly path: string
  readonly name: string
  readonly plan: UndoPlan
  done(outcome: string): void
  close(): void
}

/** Shows the result of a dry run. The server rejects the undo if the object has changed since `plan.from`. */
function UndoDialog({ path, name, plan, done, close }: UndoDialogProps) {
  const undo = async (query: string) =>
    (await call<UndoResult>('POST', `${path}/${UNDO}${query}`, { body: plan })).value
  const { value: preview, failure } = useLoaded(() => undo('?dryRun=All'), [plan])
  const run = async (): Promise<void> => {
    await undo('')
    done(plan.to === undefined ? 'Reverted the last change by a user.' : `Restored revision ${plan.to}.`)
  }
  const action = plan.to === undefined ? 'Undo the last change to' : `Restore revision ${plan.to} of`
  return (
    <Confirm action={`${action} ${name}`} isDisabled={!preview} run={run} close={close}>
      <UndoPreview preview={preview} failure={failure} />
    </Confirm>
  )
}

interface UndoPreviewProps {
  /** The result of a dry run; undefined while it is loading. */
  readonly preview: UndoResult | undefined
  readonly failure: string | undefined
}

export function UndoPreview({ preview, failure }: UndoPreviewProps) {
  return (
    <>
      {failure === undefined ? (
        <p>{preview ? EFFECTS[preview.action] : 'Checking what would change'}</p>
      ) : (
        <p class="failure" role="alert">
          {failure}
        </p>
      )}
      {preview?.notes.map((note) => (
        <p class="warning" key={note}>
          {note}
        </p>
      ))}
      {preview?.composeSummary && (
        <p>
          <strong>{sanitizeLine(preview.composeSummary)}</strong>
        </p>
      )}
      {preview?.composeSummary ? (
        <details>
          <summary>Changed fields</summary>
          <Changes changes={preview.changes} />
        </details>
      ) : (
        preview && preview.changes.length > 0 && <Changes changes={preview.changes} />
      )}
    </>
  )
}

const EFFECTS: Readonly<Record<UndoResult['action'], string>> = {
  Updated: 'These changes are saved as a new revision, which you can also undo.',
  Recreated: 'The object is recreated as it was in this revision.',
  Unchanged: 'This would not change the object.',
}
