/**
 * Assembles the controllers of one process. Informers always run; controllers run only while the process is the leader.
 */
import type { Logger } from 'pino'
import { DNSName } from '../crds/dns/dns-name.ts'
import { CONTROLLERS_LEASE, EVENT_NAMESPACE, MACHINE_LEASES } from '../crds/group.ts'
import type { ApiObject, Kind, ObjectOf } from '../crds/kind/kind.ts'
import {
  ControllerRevision,
  CronJob,
  DaemonSet,
  Deployment,
  EndpointSlice,
  Endpoints,
  Job,
  Lease,
  Namespace,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  ReplicaSet,
  ReplicationController,
  Service,
  StatefulSet,
} from '../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../crds/kubernetes/network.ts'
import { DataCopy } from '../crds/machine/data-copy.ts'
import { Machine } from '../crds/machine/machine.ts'
import { VolumeTransfer } from '../crds/machine/volume-transfer.ts'
import { Unit } from '../crds/unit/unit.ts'
import { createBackoff } from '../lib/async/backoff.ts'
import { ignoreApiError, isApiError } from '../lib/client/api-error.ts'
import type { ApiClient } from '../lib/client/client.ts'
import { createInformer, type Informer } from '../lib/client/informer.ts'
import type { KnownServers } from '../lib/client/known-servers.ts'
import { createLoadMeter, type ServerLoad } from '../lib/controller/batching.ts'
import type { EventRecorder } from '../lib/controller/events.ts'
import { createElection, type Election, leaderTiming } from '../lib/controller/leader.ts'
import { createLeaderRecorder } from '../lib/controller/leader-events.ts'
import { gatedClient } from '../lib/controller/leader-gate.ts'
import { group, type Runnable } from '../lib/controller/runnable.ts'
import { aborted, sleep, systemClock } from '../lib/time/clock.ts'
import { createAcme } from './acme/index.ts'
import { createAutoscalers } from './autoscaler/index.ts'
import { createBackups } from './backups/index.ts'
import { createComposeRecovery } from './compose-recovery/index.ts'
import { createDataCopies } from './data-copies/index.ts'
import { createDisruption } from './disruption/index.ts'
import { createStaleTargetCleaner } from './disruption/stale-targets.ts'
import { createDnsNames } from './dns-names/index.ts'
import { createDrain } from './drain/index.ts'
import { createDrainRequests } from './drain/requests/index.ts'
import { createEndpointSlices } from './endpoint-slices/index.ts'
import { createFailureCounter } from './failures/index.ts'
import { createGarbageCollector } from './garbage-collector/index.ts'
import type { SharedInformers } from './garbage-collector/kinds.ts'
import { createIngress } from './ingress/index.ts'
import { createLoadBalancers } from './load-balancer/index.ts'
import { createEvacuation } from './machine-lifecycle/evacuation/index.ts'
import { createMachineLifecycle, type MachineLifecycle } from './machine-lifecycle/index.ts'
import { createNamespaceIsolation } from './namespace-isolation/index.ts'
import { createProxyAdmission } from './namespace-isolation/proxy-admission.ts'
import { createNetworkIsolation } from './network-isolation/index.ts'
import { createPersistentVolumes } from './persistent-volumes/index.ts'
import { createRollouts } from './rollouts/index.ts'
import { createScheduler } from './scheduler/index.ts'
import { mergeUnitsAndPods } from './scheduler/pods.ts'
import { createPreemption } from './scheduler/preemption/index.ts'
import { createSubnets } from './subnet/index.ts'
import { createUnitSet } from './unit-set/index.ts'
import { createUpdates } from './update/index.ts'
import { createVolumeTransfers } from './volume-transfer/index.ts'
import { createCronJobs } from './workloads/cron-job/index.ts'
import { createDaemonSets } from './workloads/daemon-set/index.ts'
import { createDeployments } from './workloads/deployment/index.ts'
import { createJobs } from './workloads/job/index.ts'
import { createReplicaSets } from './workloads/replica-set/index.ts'
import { createStatefulSets } from './workloads/stateful-set/index.ts'

export interface ControllersOptions {
  readonly client: ApiClient
  /** Unique among the processes that run controllers, for example host name and PID. */
  readonly identity: string
  readonly log: Logger
  /** The API server list that `client` uses, which is kept up to date. Omit it for a single server. */
  readonly servers?: KnownServers
  /** Time without a heartbeat after which a machine is lost. The leader lease scales with it. Defaults to 8,000. */
  readonly leaseDurationMs?: number
  /** Holds restic's cache. Without it, there is none. */
  readonly dataDir?: string
}

/** Connection pool size for `client`, equal to the scheduler's write concurrency. */
export const CONTROLLER_CONNECTIONS = 32
/** Enough to keep up with the workload controllers and the scheduler. */
const EVENT_SENDERS = 8

