/** In-memory state of sets. A new leader starts empty, which can slow a rollout but never speeds it up. */
import type { Unit } from '../../crds/unit/unit.ts'
import { isUnitAvailable } from '../../lib/domain/workloads/unit-state.ts'
import type { Clock } from '../../lib/time/clock.ts'

/**
 * Tracks how long instances have been healthy. systemd reports a simple service as active before its program has run,
 * so a single observation proves nothing.
 */
export interface HealthTracker {
  /** Returns how long each instance has been available without a restart, or 0 if it is not. */
  observe(parent: string, children: readonly Readonly<Unit>[]): (child: Readonly<Unit>) => number
  forget(parent: string): void
}

interface HealthySince {
  readonly run: string
  readonly ms: number
}

export function createHealthTracker(clock: Clock): HealthTracker {
  const sets = new Map<string, ReadonlyMap<string, HealthySince>>()
  return {
    observe: (parent, children) => {
      const before = sets.get(parent)
      const nowMs = clock.monotonicMs()
      const healthySince = new Map<string, HealthySince>()
      for (const child of children) {
        if (!isUnitAvailable(child)) continue
        const run = runOf(child)
        const known = before?.get(child.metadata.name)
        healthySince.set(child.metadata.name, known?.run === run ? known : { run, ms: nowMs })
      }
      sets.set(parent, healthySince)
      return ({ metadata }) => nowMs - (healthySince.get(metadata.name)?.ms ?? nowMs)
    },
    forget: (parent) => void sets.delete(parent),
  }
}

function runOf({ metadata, status }: Readonly<Unit>): string {
  return [metadata.uid, metadata.generation, status?.systemd?.mainPID, status?.systemd?.restarts].join(' ')
}
