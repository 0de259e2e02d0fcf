/** The dependencies of the pod reconcile loop and its watchdog. */

import type { Logger } from 'pino'
import type { Condition } from '../../crds/kind/metadata.ts'
import type { ApiClient } from '../../lib/client/client.ts'
import type { ServerList } from '../../lib/client/server-list.ts'
import type { EventRecorder } from '../../lib/controller/events.ts'
import type { Loop } from '../../lib/controller/loop.ts'
import type { LoadedImages } from '../images/index.ts'
import type { LogArchive } from '../logs/archive.ts'
import type { MachineNetwork } from '../network/index.ts'
import type { Policies } from '../network-policy/index.ts'
import type { DiskWriters } from '../pressure/holds.ts'
import type { Offenders } from '../pressure/offenders.ts'
import type { PodControl } from '../pressure/workloads.ts'
import type { MachineServices } from '../services/index.ts'
import type { ConnectToServer } from './api-upstreams.ts'
import type { EngineState } from './engine.ts'
import type { ContainerFiles } from './files/index.ts'
import type { PodIdentities } from './identities.ts'
import type { PodManager } from './known-pods.ts'
import type { ObservedPod } from './observed-pod.ts'
import type { PressureMonitor } from './pressure/monitor.ts'
import type { Records } from './records.ts'
import type { PodStatusWriter } from './status-writer.ts'
import type { ClaimedVolumes } from './volumes/claimed.ts'

export interface ReconcilerOptions {
  readonly client: ApiClient
  readonly machineName: string
  readonly dataDir: string
  /** Changes when the pods' ServiceAccount tokens must be replaced. */
  readonly tokenGeneration: () => number
  readonly address: () => string
  /** The machine's range of the pod network. Without one, only static and host-network pods run. */
  readonly network: Pick<
    MachineNetwork,
    'localRange' | 'isRangePending' | 'subscribe' | 'services' | 'isServiceRangeKnown'
  > &
    Partial<Pick<MachineNetwork, 'dockerSettled' | 'isDockerSettled'>>
  readonly services: Pick<MachineServices, 'inNamespace'> &
    Partial<Pick<MachineServices, 'countEndpoints'>> &
    Partial<Pick<MachineServices, 'forwardHostPorts' | 'isInRotation' | 'catchUp'>>
  /** If absent, NetworkPolicies are not enforced. */
  readonly policies?: Pick<Policies, 'enforce' | 'mayExist'>
  /** Without it, pods are evicted only for exceeding their own limits. */
  readonly pressure?: PressureMonitor
  readonly diskWriters?: DiskWriters
  readonly offenders?: Pick<Offenders, 'findPodBackoff' | 'subscribe'>
  /** Whether the machine has the slices of lib/os/slices.ts. */
  readonly isConfined?: boolean
  /** Called with undefined while there is no connection to Docker. */
  readonly onPodControl?: (control: PodControl | undefined) => void
  readonly logArchive?: Pick<LogArchive, 'keep' | 'prune'>
  readonly loadedImages?: LoadedImages
  readonly identities?: Pick<PodIdentities, 'track'>
  readonly events: Pick<EventRecorder, 'record'>
  readonly pods: PodManager
  readonly claimed: ClaimedVolumes
  readonly records: Records
  readonly files: ContainerFiles
  readonly writer: PodStatusWriter
  readonly loop: Loop
  readonly log: Logger
  readonly socketPath?: string
  /** Names and `prefix*` patterns that pods may set in addition to the safe sysctls. */
  readonly allowedUnsafeSysctls?: readonly string[] | undefined
  /** The API servers to relay pods' requests to. If absent, there is no relay. */
  readonly servers?: ServerList
  /** For the health checks of the pods' API relay. */
  readonly connectToServer?: ConnectToServer | undefined
  /** Why the machine cannot write to its disk, while that is so. */
  readonly diskFailure?: () => string | undefined
  /** The Machine's conditions; empty until they have been read. */
  readonly conditions?: () => readonly Condition[]
  /** Called after each round, and while there are no pods. */
  readonly onEngine?: (state: EngineState) => void
  /** Called with every listing of Docker's containers. */
  readonly onPods?: (pods: readonly ObservedPod[]) => void
}