/** Resolves after `signal` aborts, all controllers have stopped and the leader lease is released. */
export function runControllers(options: ControllersOptions & { readonly signal: AbortSignal }): Promise<void> {
  return createControllers(options).start(options.signal)
}

export function createControllers(options: ControllersOptions): Runnable & Pick<Election, 'isLeader'> {
  const { client, identity, log, servers } = options
  const following = servers ? [servers.follow(client)] : []
  const informer = <K extends Kind>(kind: K, namespace?: string) =>
    createInformer({ client, kind, log, ...(namespace === undefined ? {} : { namespace }) })
  const machines = informer(Machine)
  const units = informer(Unit)
  const leases = informer(Lease, MACHINE_LEASES)
  const dnsNames = informer(DNSName)
  const workloads = {
    pods: informer(Pod),
    deployments: informer(Deployment),
    sets: informer(ReplicaSet),
    controllers: informer(ReplicationController),
    jobs: informer(Job),
    cronJobs: informer(CronJob),
    daemons: informer(DaemonSet),
    statefulSets: informer(StatefulSet),
    claims: informer(PersistentVolumeClaim),
    volumes: informer(PersistentVolume),
    revisions: informer(ControllerRevision),
    services: informer(Service),
    ingresses: informer(Ingress),
    ingressClasses: informer(IngressClass),
  }
  const load = createLoadMeter(systemClock)
  const awaitLeadership: Election['awaitLeadership'] = (signal) => election.awaitLeadership(signal)
  const events = createLeaderRecorder({
    client,
    awaitLeadership,
    component: 'flotilla-controllers',
    host: identity,
    log,
    load,
    senders: EVENT_SENDERS,
  })
  const fieldSelector = `metadata.name=${CONTROLLERS_LEASE}`
  const leaderLease = createInformer({ client, kind: Lease, namespace: EVENT_NAMESPACE, fieldSelector, log })
  const election: Election = createElection({
    client,
    identity,
    log,
    name: CONTROLLERS_LEASE,
    namespace: EVENT_NAMESPACE,
    watch: leaderLease,
    testRead: async (call) => {
      const [machine] = machines.list()
      const hasStandbys = servers !== undefined && servers.list.inOrder().length > 1
      if (hasStandbys && machine) await client.get(Machine, machine.metadata.name, call).catch(ignoreApiError(404))
    },
    timing: leaderTiming(options.leaseDurationMs),
    lead: () => {
      // The watches may be connected to the previous leader's dead host, which TCP keepalive takes 15 s to detect.
      if (servers && servers.list.inOrder().length > 1) client.reconnect()
      return createLeaderControllers(shared, workloads, lifecycle)
    },
  })
  const leaderClient = gatedClient(client, (signal, call) => load.track(election.whileLeading(signal, call)))
  const shared = { ...options, client: leaderClient, machines, units, leases, dnsNames, events, load, awaitLeadership }
  const lifecycle = createMachineLifecycle({ ...shared, ...workloads })
  const all = group('controllers of this process', [
    // Not awaited, because it cannot sync with a server that predates the kind.
    { name: dnsNames.name, start: dnsNames.start },
    ...[...following, machines, units, leases, ...Object.values(workloads)],
    ...[leaderLease, election],
  ])
  return { ...all, isLeader: election.isLeader }
}

interface Shared extends ControllersOptions, Pick<Election, 'awaitLeadership'> {
  readonly machines: Informer<Machine>
  readonly units: Informer<Unit>
  readonly leases: Informer<Lease>
  readonly dnsNames: Informer<DNSName>
  readonly events: EventRecorder
  readonly load: ServerLoad
}

function createLeaderControllers(shared: Shared, workloads: Workloads, lifecycle: MachineLifecycle): Runnable {
  const { client, log, units } = shared
  const { pods, services } = workloads
  const copies = createInformer({ client, kind: DataCopy, log })
  const transfers = createInformer({ client, kind: VolumeTransfer, log })
  const all = { ...shared, ...workloads, copies, transfers }
  const endpoints = {
    slices: createInformer({ client, kind: EndpointSlice, log }),
    legacyEndpoints: createInformer({ client, kind: Endpoints, log }),
  }
  const scheduler = createScheduler({
    ...shared,
    machines: lifecycle.schedulable,
    units: mergeUnitsAndPods({ ...workloads, units }),
  })
  // Start order follows latency sensitivity: networking, then workloads, then the rest.
  return group('controllers', [
    shared.events,
    leaseNamespace(client, log),
    lifecycle,
    createDnsNames({ ...shared, leaseVerdict: lifecycle.leaseVerdict }),
    scheduler,
    createUnitSet({ ...shared, pods, services }),
    ...createNetworkControllers(shared, workloads, endpoints),
    ...createWorkloadControllers(shared, workloads),
    createGarbageCollector({ ...shared, informers: busiestInformers(shared, workloads, endpoints) }),
    createRollouts(shared),
    createDrain({ ...all, withCluster: scheduler.withCluster }),
    createDisruption(all),
    createStaleTargetCleaner(all),
    createEvacuation(all),
    createPersistentVolumes(all),
    copies,
    transfers,
    createDataCopies(all),
    createVolumeTransfers(all),
    createDrainRequests(all),
    createUpdates(all),
    createPreemption({ ...all, withCluster: scheduler.withCluster }),
    createAutoscalers(shared),
    createBackups(all),
  ])
}

