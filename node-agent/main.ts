/** The node agent: sends heartbeats, reports the Machine's status, and runs the units and pods scheduled to it. */

import { join } from 'node:path'
import type { Logger } from 'pino'
import { AUTHORITIES_ANNOTATION } from '../crds/keys/access.ts'
import type { Condition } from '../crds/kind/metadata.ts'
import type { Machine } from '../crds/machine/machine.ts'
import { Unit } from '../crds/unit/unit.ts'
import { createRecorder, type EventRecorder } from '../lib/controller/events.ts'
import { group, type Runnable } from '../lib/controller/runnable.ts'
import { monotonicUs } from '../lib/time/clock.ts'
import { DEFAULT_LEASE_DURATION_MS } from '../lib/time/timeouts.ts'
import { backupsRunnable } from './backups/index.ts'
import { openCompatUnits } from './compat-units/index.ts'
import { createDataCopies, type DataCopies } from './data-copies/index.ts'
import { ownDnsCondition } from './dns/index.ts'
import { legacyListeners } from './etcd-v2-forward/listeners.ts'
import { type LoadedImages, openLoadedImages } from './images/index.ts'
import { createImageSessions } from './images/sessions.ts'
import { BackendMonitor } from './ingress/backend-monitor.ts'
import { ingressRunnable, ownIngressConditions } from './ingress/index.ts'
import { Traffic } from './ingress/traffic.ts'
import { openLogArchive } from './logs/archive.ts'
import { createLogSearch } from './logs/endpoint.ts'
import { lostMachinesRunnable } from './lost-machines/index.ts'
import { isWorkloadProcess } from './lost-machines/workloads.ts'
import type { Renewal } from './machine/certificate.ts'
import { type ConditionRegistry, createConditionRegistry } from './machine/conditions.ts'
import { crashDetector } from './machine/crashes.ts'
import { diskQueueRunnables } from './machine/disk-queues.ts'
import { diskMonitor } from './machine/disks/monitor.ts'
import { ownExpiryWarnings } from './machine/expiry-warnings.ts'
import { readFacts } from './machine/facts.ts'
import { heartbeat } from './machine/heartbeat.ts'
import { localServerRunnables } from './machine/local-server.ts'
import { runMonitored } from './machine/loop-health.ts'
import { createMembership } from './machine/membership.ts'
import { openRebootReporter, type RebootReporter } from './machine/reboots.ts'
import { type Registration, registration, waitUntilNameIsFree } from './machine/registration.ts'
import { type MachineFacts, statusChange } from './machine/status.ts'
import { initialSubsystemState, reportTo, type SubsystemState } from './machine/subsystem-state.ts'
import { createMachineFactsReader } from './machine-facts.ts'
import { ownNetworkConditions } from './network/conditions.ts'
import { createRestartGuard, type RestartGuard } from './network/docker/restart-guard.ts'
import { createMachineNetwork, type MachineNetwork, type NetworkState } from './network/index.ts'
import { createPolicies } from './network-policy/index.ts'
import type { AgentOptions } from './options.ts'
import { openPodIdentities, type PodIdentities } from './pods/identities.ts'
import { openPressureMonitor } from './pods/pressure/monitor.ts'
import { DiskGuard } from './pressure/disk/guard.ts'
import { guardRunnable } from './pressure/guard.ts'
import { openOffenders } from './pressure/offenders.ts'
import { Workloads } from './pressure/workloads.ts'
import { removeLeftovers, setDamageLog } from './records/store.ts'
import { restoreTestsRunnable } from './restore-tests/index.ts'
import type { ActionEvent } from './server/action.ts'
import { createDelegatedAccess } from './server/delegated-access.ts'
import { type AgentEndpoint, serveAgent } from './server/server.ts'
import { type MachineServices, servicesRunnable } from './services/index.ts'
import { openStateCopies } from './state-copies/index.ts'
import { openStaticObjects } from './static/index.ts'
import { createMachineStats, type MachineStats } from './stats/index.ts'
import { UsageRecorder } from './stats/recorder.ts'
import { createExclusive } from './units/exclusive.ts'
import { type MachineUpdates, machineUpdates } from './update/index.ts'
import type { UpdateState } from './update/status.ts'
import { createUploads } from './volume-transfers/import/uploads.ts'
import { createVolumeReceiver } from './volume-transfers/index.ts'
import { createVolumeStreams } from './volume-transfers/streams.ts'
import { createPodsRunnable, createUnitsRunnable } from './workload-runnables.ts'

