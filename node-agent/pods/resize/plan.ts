/** Compares the containers of a resized pod with their allocated size. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { LABEL } from '../../../crds/keys/containers.ts'
import type { EngineContainer } from '../engine.ts'
import { isRunning, type ObservedPod } from '../observed-pod.ts'
import { type ContainerSize, sizeOf } from '../sandbox/resources.ts'
import type { AllocatedPod } from './allocation.ts'

export interface Resize {
  readonly do: 'resize'
  readonly name: string
  readonly running: EngineContainer
  readonly size: ContainerSize
}

export interface ResizeFailure {
  /** A different size is tried at once. */
  readonly size: ContainerSize
  readonly message: string
  readonly retryAtMs: number
}

export interface ResizeView {
  readonly pod: AllocatedPod
  readonly observed: ObservedPod
  /** By container name. */
  readonly resizeFailures?: ReadonlyMap<string, ResizeFailure>
  readonly nowMs: number
}

interface ResizePlan {
  readonly steps: readonly Resize[]
  readonly requeueAtMs?: number
}

/** The interval between attempts of a failed resize, and between checks whether a deferred one fits. */
export const RESIZE_RETRY_MS = 5_000

/** A container carries this value as a label, so that it is restarted once per resize. */
export function restartAtMsOf({ resized }: AllocatedPod, name: string | undefined): number {
  return resized?.containers.find((one) => one.name === name)?.restartAtMs ?? 0
}

/** Whether a resize requires a new run of the container. One that had exited before the resize does not. */
export function isRestartDue(pod: AllocatedPod, run: EngineContainer | undefined): boolean {
  if (run === undefined || pod.resized === undefined) return false
  return wasRunningAtResize(run, restartAtMsOf(pod, run.labels[LABEL.container]))
}

/** For a run that has exited. Its successor's label decides, because the pod knows only its latest resize. */
export function wasStoppedForResize({ pod, observed }: ResizeView, run: EngineContainer): boolean {
  const runs = observed.containers.get(run.labels[LABEL.container] ?? '') ?? []
  const successor = runs[runs.indexOf(run) - 1]
  return successor ? wasRunningAtResize(run, resizedAtMsOf(successor)) : isRestartDue(pod, run)
}

function resizedAtMsOf({ labels }: EngineContainer): number {
  return Number(labels[LABEL.resizedAt] ?? 0)
}

function wasRunningAtResize(run: EngineContainer, restartAtMs: number): boolean {
  if (resizedAtMsOf(run) >= restartAtMs) return false
  return isRunning(run) || Date.parse(run.finishedAt ?? '') >= restartAtMs
}

/** The running containers that are resized in place and do not have their allocated size yet. */
export function outstandingResizes({ pod, observed }: ResizeView): Resize[] {
  const containers = [...(pod.spec.initContainers ?? []), ...pod.spec.containers]
  return (pod.resized?.containers ?? []).flatMap(({ name }) => {
    const container = containers.find((one) => one.name === name)
    const [running] = observed.containers.get(name) ?? []
    if (!container || !running || !isRunning(running) || isRestartDue(pod, running)) return []
    const size = sizeOf(pod, container)
    return isDeepStrictEqual(running.size, size) ? [] : [{ do: 'resize', name, running, size } as const]
  })
}

export function failureOf({ resizeFailures }: ResizeView, { name, size }: Resize): ResizeFailure | undefined {
  const failure = resizeFailures?.get(name)
  return isDeepStrictEqual(failure?.size, size) ? failure : undefined
}

export function planResizes(view: ResizeView): ResizePlan[] {
  const { pod, nowMs } = view
  const plans = outstandingResizes(view).map((resize): ResizePlan => {
    const retryAtMs = failureOf(view, resize)?.retryAtMs ?? 0
    return retryAtMs > nowMs ? { steps: [], requeueAtMs: retryAtMs } : { steps: [resize] }
  })
  // A unit that leaves the machine does not wake the loop of the pods.
  if (pod.pendingResize?.reason === 'Deferred') plans.push({ steps: [], requeueAtMs: nowMs + RESIZE_RETRY_MS })
  return plans
}
