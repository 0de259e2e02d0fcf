/** The list of workloads, and the page of one with its rollout, its pods and their merged logs. */

import type { ComponentChildren } from 'preact'
import { controllerOf } from '../../../../crds/kind/owners.ts'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { collectionPath, objectPath } from '../../../../lib/client/resources.ts'
import { type Action, Actions } from '../components/actions.tsx'
import { Explanation, ObjectLink } from '../components/explanation.tsx'
import { StateMark } from '../components/indicators.tsx'
import { Log } from '../components/log.tsx'
import { Grid, Meter, Panel } from '../components/panels.tsx'
import { ReplicaInput } from '../components/replica-input.tsx'
import { patch } from '../data/api.ts'
import { useObject, useObjects } from '../data/objects.ts'
import { isForbidden } from '../data/permissions.ts'
import { Ago, formatExactTime } from '../format/times.tsx'
import { LogSearch } from '../history/log-search.tsx'
import { currentPeriod, PeriodPicker } from '../history/period-picker.tsx'
import { UsageAndTimeline } from '../history/usage-and-timeline.tsx'
import { hrefOfObject, type ObjectName } from '../hrefs.ts'
import { KINDS, kindForPath, type PageKind } from '../kinds.ts'
import { Metadata } from '../objects/metadata.tsx'
import { MissingObject, ObjectPage } from '../objects/object-page.tsx'
import { referencesOf } from '../objects/references.ts'
import { DATA_LOSS, remove } from '../objects/remove.ts'
import { currentRoute } from '../router.ts'
import { logsOf } from './containers.ts'
import { PodGrid } from './pod-grid.tsx'
import { RolloutActions } from './rollout-actions.tsx'
import { StopActions } from './stop-actions.tsx'
import { VariablesPanel } from './variables-panel.tsx'
import { WorkloadList } from './workload-list.tsx'
import { useTerminalPods, WorkloadTerminal } from './workload-terminal.tsx'
import { imagesOf, percentOf, podCounts, podSpecOf, progressOf, selectorText, type Workload } from './workloads.ts'

export function Workloads() {
  const { path } = currentRoute.value
  const [, kind = '', namespace, name] = path
  const type = kindForPath(['workloads', kind.toLowerCase()])
  if (type === undefined || name === undefined) return <WorkloadList only={type} />
  return <WorkloadView type={type} namespace={namespace} name={name} />
}

function WorkloadView({ type, name, namespace }: ObjectName & { readonly type: PageKind }) {
  const watched = useObject<Workload>(collectionPath(type, namespace), name)
  const pods = useTerminalPods(namespace)
  const { object } = watched
  if (object === undefined) return <MissingObject type={type} name={name} namespace={namespace} watched={watched} />
  const period = currentPeriod()
  const logSearch = (
    <LogSearch namespace={namespace ?? 'default'} kind={type.kind} name={name} period={period}>
      <PeriodPicker period={period} />
    </LogSearch>
  )
  const mayReadLogs = !isForbidden({ verb: 'get', group: '', resource: 'pods/log', namespace })
  // The history of a ReplicaSet or Job is recorded under its Deployment or CronJob.
  const ownerKind = controllerOf(object.metadata)?.kind
  const history = ownerKind !== 'Deployment' && ownerKind !== 'CronJob' && <UsageAndTimeline object={object} />
  return (
    <ObjectPage
      type={type}
      object={object}
      sections={mayReadLogs ? { logs: { title: 'Log search', content: logSearch } } : {}}
      actions={
        <>
          <WorkloadTerminal workload={object} pods={pods} />
          <StopActions type={type} workload={object} />
          <RolloutActions type={type} workload={object} />
          <Actions actions={workloadActions(type, object)} />
        </>
      }
    >
      <Explanation object={object} />
      <div class="columns">
        {type !== KINDS.cronJob && <Rollout workload={object} />}
        <Metadata object={object} facts={factsOf(object)} />
      </div>
      <VariablesPanel key={object.metadata.uid} workload={object} />
      {type === KINDS.cronJob ? <Jobs cronJob={object} /> : <Pods workload={object}>{history}</Pods>}
      {type === KINDS.cronJob && history}
    </ObjectPage>
  )
}

function factsOf(workload: Workload) {
  const { metadata, spec, status = {} } = workload
  const time = (text: string | undefined) => text && formatExactTime(Date.parse(text))
  return {
    Images: imagesOf(workload),
    Strategy: (spec.strategy ?? spec.updateStrategy)?.type,
    Schedule: spec.schedule && `${spec.schedule} ${spec.timeZone ?? ''}${spec.suspend ? ' (suspended)' : ''}`,
    'Last run': time(status.lastScheduleTime),
    'Last success': time(status.lastSuccessfulTime),
    Uses: referencesOf(podSpecOf(workload)).map((reference) => (
      <p key={`${reference.kind}/${reference.name}`}>
        <ObjectLink object={{ ...reference, namespace: metadata.namespace }} />
      </p>
    )),
  }
}

