/** One list of all pod workloads, with their rollout progress. */

import { useMemo } from 'preact/hooks'
import { NAME, NAMESPACE, timeColumn } from '../components/columns.tsx'
import { StateMark } from '../components/indicators.tsx'
import { Listing } from '../components/listing.tsx'
import { NamespacePicker } from '../components/namespace-picker.tsx'
import { Meter, Tabs } from '../components/panels.tsx'
import type { Column } from '../components/table.tsx'
import { useFleetReport } from '../data/diagnosis.ts'
import { isListForbidden, namespaceFor, selectedNamespace } from '../data/namespace.ts'
import { useThrottledVersion } from '../data/throttle.ts'
import { type State, urgencyOf } from '../format/states.ts'
import { hrefOfList, hrefOfObject, nameOfKey } from '../hrefs.ts'
import { KINDS, type PageKind, WORKLOAD_KINDS } from '../kinds.ts'
import { hrefOf } from '../router.ts'
import { kindOf, MAX_PROBLEMS, type Summary, statesOfProblems, useWorkloadSummaries } from './summaries.ts'
import { FAILED } from './workloads.ts'

/** Lists all top-level kinds if `only` is undefined. */
export function WorkloadList({ only }: { readonly only: PageKind | undefined }) {
  const types = only ? [only] : WORKLOAD_KINDS
  const { feeds, summaryOf } = useWorkloadSummaries(types, namespaceFor)
  const { value: report } = useFleetReport(MAX_PROBLEMS)
  const failed = statesOfProblems(report?.problems ?? [])
  const stateOf = (key: string) => failed.get(key) ?? summaryOf(key)?.state
  const byState = useMemo(() => {
    const groups = new Map<string, Set<string>>()
    for (const key of feeds.flatMap(({ rows }) => rows.keys)) {
      const word = stateOf(key)?.label ?? ''
      groups.set(word, (groups.get(word) ?? new Set<string>()).add(key))
    }
    return groups
  }, [useThrottledVersion(feeds), feeds[0], JSON.stringify([...failed])])
  const namespace = selectedNamespace()
  const tabs = WORKLOAD_KINDS.filter((type) => !isListForbidden(type)).map((type) => ({
    title: type.title,
    href: hrefOfList(type, namespace),
    isCurrent: type === only,
  }))
  return (
    <Listing
      title="Workloads"
      feeds={feeds}
      columns={columnsOf(summaryOf, stateOf)}
      filters={[{ name: 'state', by: byState, isDropdown: true }]}
      searchText={(key) => summaryOf(key)?.images ?? ''}
      href={(key) => hrefOfObject(types.find(({ kind }) => kind === kindOf(key)) ?? KINDS.deployment, nameOfKey(key))}
      command={only ? undefined : 'kubectl create deployment web --image=nginx'}
      tools={<NamespacePicker namespace={namespaceFor(only ?? KINDS.deployment)} />}
    >
      <Tabs
        label="Kinds of workloads"
        tabs={[{ title: 'All', href: hrefOf('workloads', namespace ? { namespace } : {}), isCurrent: !only }, ...tabs]}
      />
    </Listing>
  )
}

function columnsOf(summaryOf: (key: string) => Summary | undefined, stateOf: (key: string) => State | undefined) {
  const state = (key: string) => {
    const known = stateOf(key)
    return known && <StateMark state={known} />
  }
  const progress = (key: string) => {
    const { text = '', percent } = summaryOf(key) ?? {}
    return (
      <>
        {percent !== undefined && <Meter label={`${percent} %`} percent={percent} tone={stateOf(key)?.tone ?? ''} />}
        {text}
      </>
    )
  }
  const columns: readonly Column[] = [
    NAME,
    NAMESPACE,
    { title: 'Kind', class: 'medium', isQualifier: true, cell: kindOf, order: kindOf },
    { title: 'State', class: 'word', cell: state, order: (key) => urgencyOf(stateOf(key) ?? FAILED) },
    { title: 'Progress', class: 'progress', cell: progress, order: (key) => summaryOf(key)?.percent ?? 100 },
    { title: 'Images', class: 'wide', cell: (key) => summaryOf(key)?.shortImages },
    timeColumn('Age', (key) => summaryOf(key)?.createdMs),
  ]
  return columns
}
