/** The workloads that a machine has stopped or throttled, with the command that limits each. */
import { Machine, type Pod, type Unit } from '../../../crds/index.ts'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import { quantityNumber } from '../../../crds/kind/quantity.ts'
import { isComposeObject, SERVICE_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { templateOf } from '../../../crds/kubernetes/pod/template.ts'
import { isMirror } from '../../../crds/machine/mirror.ts'
import { adviseFreeingSpace, formatUse, type Offender } from '../../../crds/machine/offenders.ts'
import { findTopOwner } from '../owners.ts'
import type { PartialObject, View } from '../view.ts'
import type { Warning } from './result.ts'

type Container = Pod['spec']['containers'][number]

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
/** The kinds that `flotilla set limits` changes. */
const LIMITABLE_KINDS: readonly string[] = ['Deployment', 'StatefulSet', 'DaemonSet', 'CronJob', 'Unit']
const MEBIBYTE = 2 ** 20
const SUGGESTED_MEMORY_MI = 512
const SUGGESTED_TASKS = 500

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
  const { container, resource, action, time } = offender
  const user = container === undefined ? 'it' : `its container ${container}`
  const message = `${user} used ${formatUse(offender)} on ${machine}, and ${OUTCOMES[action]}; ${advise(subject, offender, machine)}`
  const summary = `was using up a machine's ${resource}`
  return { subject, summary, warning: { reason: REASONS[resource], message, machine, since: time } }
}

function advise(subject: PartialObject, offender: Offender, machine: string): string {
  if (offender.resource === 'memory') return adviseOnMemory(subject, offender)
  if (offender.resource === 'tasks') return adviseOnTasks(subject, offender)
  return adviseOnDisk(subject, offender, machine)
}

/** A pod that fills its own ephemeral storage is killed, which frees the space. Other writers are stopped. */
function adviseOnDisk(subject: PartialObject, { action, claim, directory }: Offender, machine: string): string {
  if (claim !== undefined) {
    const target = `pvc/${claim} -n ${subject.metadata.namespace}`
    return adviseFreeingSpace(`"flotilla volume files ${target}" and "flotilla volume delete-files ${target} FILE"`)
  }
  if (directory !== undefined) return adviseFreeingSpace(`"flotilla exec ${machine} -- rm -r ${directory}/FILE"`)
  if (action === 'Stopped') return `for the commands that free space, run: flotilla why ${formatTarget(subject)}`
  if (!isLimitable(subject)) return 'find out why it writes so much outside its volumes'
  return `to set a limit, run: ${formatLimit(subject, '--ephemeral-storage 1Gi')}`
}

function adviseOnMemory(subject: PartialObject, { container: name, volume }: Offender): string {
  // A container's memory limit stops counting these files when the container restarts.
  if (volume !== undefined && isComposeObject(subject))
    return 'to set a limit, give its tmpfs a size in its Compose file'
  if (volume !== undefined) return `to set a limit, give its volume ${volume} a sizeLimit that fits the machine`
  const { kind, metadata } = subject
  const container = findContainer(subject, name)
  const resources = kind === 'Unit' ? (subject as Unit).spec.resources : container?.resources
  // A limit below the request is invalid.
  const requestedMi = Math.ceil(quantityNumber(resources?.requests?.memory ?? 0) / MEBIBYTE)
  const limitMi = Math.max(SUGGESTED_MEMORY_MI, requestedMi)
  // A Unit's limits do not apply to the containers that it starts.
  if (kind === 'Unit' && name !== undefined) return `to set a limit, add "--memory ${limitMi}m" to its "docker run"`
  if (isLimitable(subject)) {
    const selection = container ? `-c ${container.name} ` : ''
    return `to set a limit, run: ${formatLimit(subject, `${selection}--memory ${limitMi}Mi`)}`
  }
  if (isComposeObject(subject)) {
    const service = `the service ${metadata.labels?.[SERVICE_LABEL] ?? metadata.name}`
    return `to set a limit, give ${service} "mem_limit: ${limitMi}m" in its Compose file, and run: flotilla compose up -d`
  }
  const field = kind === 'Unit' ? 'spec.resources.limits.memory' : 'resources.limits.memory of the container'
  return `to set a limit, set ${field} to ${limitMi}Mi ${describeSource(subject)}`
}

/** Containers all have the same limit of tasks. */
function adviseOnTasks(subject: PartialObject, { action, used, container }: Offender): string {
  if (subject.kind !== 'Unit') {
    const init = isComposeObject(subject) ? 'init: true' : 'shareProcessNamespace: true'
    return `restart it and fix the leak; if the tasks are orphaned zombies, "${init}" reaps them`
  }
  const isThrottled = action === 'Throttled'
  const purpose = isThrottled ? 'if that is no leak and it needs a higher limit' : 'to set a limit'
  const tasks = isThrottled ? 2 * Number(used) : SUGGESTED_TASKS
  if (container !== undefined) return `${purpose}, add "--pids-limit ${tasks}" to its "docker run"`
  if (isLimitable(subject)) return `${purpose}, run: ${formatLimit(subject, `--tasks ${tasks}`)}`
  return `${purpose}, set spec.resources.limits.tasks to ${tasks} ${describeSource(subject)}`
}

/** Compose, an operator or a machine would undo a change of its object. */
function isLimitable(subject: PartialObject): boolean {
  const isManaged = isComposeObject(subject) || isMirror(subject) || controllerOf(subject.metadata) !== undefined
  return LIMITABLE_KINDS.includes(subject.kind) && !isManaged
}

function describeSource(subject: PartialObject): string {
  if (isMirror(subject)) return 'in its static manifest on the machine'
  const owner = controllerOf(subject.metadata)
  return owner ? `through its ${owner.kind} ${owner.name}` : 'in its manifest, and then delete and apply it'
}

function findContainer(subject: PartialObject, name: string | undefined): Container | undefined {
  const pod = (subject.kind === 'Pod' ? subject : templateOf(subject as ApiObject)) as Pod | undefined
  const { containers = [], initContainers = [] } = pod?.spec ?? {}
  return [...containers, ...initContainers].find((container) => container.name === name)
}

function formatLimit(subject: PartialObject, options: string): string {
  return `flotilla set limits ${formatTarget(subject)} ${options}`
}

function formatTarget({ kind, metadata: { namespace, name } }: PartialObject): string {
  const target = [kind.toLowerCase(), namespace, name].filter(Boolean).join('/')
  // A unit's name may have systemd's escapes.
  return target.includes('\\') ? `'${target}'` : target
}