interface SubsystemOptions extends AgentOptions {
  readonly conditions: ConditionRegistry
}

/**
 * Runs until `signal` aborts, and leaves all units running. Rejects if startup fails (the endpoint's address is in use,
 * or the data directory is unreadable). Waits for an unreachable server or service manager.
 */
export function runAgent(options: AgentOptions): Promise<void> {
  setDamageLog(options.log)
  return runSubsystems({ ...options, conditions: createConditionRegistry() })
}

async function runSubsystems(options: SubsystemOptions): Promise<void> {
  const { client, name, driver, dataDir, renewal, conditions, log, signal } = options
  const { leaseDurationMs = DEFAULT_LEASE_DURATION_MS } = options
  const machineOptions = { ...options, machineName: name }
  const copies = createDataCopies(machineOptions)
  const pressure = await openPressureMonitor({ ...options, listCopies: copies.informer.list })
  await guardName(options)
  // In the background, because a hung disk must not keep the agent from reporting it.
  void removeLeftovers(dataDir, Date.now()).catch((err: unknown) => log.debug({ err }, 'temporary files not removed'))
  const stopping = new AbortController()
  const manager = initialSubsystemState()
  const events = createRecorder({ client, component: 'flotilla-agent', podSource: 'kubelet', host: name, log })
  const offenders = await openOffenders({ dataDir, events, log })
  const identities = await openPodIdentities(options)
  const logArchive = await openLogArchive({ dataDir, identities, pressure, log })
  const uploads = createUploads()
  const restartGuard = createRestartGuard()
  const loadedImages = openLoadedImages({ ...machineOptions, events, logArchive, restartGuard })
  const { informer: records, checkRollback, noteEarlyErasure } = copies
  const { usage, load, ...proxy } = createMeters(options, manager, identities, copies)
  const stateCopies = await openStateCopies({ ...machineOptions, records, checkRollback, noteEarlyErasure })
  const endpoint = await openEndpoint(options, manager, events, {
    load,
    usage,
    ...proxy,
    searchLogs: createLogSearch({ machineName: name, archive: logArchive, identities, runtime: () => manager }),
    upgrades: new Map([...createVolumeStreams(options, uploads), ...createImageSessions(loadedImages, restartGuard)]),
    checkRestart: stateCopies.checkRestart,
    signal: stopping.signal,
  })
  const readMachineFacts = createMachineFactsReader(options, endpoint, manager, { loadedImages, conditions, offenders })
  const reboots = await openRebootReporter({ client, machineName: name, dataDir, events })
  const reporters = { readMachineFacts, reboots }
  const { register, updates } = await createRegistrationAndUpdates(options, manager, reporters, loadedImages)
  renewal?.onCheck(register.wake)
  ownExpiryWarnings(conditions, renewal, options.serve?.tls)
  offenders.subscribe(register.wake)
  const network = await createNetwork(options, manager, register, restartGuard)
  const own = await openStaticObjects({ ...machineOptions, directory: options.manifests ?? join(dataDir, 'manifests') })
  const exclusive = createExclusive({ driver, leaseDurationMs, nowUs: monotonicUs, log })
  const membership = createMembership(client, register, log)
  const asMember = { ...options, client: membership.client }
  const services = createServicesRunnable({ ...options, events }, network, manager, register)
  const unitDeps = { events, exclusive, stateCopies, staticUnits: own.units, isInRotation: services.isInRotation }
  const units = await createUnitsRunnable(asMember, manager, register, { ...unitDeps, offenders })
  const policies = createPolicies({ ...machineOptions, network, events })
  const transfers = createVolumeReceiver({ ...machineOptions, uploads, stateCopies, loadedImages })
  const podDeps = { events, network, services, policies, pressure, loadedImages, staticPods: own.pods, transfers }
  const workloads = createWorkloads(options, manager)
  const diskWriters = new DiskGuard({ ...machineOptions, workloads, pressure, offenders, listCopies: records.list })
  const podHistory = { identities, logArchive, diskWriters, offenders, onVolumeSize: usage.sizes.setVolume }
  const pods = createPodsRunnable(asMember, manager, register, conditions, { ...podDeps, ...podHistory, copies })
  const onRenewed = (sentAtUs: number): Promise<void> => {
    register.onLeaseRenewed()
    return exclusive.renewed(sentAtUs)
  }
  const beat = heartbeat({ ...machineOptions, leaseDurationMs, reboots, onRenewed, onOutcome: membership.observe })
  const proxyReports = {
    onState: ownIngressConditions(conditions),
    onFailedBackends: reportTo(manager, 'failedBackends', register),
  }
  const ingress = ingressRunnable({ ...machineOptions, network, events, ...proxy, ...proxyReports })
  const work = [network, services, policies, pressure, own, units, pods, updates, ingress, transfers, loadedImages]
  const stores = [copies, stateCopies, identities, logArchive]
  const { dockerDirectories } = pressure
  const parts = [
    diskMonitor({ ...options, dockerDirectories, listCopies: records.list, hasSystemUnits: driver.kind === 'system' }),
    ...createAuxiliaryRunnables(options, manager),
    guardRunnable({ ...options, workloads, offenders }),
    diskWriters,
    backupsRunnable({ ...options, copies }),
    ...(await openCompatUnits(options, network)),
    events,
    beat,
    register,
    ...(endpoint ? [usage, load.recorder] : []),
    ...work,
    createLostMachinesRunnable(options, network, services, manager),
    ...stores,
    restoreTestsRunnable({ ...options, network, services, loadedImages, isConfined: driver.slices !== undefined }),
  ]
  try {
    await runMonitored(group('agent', parts), { conditions, storedConditions: register.storedConditions }, signal)
  } finally {
    stopping.abort()
    await endpoint?.closed
  }
}

