/** The workloads that a machine has stopped or throttled, with the command that limits each. */
import { Machine } from '../../../crds/index.ts'
import { SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import type { Offender } from '../../../crds/machine/offenders.ts'
import { findTopOwner } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import type { Warning } from './result.ts'

interface Finding {
  readonly subject: PartialObject
  readonly summary: string
  readonly warning: Warning
}

const REASONS: Readonly<Record<Offender['resource'], string>> = {
  memory: 'MemoryExhausted',
  tasks: 'TasksExhausted',
  disk: 'DiskExhausted',
  inodes: 'DiskExhausted',
}
const OUTCOMES: Readonly<Record<Offender['action'], string>> = {
  Killed: 'was killed to protect the machine',
  Stopped: 'is stopped until the machine has enough again',
  Throttled: 'gets no more',
}
/** The kinds whose pod template `kubectl set resources` can change. */
const RESIZABLE_KINDS: readonly string[] = ['Deployment', 'StatefulSet', 'DaemonSet', 'ReplicationController']

/** The latest report of each workload and resource. */
export function findOffenders(view: View): Finding[] {
  return view.memoize('offenders', () => {
    const reports = view
      .unrestricted()
      .list<Machine>(Machine)
      .flatMap(({ metadata, status }) => status?.offenders?.map((each) => ({ ...each, machine: metadata.name })) ?? [])
    const findings = new Map<string, Finding>()
    for (const { machine, ...offender } of reports.sort((a, b) => a.time.localeCompare(b.time))) {
      const subject = findWorkload(offender, view)
      if (subject) findings.set(`${subject.metadata.uid} ${offender.resource}`, describe(subject, offender, machine))
    }
    return [...findings.values()]
  })
}

/** Undefined if it is gone, or if the caller may not see it. */
function findWorkload({ workload }: Offender, view: View): PartialObject | undefined {
  const [namespace, kindName = '', name = ''] = workload.split('/')
  const kind = view.findKind({ kind: kindName })
  const object = kind && view.get(kind, namespace || undefined, name)
  return object && findTopOwner(object, view)
}

function describe(subject: PartialObject, offender: Offender, machine: string): Finding {
  const { container, resource, used, action, time } = offender
  const user = container === undefined ? 'it' : `its container ${container}`
  const amount = resource === 'memory' || resource === 'disk' ? `${used} of ${resource}` : `${used} ${resource}`
  const message = `${user} used ${amount} on ${machine}, and ${OUTCOMES[action]}; ${advise(subject, offender, machine)}`
  const summary = `was using up a machine's ${resource}`
  return { subject, summary, warning: { reason: REASONS[resource], message, machine, since: time } }
}

function advise(subject: PartialObject, offender: Offender, machine: string): string {
  if (offender.resource === 'memory') return adviseOnMemory(subject, offender)
  if (offender.resource === 'tasks') return adviseOnTasks(subject, offender)
  return adviseOnDisk(subject, offender, machine)
}

/** A pod that fills its own ephemeral storage is killed, which frees the space. Other writers are stopped. */
function adviseOnDisk({ kind, metadata }: PartialObject, { action }: Offender, machine: string): string {
  const { name, namespace } = metadata
  if (action === 'Stopped') {
    const reference = [kind.toLowerCase(), namespace, name].filter(Boolean).join('/')
    return `delete files with "flotilla exec ${machine} -- rm FILE"; for the directory and other ways, run: flotilla why ${reference}`
  }
  const isResizable = RESIZABLE_KINDS.includes(kind) && metadata.labels?.[SERVICE_LABEL] === undefined
  if (!isResizable) return 'find out why it writes so much outside its volumes'
  return `to set a limit, run: kubectl set resources ${kind.toLowerCase()}/${name} -n ${namespace} --limits ephemeral-storage=1Gi`
}

function adviseOnMemory({ kind, metadata }: PartialObject, { container }: Offender): string {
  const { name, namespace, labels } = metadata
  if (kind === 'Unit') return `to set a limit, run: ${formatUnitLimit(name, { memory: '512Mi' })}`
  if (labels?.[SERVICE_LABEL] !== undefined) return 'to set a limit, add "mem_limit: 512m" to the service'
  if (!RESIZABLE_KINDS.includes(kind)) return 'set resources.limits.memory in its manifest'
  const target = `${kind.toLowerCase()}/${name} -n ${namespace}${container ? ` -c ${container}` : ''}`
  return `to set a limit, run: kubectl set resources ${target} --limits memory=512Mi`
}

/** Containers all have the same limit of tasks. */
function adviseOnTasks({ kind, metadata }: PartialObject, { action, used }: Offender): string {
  if (kind === 'Unit' && action === 'Throttled')
    return `if that is no leak, raise its limit with: ${formatUnitLimit(metadata.name, { tasks: 2 * Number(used) })}`
  if (kind === 'Unit') return `to set a limit, run: ${formatUnitLimit(metadata.name, { tasks: 500 })}`
  const init = metadata.labels?.[SERVICE_LABEL] === undefined ? 'shareProcessNamespace: true' : 'init: true'
  return `restart it and fix the leak; if the tasks are orphaned zombies, "${init}" reaps them`
}

function formatUnitLimit(name: string, limits: object): string {
  return `kubectl patch unit ${name} --type merge -p '${JSON.stringify({ spec: { resources: { limits } } })}'`
}