interface Workloads {
  readonly pods: Informer<Pod>
  readonly deployments: Informer<Deployment>
  readonly sets: Informer<ReplicaSet>
  readonly controllers: Informer<ReplicationController>
  readonly jobs: Informer<Job>
  readonly cronJobs: Informer<CronJob>
  readonly daemons: Informer<DaemonSet>
  readonly statefulSets: Informer<StatefulSet>
  readonly claims: Informer<PersistentVolumeClaim>
  readonly volumes: Informer<PersistentVolume>
  readonly revisions: Informer<ControllerRevision>
  readonly services: Informer<Service>
  readonly ingresses: Informer<ObjectOf<typeof Ingress>>
  readonly ingressClasses: Informer<ObjectOf<typeof IngressClass>>
}

/** These run only in the leader. */
interface EndpointInformers {
  readonly slices: Informer<EndpointSlice>
  readonly legacyEndpoints: Informer<Endpoints>
}

/** Saves the garbage collector a second watch of the resources that change most often. */
function busiestInformers(
  { units }: Shared,
  { pods, deployments, sets, jobs, services }: Workloads,
  { slices, legacyEndpoints }: EndpointInformers,
): SharedInformers {
  const pairs = [
    [Unit, units],
    [Pod, pods],
    [Deployment, deployments],
    [ReplicaSet, sets],
    [Job, jobs],
    [Service, services],
    [EndpointSlice, slices],
    [Endpoints, legacyEndpoints],
  ] as const
  return new Map(pairs.map(([{ group, plural }, informer]) => [`${group}/${plural}`, informer as Informer<ApiObject>]))
}

function createNetworkControllers(
  shared: Shared,
  { pods, services, ingresses, ingressClasses }: Workloads,
  { slices, legacyEndpoints }: EndpointInformers,
): Runnable[] {
  return [
    createSubnets({ ...shared, pods, services }),
    createNetworkIsolation(shared),
    createNamespaceIsolation(shared),
    createProxyAdmission({ ...shared, services, ingresses, ingressClasses }),
    slices,
    legacyEndpoints,
    createEndpointSlices({ ...shared, pods, services, slices, legacyEndpoints }),
    createLoadBalancers({ ...shared, services }),
    createIngress({ ...shared, services, ingresses, ingressClasses }),
    createAcme({ ...shared, ingresses, ingressClasses }),
  ]
}

function createWorkloadControllers(
  shared: Shared,
  { pods, deployments, sets, controllers, jobs, cronJobs, daemons, statefulSets, claims, revisions }: Workloads,
): Runnable[] {
  return [
    createDeployments({ ...shared, deployments, sets, pods }),
    createReplicaSets({ ...shared, kind: ReplicaSet, sets, pods }),
    createReplicaSets({ ...shared, kind: ReplicationController, sets: controllers, pods }),
    createJobs({ ...shared, jobs, pods }),
    createCronJobs({ ...shared, cronJobs, jobs }),
    createDaemonSets({ ...shared, sets: daemons, revisions, pods }),
    createStatefulSets({ ...shared, sets: statefulSets, claims, revisions, pods }),
    createComposeRecovery({ ...shared, deployments, statefulSets, jobs, pods }),
    createFailureCounter({
      ...shared,
      pods,
      owners: [deployments, sets, controllers, daemons, statefulSets, shared.units],
    }),
  ]
}

/** Creates the namespace of the machine Leases, which does not exist on a third-party API server. */
function leaseNamespace(client: ApiClient, log: Logger): Runnable {
  const ensure = async (signal: AbortSignal): Promise<void> => {
    const backoff = createBackoff({ firstMs: 100, maxMs: 5_000 })
    do {
      try {
        await client.create(Namespace, { metadata: { name: MACHINE_LEASES } }, { signal })
        return
      } catch (error) {
        // Flotilla's API server already has it and does not allow controllers to create namespaces.
        if (isApiError(error, 403, 409)) return
        if (!signal.aborted) log.debug({ err: error }, 'failed to create the namespace of machine leases')
      }
    } while (await sleep(systemClock, backoff.nextMs(), signal))
  }
  return {
    name: 'namespace of machine leases',
    start: async (signal) => {
      await ensure(signal)
      await aborted(signal)
    },
  }
}
