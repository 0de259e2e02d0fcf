/** Manages the probes of all running containers. */

import { LABEL } from '../../../crds/keys/containers.ts'
import { IMAGE_HEALTH_CHECK } from '../../../crds/keys/workloads.ts'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { uidOf } from '../../bound-objects.ts'
import type { Engine, EngineContainer } from '../engine.ts'
import { isRunning, type ObservedPod } from '../observed-pod.ts'
import type { Health, PodContainer } from '../plan.ts'
import { type ContainerProbes, PROBES, startContainerProbes } from './container.ts'
import { unlessDockerFails } from './exec.ts'
import { runHandler } from './handler.ts'
import { findHealthCheck } from './health-check.ts'
import { unlessPaused } from './pauses.ts'

interface ProbesOptions {
  readonly engine: Pick<Engine, 'run' | 'docker'>
  /** The machine's address, for pods on the host network. */
  readonly address: () => string
  readonly onEvent: (pod: Readonly<Pod>, type: 'Warning', reason: string, message: string) => void
  /** Called when a probe result changes. */
  readonly onChange: () => void
  readonly signal: AbortSignal
}

export interface Probes {
  /**
   * Probes the pod's running containers, stops its other probes, and returns a lookup of each container's health.
   * Containers that are still starting are not probed.
   */
  sync(
    pod: Readonly<Pod>,
    observed: ObservedPod,
    isStarting: (name: string) => boolean,
  ): (container: EngineContainer) => Health
  /** Stops the probes of all other pods. */
  retainOnly(uids: ReadonlySet<string>): void
}

const HEALTHY: Health = { isStarted: true, isReady: true }
const STARTING: Health = { isStarted: false, isReady: false }

export function createProbes(options: ProbesOptions): Probes {
  /** By pod UID, then by container ID. */
  const pods = new Map<string, ReadonlyMap<string, ContainerProbes>>()
  const retainOnly: Probes['retainOnly'] = (uids) => {
    for (const [uid, containers] of pods) {
      if (uids.has(uid)) continue
      for (const probes of containers.values()) probes.stop()
      pods.delete(uid)
    }
  }
  return {
    sync: (pod, observed, isStarting) => {
      const before = pods.get(uidOf(pod))
      const now = new Map<string, ContainerProbes>()
      for (const [container, running] of probedContainers(pod, observed))
        if (!isStarting(container.name))
          now.set(running.id, before?.get(running.id) ?? start(pod, container, running, observed, options))
      for (const [id, probes] of before ?? []) if (!now.has(id)) probes.stop()
      if (now.size > 0) pods.set(uidOf(pod), now)
      else pods.delete(uidOf(pod))
      return ({ id, labels }) =>
        isStarting(labels[LABEL.container] ?? '') ? STARTING : (now.get(id)?.health() ?? HEALTHY)
    },
    retainOnly,
  }
}

function probedContainers(pod: Readonly<Pod>, { containers }: ObservedPod): [PodContainer, EngineContainer][] {
  const { spec, metadata } = pod
  const mayHaveHealthCheck = metadata.annotations?.[IMAGE_HEALTH_CHECK] !== undefined
  return [...(spec.initContainers ?? []), ...spec.containers].flatMap((container) => {
    const [newest] = containers.get(container.name) ?? []
    const hasProbes = mayHaveHealthCheck || Object.values(PROBES).some((field) => container[field] !== undefined)
    return hasProbes && newest !== undefined && isRunning(newest) ? [[container, newest]] : []
  })
}

function start(
  pod: Readonly<Pod>,
  declared: PodContainer,
  { id, startedAt, labels }: EngineContainer,
  { sandboxes }: ObservedPod,
  { engine, address, onEvent, onChange, signal }: ProbesOptions,
): ContainerProbes {
  const healthCheck = findHealthCheck(pod, declared, labels)
  const container = healthCheck ? { ...declared, readinessProbe: healthCheck.probe } : declared
  const target = { id, container, address: pod.spec.hostNetwork ? address() : (sandboxes[0]?.address ?? '') }
  return startContainerProbes({
    pod,
    target,
    startedAt,
    startupMs: healthCheck?.startupMs,
    onChange,
    runProbe: (settings) => {
      const timeoutMs = (settings.timeoutSeconds ?? 1) * 1_000
      const probe = (runner: Pick<Engine, 'run'>) => runHandler(settings, target, runner, timeoutMs, signal)
      return unlessPaused(id, () => (settings.exec ? unlessDockerFails(engine, probe) : probe(engine)))
    },
    onFailure: (message) => onEvent(pod, 'Warning', 'Unhealthy', message),
  })
}
