/** The template history of a DaemonSet or StatefulSet: the ControllerRevisions that `kubectl rollout history` and `undo` read. */

import { ControllerRevision, type DaemonSet, type StatefulSet } from '../../../crds/kubernetes/index.ts'
import { LAST_APPLIED, REVISION_HASH } from '../../../crds/kubernetes/well-known-keys.ts'
import type { Draft } from '../../../lib/client/client.ts'
import { ownerReference } from '../../../lib/domain/workloads/owner-references.ts'
import { canonicalJson, parseJson } from '../../../lib/encoding/json.ts'
import type { Context } from './controller.ts'
import { bySelector, type Ownership, type Source, type Write } from './dependents.ts'
import type { PodTemplate } from './pods.ts'
import { computeHash, isSameTemplate, normalizeTemplate } from './template-hash.ts'

type Owner = Readonly<DaemonSet | StatefulSet>
type Revision = Readonly<ControllerRevision>

export interface History {
  /** The hash of the current template, as its pods are labeled. */
  readonly hash: string
  /** The current template has no revision yet. */
  readonly create?: Draft<typeof ControllerRevision>
  /** The current template is a rollback, so its revision becomes the latest. */
  readonly renumber?: { readonly revision: Revision; readonly number: number }
  /** Unused revisions beyond `revisionHistoryLimit`. */
  readonly expired: readonly Revision[]
}

export function ownRevisions(source: Source<ControllerRevision>): Ownership<Owner, ControllerRevision> {
  return { kind: ControllerRevision, source, ...bySelector<Owner>(({ spec }) => spec.selector) }
}

/** `inUse` contains the hashes that pods still need. Pure. */
export function planHistory(set: Owner, revisions: readonly Revision[], inUse: ReadonlySet<string>): History {
  const { template, revisionHistoryLimit = 10 } = set.spec
  const sorted = revisions.toSorted((one, other) => one.revision - other.revision)
  const number = (sorted.at(-1)?.revision ?? 0) + 1
  const current = sorted.findLast((each) => isSameTemplate(revisionTemplate(each), template))
  const hash =
    current?.metadata.labels?.[REVISION_HASH] ??
    computeHash(withoutNulls(restorePatch(normalizeTemplate(template))), set.status?.collisionCount)
  const unused = sorted.filter(
    (each) =>
      each !== current && !each.metadata.deletionTimestamp && !inUse.has(each.metadata.labels?.[REVISION_HASH] ?? ''),
  )
  return {
    hash,
    ...(current === undefined && { create: newRevision(set, hash, number) }),
    ...(current && current.revision < number - 1 && { renumber: { revision: current, number } }),
    expired: unused.slice(0, Math.max(0, unused.length - revisionHistoryLimit)),
  }
}

/** Returns `podWrites` and the history's writes. Pods wait until their revision exists, because a collision changes the hash. */
export function withHistory(
  set: Owner,
  { create, renumber, expired }: History,
  { revisions, patchOwner }: Context<Owner, { revisions: ControllerRevision }>,
  podWrites: readonly Write[],
): Write[] {
  if (set.metadata.deletionTimestamp) return []
  if (create === undefined)
    return [
      ...(renumber ? [() => revisions.patch(renumber.revision, { revision: renumber.number })] : []),
      ...podWrites,
      ...expired.map((revision) => () => revisions.delete(revision)),
    ]
  return [
    async () => {
      const outcome = await revisions.createHashed(create, (it) =>
        isSameTemplate(revisionTemplate(it), set.spec.template),
      )
      if (outcome === 'collision')
        await patchOwner({ status: { collisionCount: (set.status?.collisionCount ?? 0) + 1 } })
    },
  ]
}

/** An adopted revision may hold arbitrary data; its template is then empty. */
export function revisionTemplate({ data }: Revision): PodTemplate {
  const stored = data as { spec?: { template?: PodTemplate & { $patch?: string } } } | undefined
  const { $patch: _, ...template } = stored?.spec?.template ?? {}
  return template
}

function newRevision(set: Owner, hash: string, revision: number): Draft<typeof ControllerRevision> {
  const { [LAST_APPLIED]: _applied, ...annotations } = set.metadata.annotations ?? {}
  return {
    metadata: {
      name: `${set.metadata.name}-${hash}`,
      labels: { ...set.spec.template.metadata?.labels, [REVISION_HASH]: hash },
      annotations,
      ownerReferences: [ownerReference(set)],
    },
    // kubectl compares these bytes with Go's encoding of the patch, which has sorted keys.
    data: parseJson(canonicalJson(restorePatch(set.spec.template))),
    revision,
  }
}

/** The strategic merge patch that restores the template. */
function restorePatch(template: PodTemplate): unknown {
  return { spec: { template: { ...template, $patch: 'replace' } } }
}

function withoutNulls(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value, (_, member) => member ?? undefined))
}