type EndpointParts = Pick<
  Parameters<typeof serveAgent>[0],
  'load' | 'usage' | 'traffic' | 'backends' | 'searchLogs' | 'upgrades' | 'checkRestart' | 'signal'
>

async function openEndpoint(
  { client, name, driver, dataDir, dockerSocket, renewal, serve, log }: AgentOptions,
  manager: SubsystemState,
  events: EventRecorder,
  parts: EndpointParts,
): Promise<AgentEndpoint | undefined> {
  if (serve === undefined) return undefined
  return serveAgent({
    ...serve,
    ...parts,
    driver,
    pods: () => manager.pods,
    access: createDelegatedAccess(client, name),
    dockerSocket,
    dataDir,
    log,
    onAction: (actionEvent: ActionEvent) => recordManualAction(actionEvent, events, log),
    ...(renewal && { onTlsRenewal: renewal.subscribe }),
  })
}

function createMeters(
  { client, name: machineName, driver, dataDir, serve, conditions, log }: SubsystemOptions,
  subsystems: SubsystemState,
  identities: PodIdentities,
  copies: DataCopies,
): {
  readonly usage: UsageRecorder
  readonly load: MachineStats
  readonly traffic: Traffic
  readonly backends: BackendMonitor
} {
  const listCopies = copies.informer.list
  const usage = new UsageRecorder({ client, machineName, dataDir, identities, subsystems, conditions, listCopies, log })
  const load = createMachineStats({ machineName, driver, pods: () => subsystems.pods, dataDir, usage })
  // Without an endpoint, no server can collect the history, and the recorder does not run.
  return { usage, load, traffic: new Traffic(dataDir, serve && usage.requests), backends: new BackendMonitor() }
}

function createWorkloads({ driver }: AgentOptions, manager: SubsystemState): Workloads {
  return new Workloads({
    slices: driver.slices,
    pods: () => manager.podControl,
    units: () => manager.listLocalUnits?.(),
  })
}

function createServicesRunnable(
  options: SubsystemOptions & { readonly events: EventRecorder },
  network: MachineNetwork,
  manager: SubsystemState,
  register: Registration,
): MachineServices {
  const hasDnsService = options.driver.kind === 'system' && !options.isTemporary
  const onDnsState = ownDnsCondition(options.conditions)
  const reportConflicts = reportTo(manager, 'portConflicts', register)
  return servicesRunnable({
    ...options,
    machineName: options.name,
    network,
    hasDnsService,
    onDnsState,
    onPortConflicts: reportConflicts,
    // A host service may have started, and its port must be reserved before it stops again.
    onListenersChange: () => manager.requestSocketScan?.(),
  })
}

