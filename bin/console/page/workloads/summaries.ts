/** Watches the progress of many workloads without keeping their objects. */
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { collectionPath } from '../../../../lib/client/resources.ts'
import type { Problem } from '../../../../lib/domain/diagnosis/report.ts'
import { useFeeds } from '../data/feeds.ts'
import { availabilityState, type State } from '../format/states.ts'
import type { PageKind } from '../kinds.ts'
import { FAILED, imagesOf, type Progress, progressOf, shortImagesOf, type Workload } from './workloads.ts'

export const MAX_PROBLEMS = 1_000

export interface Summary extends Progress {
  readonly images: string
  readonly shortImages: string
  readonly createdMs: number
}

function summarizer({ kind }: PageKind) {
  return (object: ApiObject): Summary => {
    const workload = { ...object, kind } as Workload
    const createdMs = Date.parse(object.metadata.creationTimestamp ?? '')
    return { ...progressOf(workload), images: imagesOf(workload), shortImages: shortImagesOf(workload), createdMs }
  }
}

/** Row keys are `namespace/name/Kind`. */
export const kindOf = (key: string) => key.slice(key.lastIndexOf('/') + 1)

export function statesOfProblems(problems: readonly Problem[]): Map<string, State> {
  const states = new Map<string, State>()
  for (const problem of problems) {
    const { namespace, name, kind } = problem.object
    const key = `${namespace}/${name}/${kind}`
    states.set(key, availabilityState(problem) ?? states.get(key) ?? FAILED)
  }
  return states
}

export function useWorkloadSummaries(types: readonly PageKind[], namespaceOf: (type: PageKind) => string | undefined) {
  const feeds = useFeeds(
    types.map((type) => ({
      path: collectionPath(type, namespaceOf(type)),
      summarize: summarizer(type),
      keySuffix: `/${type.kind}`,
    })),
  )
  const feedOf = (key: string) => feeds[types.findIndex(({ kind }) => kind === kindOf(key))]
  return { feeds, summaryOf: (key: string) => feedOf(key)?.cellOf(key, 'Summary') as Summary | undefined }
}
