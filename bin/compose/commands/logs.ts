/** `flotilla compose logs`: reads the logs as `flotilla logs` does, and prints them as Compose does. */

import { ONE_OFF_LABEL } from '../../../crds/keys/compose.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { childController } from '../../../lib/async/abort.ts'
import { isOfType, PODS } from '../../../lib/client/resources.ts'
import type { LogQuery } from '../../../lib/domain/logs/api.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import { ProjectError } from '../../../lib/domain/operations/compose/error.ts'
import { serviceName } from '../../../lib/domain/operations/compose/state.ts'
import { listMembers, type Members } from '../../../lib/domain/operations/workloads/members.ts'
import { isOnLostMachine, isTerminal } from '../../../lib/domain/workloads/pod-state.ts'
import { isDeletedOrAbandoned } from '../../../lib/domain/workloads/replacement.ts'
import type { Session } from '../../cli/client/session.ts'
import { type HistoryRequest, type PrintedHistory, printHistory } from '../../cli/journal/history.ts'
import { parseLineCount } from '../../cli/journal/journal.ts'
import { type FollowRequest, followLogs } from '../../cli/journal/journal-follow.ts'
import { type Subjects, sourcesOf } from '../../cli/journal/journal-subjects.ts'
import { type FilterFlags, hasFilter, parseLineFilter } from '../../cli/journal/line-filter.ts'
import type { JournalLine, Print, Source } from '../../cli/journal/log-types.ts'
import { printStoredLines } from '../../cli/journal/stored-lines.ts'
import { createReporter } from '../report.ts'
import {
  type DeployedProject,
  filterByName,
  hasEnded,
  readDeployed,
  selectContainers,
  selectProject,
  selectServices,
} from './deployed.ts'
import { createLogFormat, type LogFormatOptions } from './log-format.ts'
import { findProjectName, type ProjectFlags } from './project-name.ts'

export interface LogsOptions extends ProjectFlags, FilterFlags, LogFormatOptions {
  readonly follow?: boolean
  readonly tail?: string
  readonly index?: number
}

/** Each check lists the whole project, and the command may run for days. */
const END_CHECK_INTERVAL_MS = 2_000
const HISTORY_HINT = 'add --since 7d to include removed containers'

export async function logs(session: Session, names: readonly string[], options: LogsOptions): Promise<void> {
  const { api, out, signal } = session
  const report = createReporter(session)
  const lines = parseLineCount(options.tail ?? 'all')
  const filter = await parseLineFilter(options)
  const project = await readDeployed(session, await findProjectName(options, signal))
  const services = selectServices(project, names)
  const queries = hasFilter(options) ? selectQueries(project, names, options.index) : []
  for (const { name } of services.filter(({ containers }) => !containers.some(({ pod }) => pod)))
    if (queries.length === 0) report.note(`service ${name} has no container; ${HISTORY_HINT}`)

  const format = createLogFormat(out, services, options)
  const selection = selectLogs(project, names, options.index, format.addPod)
  const subjects: Subjects = { machines: [], ingresses: [], selections: [selection], container: undefined }
  let isEmpty = true
  const print: Print = async (batch) => {
    const shown = batch.filter(filter.matches)
    isEmpty &&= shown.length === 0
    if (shown.length > 0) await report.line(shown.map(format.render).join('\n'))
  }
  const listing = await listMembers(session, selection)
  const pods = listing.items.filter(isPod)
  const replaced = listReplacedOnLostMachines(pods)
  for (const { metadata, spec } of replaced)
    report.note(`the log of the replaced pod ${metadata.name} is omitted, because ${spec.nodeName} is not ready`)
  const sources = pods
    .filter((pod) => hasLog(pod) && !replaced.includes(pod))
    .flatMap((pod) => sourcesOf(pod, subjects))
    .map((source) => ({ ...source, notBeforeUs: filter.notBeforeUs }))
  const onNotice = (text: string): void => report.note(`-- ${text} --`)
  const reading = { api, sources, lines, filter, signal, onNotice, isStrict: false }
  const { isWhole, isNew } = await printContainerLogs({ ...reading, queries, follow: options.follow === true }, print)
  if (isEmpty && isWhole && lines !== 0) {
    if (queries.length > 0) onNotice('no matching lines')
    else if (sources.length > 0) report.note(`the current containers have no matching output; ${HISTORY_HINT}`)
  }

  if (options.follow && !haveAllEnded(project, names)) {
    const isOver = async (): Promise<boolean> => haveAllEnded(await readDeployed(session, project.name), names)
    const printNew: Print = (batch) => print(batch.filter(isNew))
    await followUntil(session, { subjects, listings: [listing], sources, signal, onNotice }, printNew, isOver)
  } else if (!isWhole) throw new ProjectError('some logs are missing from this output')
}