function createLostMachinesRunnable(
  { client, name: machineName, dataDir, log }: AgentOptions,
  network: MachineNetwork,
  services: MachineServices,
  manager: SubsystemState,
): Runnable {
  const isWorkload = (pid: string): boolean => isWorkloadProcess(pid, manager)
  const { setUnreachable: onUnreachable, readRules } = services
  return lostMachinesRunnable({ client, machineName, dataDir, network, isWorkload, onUnreachable, readRules, log })
}

function createAuxiliaryRunnables(options: SubsystemOptions, manager: SubsystemState): Runnable[] {
  const { client, driver, conditions, servers, etcdV2, renewal, log } = options
  const machine = { client, address: () => manager.hostAddress, pods: () => manager.pods, log }
  return [
    crashDetector(options),
    ...diskQueueRunnables(options),
    ...(servers ? [servers.follow(client)] : []),
    ...(renewal ? [renewal] : []),
    ...localServerRunnables(conditions, driver.kind === 'system'),
    ...(etcdV2 ? legacyListeners({ ...etcdV2, onTlsRenewal: renewal?.subscribe, machine, log }) : []),
  ]
}

function recordManualAction({ subject, reason, message }: ActionEvent, events: EventRecorder, log: Logger): void {
  const { name, uid, unitName, actor } = subject
  log.info({ unit: name, unitName, actor, message }, 'manual unit action')
  events.record(
    { apiVersion: Unit.apiVersion, kind: Unit.kind, metadata: { name, uid } },
    { type: 'Normal', reason, message },
  )
}

/** The fleet's CAs may differ from those that the machine trusts. */
function requestTrustedCAs(renewal: Renewal | undefined, { metadata }: Readonly<Machine>): void {
  const wanted = metadata.annotations?.[AUTHORITIES_ANNOTATION]
  if (wanted) renewal?.setAuthorities(wanted.split(','))
}

async function createRegistrationAndUpdates(
  options: SubsystemOptions,
  manager: SubsystemState,
  reporters: { readonly readMachineFacts: () => Promise<MachineFacts>; readonly reboots: RebootReporter },
  loadedImages: LoadedImages,
): Promise<{ readonly register: Registration; readonly updates: MachineUpdates }> {
  const { client, name, driver, dataDir, dockerSocket, renewal, serve, log } = options
  const { leaseDurationMs = DEFAULT_LEASE_DURATION_MS } = options
  const { bootID = '' } = await readFacts({ hasSystemd: false })
  const onMachine = (machine: Readonly<Machine>): void => {
    requestTrustedCAs(renewal, machine)
    updates.onMachineChange(machine)
    loadedImages.onMachineChange(machine)
    serve?.reverseTunnels?.onMachineChange(machine)
  }
  const register = registration({
    client,
    machineName: name,
    leaseDurationMs,
    log,
    ...reporters,
    conditions: options.conditions,
    onMachine,
  })
  loadedImages.subscribe(register.wakeNow)
  const onState = (state: UpdateState): void => {
    manager.update = state
    register.wake()
  }
  const conditions = async (): Promise<readonly Condition[]> => {
    const machine = { metadata: { name } }
    const facts = { ...(await reporters.readMachineFacts()), reports: options.conditions.collect(machine) }
    return statusChange(machine, facts, new Date())?.conditions ?? []
  }
  const pods = () => manager.pods
  const updates = machineUpdates({ client, driver, dataDir, dockerSocket, bootID, pods, conditions, onState, log })
  return { register, updates }
}

async function guardName(options: AgentOptions): Promise<void> {
  const { machineID = '' } = await readFacts({ hasSystemd: false })
  const { name: machineName, leaseDurationMs = DEFAULT_LEASE_DURATION_MS } = options
  await waitUntilNameIsFree({ ...options, machineName, machineID, leaseDurationMs }, options.signal)
}

async function createNetwork(
  options: SubsystemOptions,
  subsystems: SubsystemState,
  register: Registration,
  restartGuard: RestartGuard,
): Promise<MachineNetwork> {
  const { machineID = '' } = await readFacts({ hasSystemd: false })
  const onState = (state: NetworkState | undefined): void => {
    subsystems.network = state
    register.wake()
  }
  ownNetworkConditions(options.conditions, () => subsystems.network)
  const isPodAddress = (address: string) =>
    subsystems.pods.some(({ sandboxes }) => sandboxes.some((sandbox) => sandbox.address === address))
  const shared = { ...options, isPodAddress, restartGuard }
  return createMachineNetwork({ ...shared, machineName: options.name, machineID, onState })
}
