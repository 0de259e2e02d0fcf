/** The diagnosis API: what the API server reports about the fleet or about single objects. Runs in browsers too. */
import type { EndpointSlice } from '../../../crds/kubernetes/index.ts'
import type { Run, Startup } from '../workloads/startup.ts'

/**
 * GET returns a `FleetReport`; with `?unready`, the caller has found no ready server and the store gets less time to
 * answer. POST takes an `ObjectQuery` and returns an `ObjectReport`.
 */
export const DIAGNOSIS_PATH = '/flotilla.dev/diagnosis'

export interface ObjectRef {
  /** Such as `Deployment`, or `CONTROL_PLANE`. */
  readonly kind: string
  /** '' or absent for the core group. A query may omit it for a kind that has health checks. */
  readonly group?: string | undefined
  readonly namespace?: string | undefined
  readonly name: string
}

/** The kind of control plane checks, which have no API object. The name is that of the check, such as `leader`. */
export const CONTROL_PLANE = 'ControlPlane'

/** `progressing` needs only time. An object that is stopped, paused or scaled to zero on purpose is healthy. */
export type Health = 'healthy' | 'progressing' | 'failed'

export interface Explanation {
  /** Completes a sentence that starts with the object's name. */
  readonly verdict: string
  readonly tone: 'good' | 'warn' | 'bad'
  /** The causes, one per line. */
  readonly because: readonly string[]
  /** Suggested commands or actions. */
  readonly next: readonly string[]
}

/** The deepest failure that the caller may see. */
export interface Cause {
  readonly object: ObjectRef
  /**
   * `Backup`: data may not be restorable. `Data`: the object may not be using its newest data. Absent if the cause
   * concerns the health of the object itself.
   */
  readonly category?: 'Backup' | 'Data' | undefined
  /** Machine-readable, such as `CrashLoopBackOff`, `Unschedulable` or `MachineNotReady`. */
  readonly reason: string
  readonly message: string
  readonly machine?: string | undefined
  readonly container?: string | undefined
  readonly exitCode?: number | undefined
  /** When the failure began, in RFC 3339 format. */
  readonly since?: string | undefined
  /** The API path of the log that shows the failure. */
  readonly logPath?: string | undefined
  /** The objects whose changes can explain the failure: the top-level owner and its configuration. */
  readonly inputs?: readonly ObjectRef[] | undefined
  /** Other objects that are involved, such as a DataCopy, a VolumeBackup or the machine of an etcd member. */
  readonly related?: readonly ObjectRef[] | undefined
  /** Set for an instance of a unit if the unit's current version is healthy in another instance. */
  readonly worksElsewhere?: true | undefined
}

/** Work that a user has requested and a controller carries out. It is reported until it completes or is canceled. */
export interface Operation extends OperationCommands {
  readonly type: 'Drain' | 'Removal' | 'Restart' | 'Rollout' | 'Upgrade' | 'VolumeTransfer'
}

export interface OperationCommands {
  /** The command that follows the operation. */
  readonly follow: string
  /** The command that cancels it. Absent if it can no longer be canceled. */
  readonly cancel?: string | undefined
}

/** How far the failure of a replicated object extends beyond its first cause. */
export interface Extent {
  /** One cause for each further reason among the failed pods or instances. */
  readonly otherCauses?: readonly Cause[] | undefined
  /** Set if it serves nothing: it has no available replica, no quorum, no working endpoint or no working route. */
  readonly isDown?: true | undefined
  /** Set if it still serves, but lacks some of its replicas or routes. */
  readonly isDegraded?: true | undefined
}

export interface Assessment extends Explanation, Extent {
  readonly object: ObjectRef
  readonly health: Health
  /** The health at this moment, if the object has failed only because of earlier crashes. */
  readonly currentHealth?: Health | undefined
  /** Set exactly if `health` is `failed`. */
  readonly cause?: Cause | undefined
  /** The step that a progressing object is waiting for, such as an init container, if it is known. */
  readonly waitingFor?: Cause | undefined
  /** The number of failed pods, instances or routes behind it, if it has any. */
  readonly affected?: number | undefined
  readonly operation?: Operation | undefined
  /** On request, for a pod, Unit or workload whose members the caller may list. 0.5.0 does not report it. */
  readonly startup?: (Pick<Startup, 'state' | 'remainingMs'> & { readonly runs: readonly Run[] }) | undefined
  /** For a Service: the connections that the client can test from the machines. */
  readonly probes?: { readonly machines: readonly string[]; readonly endpoints: readonly ReadyEndpoint[] } | undefined
}