function Rollout({ workload }: { readonly workload: Workload }) {
  const { desired, ready, updated, outdated } = podCounts(workload)
  const isJob = workload.kind === 'Job'
  const bars: readonly (readonly [string, number, number, string])[] = isJob
    ? [['Completed', workload.status?.succeeded ?? 0, workload.spec.completions ?? 1, 'well']]
    : [
        ['Updated', updated, desired, 'working'],
        ['Ready', ready, desired, 'well'],
        ['Outdated', outdated, Math.max(desired, outdated), 'quiet'],
      ]
  return (
    <Panel title={isJob ? 'Progress' : 'Rollout'}>
      {bars.map(([title, count, all, tone]) => (
        <div class="gauge" key={title}>
          <span>{title}</span>
          <span>{title === 'Outdated' ? count : `${count} of ${all}`}</span>
          <Meter label={`${title}: ${count} of ${all}`} percent={percentOf(count, all)} tone={tone} />
        </div>
      ))}
    </Panel>
  )
}

interface PodsProps {
  readonly workload: Workload
  /** Shown between the pods and their log. */
  readonly children: ComponentChildren
}

function Pods({ workload: { metadata, spec }, children }: PodsProps) {
  const selector = encodeURIComponent(selectorText(spec.selector ?? {}))
  const { items: pods, error } = useObjects<Pod>(
    `${collectionPath(KINDS.pod, metadata.namespace)}?labelSelector=${selector}`,
  )
  return (
    <>
      <Panel title="Pods">
        <PodGrid pods={pods ?? []} empty={error?.message ?? (pods ? 'No pods.' : 'Loading')} />
      </Panel>
      {children}
      {!error && <Log subject={metadata.name} sources={pods?.flatMap((pod) => logsOf(pod, false))} />}
    </>
  )
}

function Jobs({ cronJob: { metadata } }: { readonly cronJob: Workload }) {
  const { items = [], error } = useObjects<Workload>(collectionPath(KINDS.job, metadata.namespace))
  const createdMs = (job: Workload) => Date.parse(job.metadata.creationTimestamp ?? '')
  const rows = items
    .filter((job) => job.metadata.ownerReferences?.some(({ uid }) => uid === metadata.uid))
    .toSorted((one, other) => createdMs(other) - createdMs(one))
    .map((job) => [
      <a key="name" href={hrefOfObject(KINDS.job, job.metadata)}>
        {job.metadata.name}
      </a>,
      <StateMark key="state" state={progressOf(job).state} />,
      progressOf(job).text,
      <Ago key="age" atMs={createdMs(job)} />,
    ])
  return (
    <Panel title="Jobs">
      <Grid columns={['Name', 'State', 'Progress', 'Age']} rows={rows} empty={error?.message ?? 'No Jobs yet.'} />
    </Panel>
  )
}

const SCALABLE: readonly PageKind[] = [KINDS.deployment, KINDS.statefulSet, KINDS.replicaSet]

function workloadActions(type: PageKind, workload: Workload): readonly Action[] {
  const { name, namespace } = workload.metadata
  const { replicas = 1, paused, suspend } = workload.spec
  const path = objectPath(type, name, namespace)
  const change = (title: string, effect: Action['effect'], spec: () => object): Action => ({
    title,
    targetName: name,
    effect,
    permission: { verb: 'patch', group: type.group, resource: type.plural, name, namespace },
    run: () => patch(path, { spec: spec() }),
  })
  const { whenDeleted, whenScaled } = workload.spec.persistentVolumeClaimRetentionPolicy ?? {}
  const claims = whenDeleted === 'Delete' ? ` So are its claims. ${DATA_LOSS}` : ''
  const wanted = { replicas }
  const scaling = (
    <>
      <ReplicaInput path={path} now={replicas} desired={wanted} />
      {whenScaled === 'Delete' && (
        <p class="warning">Scaling down deletes the claims of the removed pods. {DATA_LOSS}</p>
      )}
    </>
  )
  const scale = change('Scale', scaling, () => wanted)
  const pause = paused
    ? change('Resume', 'The rollout continues.', () => ({ paused: false }))
    : change('Pause', 'The pods keep running, but template changes are not rolled out.', () => ({ paused: true }))
  const suspension = suspend
    ? change('Resume', 'Jobs are created on schedule again.', () => ({ suspend: false }))
    : change('Suspend', 'No new Jobs are created. Running Jobs continue.', () => ({ suspend: true }))
  return [
    ...(SCALABLE.includes(type) ? [scale] : []),
    ...(type === KINDS.deployment ? [pause] : []),
    ...(type === KINDS.cronJob ? [suspension] : []),
    remove(type, workload, `The ${type.kind} and all its pods are deleted.${claims}`),
  ]
}
