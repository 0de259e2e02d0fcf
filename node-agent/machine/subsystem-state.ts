/** The latest state reported by the agent's subsystems, from which the Machine's status is built. */

import { isDeepStrictEqual } from 'node:util'
import type { MachineSockets } from '../../crds/machine/listening-sockets.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { DnsState } from '../dns/name-servers.ts'
import type { NetworkState } from '../network/index.ts'
import { type EngineState, idleEngineState } from '../pods/engine.ts'
import type { ObservedPod } from '../pods/observed-pod.ts'
import type { PodControl } from '../pressure/workloads.ts'
import type { ManifestState } from '../static/index.ts'
import type { UpdateState } from '../update/status.ts'
import type { Registration } from './registration.ts'
import type { MachineFacts } from './status.ts'

export interface SubsystemState {
  driverError: string | undefined
  hostAddress: string
  crashesMs?: readonly number[]
  /** Undefined if the fleet has no network. */
  network: NetworkState | undefined
  /** Undefined if there is nothing to report. */
  dns: DnsState | undefined
  serverOutage?: MachineFacts['serverOutage']
  ingress?: MachineFacts['ingress']
  failedBackends?: MachineFacts['failedBackends']
  failingLoops?: MachineFacts['failingLoops']
  portConflicts?: MachineFacts['portConflicts']
  containerFiles?: Pick<MachineFacts, 'containerFiles' | 'leftBehindData'>
  diskFailures?: MachineFacts['diskFailures']
  docker: EngineState
  /** The pods as of the last Docker query. */
  pods: readonly ObservedPod[]
  podControl?: PodControl | undefined
  /** Absent until the API server has sent the machine's units. */
  listUnits?: () => readonly Readonly<Unit>[]
  /** Like `listUnits`, but until then it lists the cached Units, which run without the server. */
  listLocalUnits?: () => readonly Readonly<Unit>[]
  /** Undefined until the first manifest is found. */
  manifests: ManifestState | undefined
  /** Undefined until the first update pass. */
  update: UpdateState | undefined
  /** Listening sockets outside units and pods; undefined until the first scan. */
  listens: MachineSockets | undefined
  /** Updates `listens` within seconds. */
  requestSocketScan?: () => void
}

export function initialSubsystemState(): SubsystemState {
  const initialState = { driverError: undefined, network: undefined, dns: undefined, manifests: undefined }
  return {
    ...initialState,
    update: undefined,
    listens: undefined,
    hostAddress: '',
    docker: idleEngineState(),
    pods: [],
  }
}

/** Stores a subsystem's state, and updates the Machine if it changed. */
export function reportTo<K extends keyof SubsystemState>(manager: SubsystemState, field: K, register: Registration) {
  return (state: SubsystemState[K]): void => {
    const isChanged = !isDeepStrictEqual(state, manager[field])
    manager[field] = state
    if (isChanged) register.wake()
  }
}
