/** Plays the rollouts of one namespace together, pod by pod, until all have finished or none can continue. */

import { asUnits } from '../../controllers/scheduler/pods.ts'
import { runsPods } from '../../controllers/scheduler/rules/runs-pods.ts'
import type { Storage } from '../../controllers/scheduler/volume-claims.ts'
import type { Pod } from '../../crds/kubernetes/index.ts'
import type { RolloutProblem, RolloutVerdict } from '../../lib/domain/server-api/rollout-review.ts'
import { podName } from '../../lib/domain/workloads/draining-pods.ts'
import type { QuotaLedger } from '../admission/quota/ledger.ts'
import type { PlacementSimulator } from '../dry-run/simulator.ts'
import type { Trial } from '../dry-run/trial.ts'
import { explainRejections } from './explain.ts'

export interface Replacement {
  readonly name: string
  /** A new pod as admission would store it, or its rejection. */
  readonly pod: Pod | RolloutProblem
  /** The number of new pods. */
  readonly count: number
  /** In the order in which they stop. */
  readonly oldPods: readonly Pod[]
  /** An old pod stops only if this many old and new pods remain. */
  readonly minRunning: number
  readonly after: readonly string[]
  readonly completes: boolean
}

export interface Scenario {
  readonly replacements: readonly Replacement[]
  /** The pods that disappear regardless of the rollouts. */
  readonly gone: readonly Pod[]
  /** The simulation changes it. */
  readonly quotas: QuotaLedger
  readonly storage: Storage
}

interface Progress extends Replacement {
  readonly oldPods: Pod[]
  readonly newPods: Pod[]
  problem: RolloutProblem | undefined
}

/** Bounds the time for which a review blocks the server. Further pods are assumed to fit. */
const MAX_ATTEMPTS = 2_000

export function simulateRollouts(simulator: PlacementSimulator, scenario: Scenario): RolloutVerdict[] {
  const machines = simulator.runTrial((trial) => findMachines(trial, scenario))
  const results = simulator.runTrial((trial) => new Simulation(trial, scenario).run())
  return results.map(({ name, problem, newPods }, index) => {
    const chosen = newPods.flatMap(({ spec }) => spec.nodeName ?? [])
    return { name, machines: [...new Set([...chosen, ...(machines[index] ?? [])])], problem }
  })
}

/** The real pods may start in another order, so every machine counts that fits once the old pods are gone. */
function findMachines(trial: Trial, { replacements, gone, storage }: Scenario): string[][] {
  for (const pod of [...gone, ...replacements.flatMap(({ oldPods }) => oldPods)]) trial.stop(podName(pod))
  return replacements.map(({ pod, count }) => {
    const [unit] = isProblem(pod) || count === 0 ? [] : asUnits([pod], storage)
    const verdicts = unit ? trial.diagnose(unit) : []
    return verdicts.filter(({ refusals }) => refusals.length === 0).map(({ machine }) => machine)
  })
}

function isProblem(pod: Replacement['pod']): pod is RolloutProblem {
  return 'cause' in pod
}

class Simulation {
  readonly #trial: Trial
  readonly #scenario: Scenario
  #attempts = 0
  /** The number of pods that have started or stopped, and of rollouts that have finished. */
  #changes = 0

  constructor(trial: Trial, scenario: Scenario) {
    this.#trial = trial
    this.#scenario = scenario
  }

  run(): Progress[] {
    this.#stop(this.#scenario.gone)
    const all = this.#scenario.replacements.map((each): Progress => {
      const problem = isProblem(each.pod) && each.count > 0 ? each.pod : undefined
      return { ...each, oldPods: [...each.oldPods], newPods: [], problem }
    })
    const unfinished = new Map(all.map((each) => [each.name, each]))
    let changesBefore: number
    do {
      changesBefore = this.#changes
      for (const rollout of unfinished.values()) {
        const isWaiting = rollout.after.some((name) => unfinished.has(name))
        if (isWaiting || !this.#advance(rollout)) continue
        unfinished.delete(rollout.name)
        this.#changes += 1
      }
    } while (this.#changes > changesBefore)
    for (const rollout of unfinished.values()) this.#detectSurge(rollout)
    return all
  }

  /** Returns whether the rollout has finished. Otherwise, another one may still free what it needs. */
  #advance(rollout: Progress): boolean {
    const { pod, oldPods, newPods, count, minRunning } = rollout
    while (newPods.length < count && this.#attempts < MAX_ATTEMPTS) {
      if (isProblem(pod)) return false
      this.#stop(oldPods.splice(0, oldPods.length + newPods.length - minRunning))
      rollout.problem = this.#start(pod, newPods)
      if (rollout.problem) return false
    }
    this.#stop(oldPods.splice(0))
    if (rollout.completes) this.#stop(newPods)
    return true
  }

  /** Finds out whether stopping the old pods first would have helped. */
  #detectSurge(rollout: Progress): void {
    const { problem, oldPods, minRunning, count } = rollout
    if (problem === undefined || oldPods.length === 0 || minRunning < count) return
    if (this.#advance({ ...rollout, minRunning: 0 })) rollout.problem = { ...problem, isSurge: true }
  }

  /** Adds a copy of `template` to `started`, or returns why it cannot start. */
  #start(template: Pod, started: Pod[]): RolloutProblem | undefined {
    const { quotas, storage } = this.#scenario
    this.#attempts += 1
    const pod = { ...template, metadata: { ...template.metadata, name: `${template.metadata.name}-${this.#attempts}` } }
    const excess = quotas.findExcess(pod)
    if (excess !== undefined) return { cause: 'Quota', message: excess }
    const [unit] = asUnits([pod], storage)
    const nodeName = unit && this.#trial.start(unit)
    const rejections = unit && !nodeName ? this.#trial.diagnose(unit) : []
    // A fleet in which no machine runs pods yet rejects nothing: its workloads wait for the first one.
    const isRejected = rejections.some(({ refusals }) => refusals.every(({ rule }) => rule !== runsPods.name))
    if (isRejected) return { cause: 'Unschedulable', message: explainRejections(rejections) }
    quotas.add(pod)
    started.push({ ...pod, spec: { ...pod.spec, nodeName } })
    this.#changes += 1
    return undefined
  }

  #stop(pods: readonly Pod[]): void {
    for (const pod of pods) {
      this.#trial.stop(podName(pod))
      this.#scenario.quotas.remove(pod)
      this.#changes += 1
    }
  }
}
