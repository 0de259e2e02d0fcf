/** Connects the reconcilers of Units and pods to the agent's shared state. */
import { DISK_FAILURE } from '../crds/machine/machine-faults.ts'
import { Unit } from '../crds/unit/unit.ts'
import type { EventRecorder } from '../lib/controller/events.ts'
import type { Runnable } from '../lib/controller/runnable.ts'
import type { ConditionRegistry } from './machine/conditions.ts'
import { readAllocatable, readEpoch } from './machine/facts.ts'
import type { Registration } from './machine/registration.ts'
import { reportTo, type SubsystemState } from './machine/subsystem-state.ts'
import { createLogLinks } from './monitoring/log-links.ts'
import type { AgentOptions } from './options.ts'
import { type PodsOptions, podsRunnable } from './pods/index.ts'
import { hasContainer } from './pods/observed-pod.ts'
import { type UnitsOptions, unitsRunnable } from './units/index.ts'

export async function createUnitsRunnable(
  { client, name: machineName, driver, dataDir, serverWaitMs, log }: AgentOptions,
  manager: SubsystemState,
  register: Registration,
  {
    events,
    ...others
  }: Pick<UnitsOptions, 'exclusive' | 'stateCopies' | 'staticUnits' | 'isInRotation' | 'offenders'> & {
    events: EventRecorder
  },
): Promise<Runnable> {
  return unitsRunnable({
    client,
    machineName,
    driver,
    dataDir,
    log,
    ...others,
    epoch: readEpoch(),
    ...(serverWaitMs !== undefined && { serverWaitMs }),
    onDriverError: reportTo(manager, 'driverError', register),
    isPodContainer: (container) => manager.pods.some((pod) => hasContainer(pod, container)),
    onSynced: (listUnits) => {
      manager.listUnits = listUnits
    },
    onLoaded: (listUnits) => {
      manager.listLocalUnits = listUnits
    },
    onSocketScanner: (requestScan) => {
      manager.requestSocketScan = requestScan
    },
    onHostSockets: (others) => {
      manager.listens = others
      register.wake()
    },
    onEvent: (unit, { type, reason }, message) =>
      events.record(
        { apiVersion: Unit.apiVersion, kind: Unit.kind, metadata: unit.metadata },
        { type, reason, message },
      ),
  })
}

export function createPodsRunnable(
  {
    client,
    name: machineName,
    driver,
    dataDir,
    dockerSocket: socketPath,
    servers,
    connectToServer,
    serverWaitMs,
    allowedUnsafeSysctls,
    evictionHard,
    renewal,
    log,
  }: AgentOptions,
  manager: SubsystemState,
  register: Registration,
  conditions: ConditionRegistry,
  others: Omit<PodsOptions, 'client' | 'machineName' | 'dataDir' | 'log' | 'address' | 'room'>,
): Runnable {
  const linkLogs = driver.kind === 'system' ? createLogLinks(log) : undefined
  return podsRunnable({
    client,
    machineName,
    dataDir,
    serverWaitMs,
    evictionHard,
    log,
    ...others,
    address: () => manager.hostAddress,
    room: () => ({ allocatable: readAllocatable(), units: manager.listUnits?.() }),
    onPods: (pods) => {
      manager.pods = pods
      void linkLogs?.(pods)
    },
    isConfined: driver.slices !== undefined,
    onPodControl: (control) => {
      manager.podControl = control
    },
    diskFailure: () => conditions.find(DISK_FAILURE)?.message,
    conditions: register.storedConditions,
    onTlsRenewal: renewal?.subscribe,
    onEngine: reportTo(manager, 'docker', register),
    onContainerFiles: reportTo(manager, 'containerFiles', register),
    ...(socketPath !== undefined && { socketPath }),
    ...(servers && { servers: servers.list, connectToServer }),
    ...(allowedUnsafeSysctls && { allowedUnsafeSysctls }),
  })
}