/** A failed top-level object. */
export interface Problem extends Extent {
  readonly object: ObjectRef
  /** Completes a sentence that starts with the object's name. */
  readonly summary: string
  readonly cause: Cause
  /** The number of failed pods, instances or routes; at least 1. */
  readonly affected: number
  /** Set if the object still works, but will fail unless the operator acts. */
  readonly isAdvanceWarning?: boolean | undefined
  readonly operation?: Operation | undefined
}

/** Worth knowing, but not a failure. */
export interface Notice {
  readonly object: ObjectRef
  readonly message: string
  readonly operation?: Operation | undefined
  /** Set for a silent machine, and for a workload with no available replica, until its grace period ends. */
  readonly isDown?: true | undefined
}

export interface FleetReport {
  readonly machines: { readonly total: number; readonly ready: number; readonly cordoned: number }
  readonly units: { readonly total: number; readonly byState: Readonly<Record<string, number>> }
  /** The number of objects by kind, for pod workloads, Services, Ingresses and claims. */
  readonly counts: Readonly<Record<string, number>>
  /** Likely root causes first: the control plane, machines, updates, volumes, workloads, Services, Ingresses. */
  readonly problems: readonly Problem[]
  /** Exceeds the length of `problems` if `?limit=` cut it. With a limit, the objects that are down come first. */
  readonly problemCount: number
  /** Top-level objects that are starting or rolling out, those with an operation first; at most 100. */
  readonly progressing: readonly Notice[]
  readonly notices: readonly Notice[]
  /** The kinds that the caller may not list in every namespace, and `CONTROL_PLANE`. */
  readonly notChecked: readonly string[]
  /** The version of the answering server, if the caller may see the control plane. 0.2.0 does not report it. */
  readonly serverVersion?: string | undefined
}

export const MAX_QUERIED_OBJECTS = 1_000

export interface ObjectQuery {
  /** At most `MAX_QUERIED_OBJECTS`. */
  readonly objects: readonly ObjectRef[]
  /** Also runs the scheduler's rules for each machine, which is too slow for polling. */
  readonly detailed?: boolean | undefined
  /** Requests `Assessment.startup`, which reads every pod or instance of the objects. */
  readonly startup?: boolean | undefined
  /** The results of `Assessment.probes`. */
  readonly attempts?: readonly ProbeResult[] | undefined
}

export interface ObjectReport {
  /** In the order of the query. A missing or forbidden object has failed, with the reason `NotFound` or `Forbidden`. */
  readonly assessments: readonly Assessment[]
}

export interface ReadyEndpoint {
  readonly address: string
  readonly port: number
  readonly protocol: string
  readonly machine: string | undefined
  /** `pod/NAME` or `unit/NAME`; its address where it is neither. */
  readonly target: string
}

/** The result of a connection attempt from one machine. */
export interface ProbeResult {
  readonly machine: string
  readonly address: string
  readonly port: number
  readonly answer: 'open' | 'refused' | 'silent'
}

/** `deployment/default/shop`, as the CLI accepts it. */
export function formatRef({ kind, namespace, name }: ObjectRef): string {
  return `${kind.toLowerCase()}/${namespace === undefined ? '' : `${namespace}/`}${name}`
}

/** The commands of an operation, one per line. */
export function formatOperation(operation: OperationCommands | undefined): string[] {
  if (operation === undefined) return []
  const { follow, cancel } = operation
  return [`to follow it: ${follow}`, ...(cancel ? [`to cancel it: ${cancel}`] : [])]
}

export function listReadyEndpoints(slices: readonly Readonly<EndpointSlice>[]): ReadyEndpoint[] {
  return slices.flatMap(({ endpoints, ports = [] }) =>
    endpoints
      .filter(({ conditions }) => conditions?.ready !== false)
      .flatMap(({ addresses: [address = ''], nodeName, targetRef }) =>
        ports.flatMap(({ port, protocol }) => {
          const target = targetRef ? `${targetRef.kind?.toLowerCase()}/${targetRef.name}` : address
          return port === undefined ? [] : [{ address, port, protocol, machine: nodeName, target }]
        }),
      ),
  )
}

/** The name of a managed etcd member is its host's name with a random suffix. */
export const hostOfMemberName = (name: string): string => name.replace(/-[0-9a-f]{6}$/, '')

/** Such a problem puts data at risk, but says nothing about the health of a workload. */
export function concernsOnlyData({ cause }: Problem): boolean {
  return cause.category === 'Backup' || cause.category === 'Data'
}

/** The rest of a report with this problem may be outdated. */
export function isStoreOutage({ cause }: { readonly cause: Pick<Cause, 'reason'> }): boolean {
  return cause.reason === 'StoreUnavailable' || cause.reason === 'QuorumLost'
}
