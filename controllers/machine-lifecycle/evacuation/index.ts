/** The evacuation controller moves stateless pods and units off isolated machines. It is idle while there are none. */
import {
  Machine,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  ReplicaSet,
  type ReplicationController,
  Unit,
} from '../../../crds/index.ts'
import { controllerOf } from '../../../crds/kind/owners.ts'
import type { ApiWriter } from '../../../lib/client/client.ts'
import { distinctChanges, type Informer } from '../../../lib/client/informer.ts'
import {
  type ControllerDeps,
  createController,
  createTrigger,
  DONE,
  type Reconcile,
} from '../../../lib/controller/controller.ts'
import { group, type Runnable } from '../../../lib/controller/runnable.ts'
import { machineOfPod } from '../../../lib/domain/workloads/pod-state.ts'
import { machinesOfUnit } from '../../../lib/domain/workloads/unit-state.ts'
import { systemClock } from '../../../lib/time/clock.ts'
import { SimulatedFleet } from '../../simulated-fleet.ts'
import type { PodSet } from '../../workloads/replica-set/plan.ts'
import type { LifecycleActions } from '../faults/index.ts'
import { apply } from '../index.ts'
import { mayRunTwice, type OverlapSources } from '../overlap.ts'
import { applyToPod } from '../pods.ts'
import { isEvacuated, listCandidates, type Occupants, planMoves } from './plan.ts'

export interface EvacuationOptions extends ControllerDeps, Pick<OverlapSources, 'deployments'> {
  readonly client: Pick<ApiWriter, 'patch' | 'delete'>
  readonly machines: Pick<Informer<Machine>, 'get' | 'list' | 'subscribe'>
  readonly units: Pick<Informer<Unit>, 'list' | 'inGroup'>
  readonly pods: Pick<Informer<Pod>, 'list' | 'inGroup'>
  readonly sets: Pick<Informer<ReplicaSet>, 'get'>
  readonly controllers: Pick<Informer<ReplicationController>, 'get'>
  readonly claims: Pick<Informer<PersistentVolumeClaim>, 'get' | 'list'>
  readonly volumes: Pick<Informer<PersistentVolume>, 'list'>
}

const ROUND = 'all machines'
const RECHECK_MS = 10_000

export function createEvacuation(options: EvacuationOptions): Runnable {
  const { machines, log, clock = systemClock } = options
  const reconcile: Reconcile = async (_, context) => {
    const evacuated = machines.list().filter(isEvacuated)
    for (const machine of evacuated) {
      const { actions, ofPods } = await planEvacuation(options, machine, context.signal)
      for (const action of ofPods) await applyToPod(options, action, clock.now(), context.signal)
      for (const action of actions) await apply({ ...options, clock }, action, context.signal)
      if (actions.length + ofPods.length > 0)
        context.log.info({ machine: machine.metadata.name, pods: ofPods.length, units: actions.length }, 'evacuating')
    }
    return evacuated.length > 0 ? { requeueAfterMs: RECHECK_MS } : DONE
  }
  const controller = createController({ name: 'evacuation', reconcile, log, clock })
  const changes = distinctChanges(machines, isEvacuated)
  return group('evacuation', [
    controller,
    createTrigger('evacuation trigger', [changes], () => controller.enqueue(ROUND)),
  ])
}

function findSet({ metadata }: Readonly<Pod>, { sets, controllers }: EvacuationOptions): Readonly<PodSet> | undefined {
  const owner = controllerOf(metadata)
  const informer = owner?.kind === ReplicaSet.kind ? sets : controllers
  return owner && informer.get(`${metadata.namespace}/${owner.name}`)
}

async function planEvacuation(
  options: EvacuationOptions,
  machine: Readonly<Machine>,
  signal: AbortSignal,
): Promise<LifecycleActions> {
  const { machines, pods, units, claims, volumes, clock = systemClock } = options
  const occupants: Occupants = {
    machine,
    pods: pods.inGroup(machineOfPod, machine.metadata.name),
    units: units.inGroup(machinesOfUnit, machine.metadata.name),
    mayRunTwice: (pod) => mayRunTwice(pod, options),
    findSet: (pod) => findSet(pod, options),
    listReplicas: ({ metadata }) => pods.list().filter((pod) => controllerOf(pod.metadata)?.uid === metadata.uid),
    nowMs: clock.now().getTime(),
  }
  const candidates = listCandidates(occupants)
  if (candidates.pods.length + candidates.unitGroups.length === 0) return { actions: [], ofPods: [] }

  const objects = [
    [Machine, machines.list()],
    [Unit, units.list()],
    [Pod, pods.list()],
    [PersistentVolumeClaim, claims.list()],
    [PersistentVolume, volumes.list()],
  ] as const
  return planMoves(machine, candidates, await new SimulatedFleet().load(objects, signal))
}
