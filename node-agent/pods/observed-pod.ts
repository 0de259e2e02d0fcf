/** The containers of each pod, grouped by their labels. */
import { LABEL } from '../../crds/keys/containers.ts'
import type { EngineContainer } from './engine.ts'

export interface ObservedPod {
  readonly uid: string
  readonly namespace: string
  readonly name: string
  /** Newest first. */
  readonly sandboxes: readonly EngineContainer[]
  /** By the container's name, the newest start first. */
  readonly containers: ReadonlyMap<string, readonly EngineContainer[]>
}

export function observedPods(containers: readonly EngineContainer[]): ReadonlyMap<string, ObservedPod> {
  const pods = new Map<
    string,
    { of: EngineContainer; sandboxes: EngineContainer[]; named: Map<string, EngineContainer[]> }
  >()
  for (const container of containers.toSorted((one, other) => attemptOf(other) - attemptOf(one))) {
    const uid = container.labels[LABEL.uid] ?? ''
    const pod = pods.get(uid) ?? { of: container, sandboxes: [], named: new Map<string, EngineContainer[]>() }
    pods.set(uid, pod)
    const name = container.labels[LABEL.container]
    if (name === undefined) pod.sandboxes.push(container)
    else pod.named.set(name, [...(pod.named.get(name) ?? []), container])
  }
  return new Map(
    [...pods].map(([uid, { of, sandboxes, named }]) => {
      const { [LABEL.namespace]: namespace = '', [LABEL.name]: name = '' } = of.labels
      return [uid, { uid, namespace, name, sandboxes, containers: named }]
    }),
  )
}

export function emptyObservedPod(uid: string): ObservedPod {
  return { uid, namespace: '', name: '', sandboxes: [], containers: new Map() }
}

export function hasContainer({ containers }: ObservedPod, id: string): boolean {
  return [...containers.values()].some((starts) => starts.some((one) => one.id === id))
}

/** The newest sandbox, and the newest run of each container. */
export function latestRuns({ sandboxes, containers }: ObservedPod): EngineContainer[] {
  return [sandboxes, ...containers.values()].flatMap((runs) => runs.slice(0, 1))
}

export function attemptOf({ labels }: EngineContainer): number {
  return Number(labels[LABEL.attempt] ?? 0)
}

export function isRunning(container: EngineContainer | undefined): boolean {
  return container?.state === 'running' || container?.state === 'paused'
}

/**
 * The container ran, or Docker failed to start it. False for one that was only created, even while it is being removed.
 */
export function hasStarted(container: EngineContainer | undefined): boolean {
  if (container === undefined) return false
  return (
    isRunning(container) || container.startedAt !== undefined || container.error !== '' || container.isRemoved === true
  )
}

export function hasExited(container: EngineContainer | undefined): boolean {
  return hasStarted(container) && !isRunning(container)
}

/** The container is no longer running, and its exit was never observed, so `exitCode` is meaningless. */
export function isExitUnknown(container: EngineContainer): boolean {
  return hasExited(container) && container.error === '' && container.finishedAt === undefined
}

/** The container was observed to exit with code 0. */
export function hasSucceeded(container: EngineContainer | undefined): boolean {
  return container?.exitCode === 0 && container.error === '' && hasExited(container) && !isExitUnknown(container)
}
