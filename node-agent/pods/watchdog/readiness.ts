/** Runs the readiness probes that need no Docker, for the containers that a pod's status names. */
import type { Pod } from '../../../crds/kubernetes/index.ts'
import { EngineUnavailableError } from '../engine.ts'
import { containersOf } from '../plan.ts'
import { type ContainerProbes, startContainerProbes } from '../probes/container.ts'
import { runHandler } from '../probes/handler.ts'
import { unlessPaused } from '../probes/pauses.ts'
import type { ProcessTable } from '../processes.ts'
import type { ReconcilerOptions } from '../reconciler-options.ts'
import { type ContainerStatus, containerIdOf, containerStatusesOf } from './status.ts'

export interface Readiness {
  /** Probes exactly the running containers of these pods. */
  sync(pods: readonly Readonly<Pod>[], processes: ProcessTable): void
  isReady(id: string): boolean | undefined
}

const NO_ENGINE = { run: () => Promise.reject(new EngineUnavailableError('exec probes require Docker')) }

export function createReadiness(events: ReconcilerOptions['events'], signal: AbortSignal): Readiness {
  const running = new Map<string, ContainerProbes | undefined>()
  const start = (pod: Readonly<Pod>, status: ContainerStatus): ContainerProbes | undefined => {
    const declared = containersOf(pod.spec).find(({ name }) => name === status.name)
    const address = pod.status?.podIP
    if (!declared?.readinessProbe || declared.readinessProbe.exec || !address) return undefined
    // Nothing could restart the container.
    const { livenessProbe: _liveness, ...container } = declared
    const target = { id: containerIdOf(status), container, address }
    const subject = { apiVersion: 'v1', kind: 'Pod', metadata: pod.metadata }
    return startContainerProbes({
      pod,
      target,
      startedAt: status.state?.running?.startedAt ?? undefined,
      runProbe: (probe) =>
        unlessPaused(target.id, () =>
          runHandler(probe, target, NO_ENGINE, (probe.timeoutSeconds ?? 1) * 1_000, signal),
        ),
      onFailure: (message) => events.record(subject, { type: 'Warning', reason: 'Unhealthy', message }),
      onChange: () => undefined, // the watchdog polls
    })
  }
  return {
    sync(pods, processes) {
      const unwanted = new Set(running.keys())
      for (const pod of pods)
        for (const status of containerStatusesOf(pod.status)) {
          const id = containerIdOf(status)
          if (!status.started || !processes.has(id)) continue
          unwanted.delete(id)
          if (!running.has(id)) running.set(id, start(pod, status))
        }
      for (const id of unwanted) {
        running.get(id)?.stop()
        running.delete(id)
      }
    },
    isReady: (id) => running.get(id)?.health().isReady,
  }
}