function isPod(object: ApiObject): object is Pod {
  return isOfType(object, PODS)
}

/** Whether the pod's container still exists. A deleted pod outlasts it for a moment. */
function hasLog(pod: Pod): boolean {
  return !pod.metadata.deletionTimestamp || !isTerminal(pod)
}

/** The evicted pods that remain until their machine returns, and whose service has another pod. */
export function listReplacedOnLostMachines(pods: readonly Pod[]): Pod[] {
  const continuing = new Set(pods.filter((pod) => !isOnLostMachine(pod)).map((pod) => serviceName(pod)))
  return pods.filter((pod) => isDeletedOrAbandoned(pod) && isOnLostMachine(pod) && continuing.has(serviceName(pod)))
}

function selectQueries(project: DeployedProject, names: readonly string[], index: number | undefined): LogQuery[] {
  const { namespace, labelSelector } = selectProject(project.name)
  if (index) {
    const replicas = filterByName(project.services, names).flatMap((service) => selectContainers(service, index))
    return replicas.map(({ name }) => ({ namespace, kind: PODS.kind, name }))
  }
  const requirements = [labelSelector, `!${ONE_OFF_LABEL}`]
  if (names.length > 0) requirements.push(`${SERVICE_LABEL} in (${names.join(',')})`)
  return [{ namespace, labelSelector: requirements.join(',') }]
}

/** Whole logs are merged by time, but --tail applies to each container. */
async function printContainerLogs(request: HistoryRequest, print: Print): Promise<PrintedHistory> {
  const { lines, queries } = request
  if (!lines) return printHistory(request, print)
  if (queries.length === 0) return printHistory({ ...request, isTailPerLog: true }, print)
  const tails = new Map<string | undefined, JournalLine[]>()
  const history = await printHistory({ ...request, lines: undefined }, async (batch) => {
    for (const line of batch) {
      const tail = tails.get(line.pod) ?? []
      tail.push(line)
      tails.set(line.pod, tail.length > 2 * lines ? tail.slice(-lines) : tail)
    }
  })
  for (const tail of tails.values()) await print(tail.slice(-lines))
  return history
}

function selectLogs(
  project: DeployedProject,
  names: readonly string[],
  index: number | undefined,
  onPod: (pod: Pod) => void,
): Members {
  const replicas = filterByName(project.services, names).flatMap((service) => selectContainers(service, index))
  const matches = (pod: ApiObject): boolean => {
    if (isPod(pod)) onPod(pod)
    if (index) return replicas.some(({ name }) => name === pod.metadata.name)
    return !pod.metadata.labels?.[ONE_OFF_LABEL] && (names.length === 0 || names.includes(serviceName(pod) ?? ''))
  }
  return { type: PODS, query: selectProject(project.name), matches }
}

function haveAllEnded({ services }: DeployedProject, names: readonly string[]): boolean {
  return filterByName(services, names).every(({ containers }) => containers.every(hasEnded))
}

async function followUntil(
  session: Session,
  request: FollowRequest,
  print: Print,
  isOver: () => Promise<boolean>,
): Promise<void> {
  const { api, signal } = session
  const { subjects, onNotice } = request
  const following = childController(signal)
  const stopFollowing = (): void => following.abort()
  const watching = follow(
    { ...session, signal: following.signal },
    {
      subject: 'the containers',
      initial: false,
      // `followLogs` reports a lost connection.
      read: () => isOver().catch(() => false),
      check: (haveEnded) => haveEnded || undefined,
      minIntervalMs: END_CHECK_INTERVAL_MS,
    },
  ).then(stopFollowing, stopFollowing)
  const cursors = new Map(request.sources.map(({ container, cursor }) => [container?.pod, cursor]))
  try {
    for await (const batch of followLogs(api, { ...request, signal: following.signal })) {
      for (const { pod, cursor } of batch) if (cursor > (cursors.get(pod) ?? '')) cursors.set(pod, cursor)
      await print(batch)
    }
  } finally {
    stopFollowing()
    await watching
  }
  if (signal.aborted) return

  // The last lines may still have been on their way.
  const listings = await Promise.all(subjects.selections.map((selection) => listMembers(session, selection)))
  const notBeforeUs = request.sources[0]?.notBeforeUs ?? 0
  const sources = listings
    .flatMap(({ items }) => items.filter((pod) => isPod(pod) && hasLog(pod)).flatMap((pod) => sourcesOf(pod, subjects)))
    .map((source): Source => ({ ...source, notBeforeUs, cursor: cursors.get(source.container?.pod) }))
  await printStoredLines({ api, sources, lines: undefined, signal, onNotice, isStrict: false }, print)
}
