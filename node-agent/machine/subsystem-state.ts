/** The latest state reported by the agent's subsystems, from which the Machine's status is built. */

import { isDeepStrictEqual } from 'node:util'
import type { MachineSockets } from '../../crds/machine/listening-sockets.ts'
import type { Unit } from '../../crds/unit/unit.ts'
import type { NetworkState } from '../network/index.ts'
import { type EngineState, idleEngineState } from '../pods/engine.ts'
import type { ObservedPod } from '../pods/observed-pod.ts'
import type { PodControl } from '../pressure/workloads.ts'
import type { UpdateState } from '../update/status.ts'
import type { Registration } from './registration.ts'
import type { MachineFacts } from './status.ts'

export interface SubsystemState {
  driverError: string | undefined
  hostAddress: string
  /** Undefined if the fleet has no network. */
  network: NetworkState | undefined
  failedBackends?: MachineFacts['failedBackends']
  portConflicts?: MachineFacts['portConflicts']
  containerFiles?: Pick<MachineFacts, 'containerFiles' | 'leftBehindData'>
  docker: EngineState
  /** The pods as of the last Docker query. */
  pods: readonly ObservedPod[]
  podControl?: PodControl | undefined
  /** Absent until the API server has sent the machine's units. */
  listUnits?: () => readonly Readonly<Unit>[]
  /** Like `listUnits`, but until then it lists the cached Units, which run without the server. */
  listLocalUnits?: () => readonly Readonly<Unit>[]
  /** Undefined until the first update pass. */
  update: UpdateState | undefined
  /** Listening sockets outside units and pods; undefined until the first scan. */
  listens: MachineSockets | undefined
  /** Updates `listens` within seconds. */
  requestSocketScan?: () => void
}

export function initialSubsystemState(): SubsystemState {
  return {
    driverError: undefined,
    network: undefined,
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
