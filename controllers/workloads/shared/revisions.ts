/** The templates that a DaemonSet or StatefulSet has had, as ControllerRevisions: what `kubectl rollout history` and `undo` read. */
import { ControllerRevision, type DaemonSet, type StatefulSet } from '../../../crds/core/index.ts'
import { unlessChanged } from '../../../lib/api-error.ts'
import type { ApiWriter, Draft } from '../../../lib/client.ts'
import { isSameStored } from '../../../lib/json.ts'
import type { MutationCache } from '../../mutation-cache.ts'
import { ownerReference } from '../../owner-references.ts'
import { templateHash } from './template-hash.ts'

export const HASH = 'controller-revision-hash'

export type RevisionAction =
  | { readonly do: 'create'; readonly draft: Draft<typeof ControllerRevision> }
  /** An earlier template is back: it is the newest now. */
  | { readonly do: 'renumber'; readonly revision: Readonly<ControllerRevision>; readonly number: number }
  | { readonly do: 'forget'; readonly revision: Readonly<ControllerRevision> }

export interface Revisions {
  /** Of the present template, as its pods have it in a label. */
  readonly hash: string
  readonly actions: readonly RevisionAction[]
}

type Revised = Readonly<DaemonSet | StatefulSet>

/** `inUse`: hashes of pods that are there. Pure. */
export function reviseTemplate(
  set: Revised,
  revisions: readonly Readonly<ControllerRevision>[],
  inUse: ReadonlySet<string>,
): Revisions {
  const { template, revisionHistoryLimit = 10 } = set.spec
  const data = plain({ spec: { template: { ...template, $patch: 'replace' } } })
  const byAge = revisions.toSorted((one, other) => one.revision - other.revision)
  const newest = byAge.at(-1)?.revision ?? 0
  const current = byAge.findLast((each) => isSameStored(each.data, data))
  const hash = current?.metadata.labels?.[HASH] ?? templateHash(data)
  const past = byAge.filter((each) => each !== current && !inUse.has(each.metadata.labels?.[HASH] ?? ''))
  const forget = past.slice(0, Math.max(0, past.length - revisionHistoryLimit))
  return {
    hash,
    actions: [
      ...(current === undefined ? [{ do: 'create', draft: draftOf(set, data, hash, newest + 1) } as const] : []),
      ...(current && current.revision < newest
        ? [{ do: 'renumber', revision: current, number: newest + 1 } as const]
        : []),
      ...forget.map((revision) => ({ do: 'forget', revision }) as const),
    ],
  }
}

export async function applyRevision(
  client: Pick<ApiWriter, 'create' | 'delete' | 'patch'>,
  { metadata: { namespace = '' } }: Revised,
  action: RevisionAction,
  newest: MutationCache<ControllerRevision>,
  signal: AbortSignal,
): Promise<void> {
  if (action.do === 'create')
    return newest.learn(await client.create(ControllerRevision, action.draft, { namespace, signal }))
  const { name, uid = '', resourceVersion } = action.revision.metadata
  if (action.do === 'forget')
    return void (await unlessChanged(() => client.delete(ControllerRevision, name, { namespace, uid, signal })))
  const body = { metadata: { resourceVersion }, revision: action.number }
  newest.learn(await client.patch(ControllerRevision, name, { namespace, type: 'merge', body, signal }))
}

function draftOf(set: Revised, data: unknown, hash: string, revision: number): Draft<typeof ControllerRevision> {
  const { 'kubectl.kubernetes.io/last-applied-configuration': _applied, ...annotations } =
    set.metadata.annotations ?? {}
  return {
    metadata: {
      name: `${set.metadata.name}-${hash}`,
      labels: { ...set.spec.template.metadata?.labels, [HASH]: hash },
      annotations,
      ownerReferences: [ownerReference(set)],
    },
    data,
    revision,
  }
}

/** As it is stored: without what is null, which says nothing. */
function plain(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value ?? {}, (_, member) => member ?? undefined))
}
