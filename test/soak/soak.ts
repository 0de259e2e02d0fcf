/** Plays rounds of faults against a running fleet, and collects the evidence. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { exampleBundle } from '../../bin/os/host/example.ts'
import { REPAIRED_ANNOTATION } from '../../crds/keys/machines.ts'
import type { Kind } from '../../crds/kind/kind.ts'
import { Deployment, Event, Job, Namespace, Pod, StatefulSet } from '../../crds/kubernetes/index.ts'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { UpdatePolicy } from '../../crds/update-policy/update-policy.ts'
import { scaledTimeout } from '../../lib/time/timeouts.ts'
import { seeded } from '../support/inputs/random.ts'
import type { Operation } from '../support/linearizability/history.ts'
import { startRecording } from '../support/linearizability/recorder.ts'
import type { Target } from '../support/linearizability/target.ts'
import { findUnmet, liveRuns } from './checks/convergence.ts'
import type { Check } from './checks/index.ts'
import { findLeftovers } from './checks/resources.ts'
import { BOOT, REBOOT_BUDGET } from './checks/runs.ts'
import { fetchPages, LEDGER_NAMESPACE, readLedgers, swapV2Keys, writeLedger } from './clients.ts'
import type { Acknowledgment, Evidence, Recovery, Sample } from './evidence.ts'
import { createInjector, type Injector } from './faults.ts'
import type { SoakFleet } from './fleet.ts'
import { createOperator, type Operator, persist } from './operator.ts'
import { nowS, readAcknowledgments, readRuns } from './records.ts'
import { sampleMachines, sampleProcesses } from './resources.ts'
import { MACHINES, type Round, SERVERS } from './schedule.ts'
import { desiredProcesses, steadyWorkloads, updatePolicy } from './workloads.ts'

export interface SoakOptions {
  readonly seed: number
  /** No round begins after this time. */
  readonly minutes: number
  readonly rounds: Iterable<Round>
  readonly without: readonly Check[]
  readonly directory: string
  readonly signal: AbortSignal
  report(text: string): void
}

const CONVERGENCE_LIMIT_MS = 60_000
const CLIENTS_PER_API = 4
const CLIENT_PAUSE_MS = 600
const POLL_MS = 1_000
const SAMPLE_MS = 5_000
const REPORT_EVERY_S = 15
/** Reboots postpone the deadline for convergence, but a reboot loop must not do so forever. */
const UPDATE_LIMIT_S = 300
const DIAGNOSED: readonly Kind[] = [Machine, Unit, UpdatePolicy, Pod, Deployment, StatefulSet, Job, Event]

export class Soak {
  readonly #fleet: SoakFleet
  readonly #options: SoakOptions
  readonly #operator: Operator
  readonly #acknowledged: Acknowledgment[] = []
  readonly #v2History: Operation[] = []
  readonly #samples: Sample[] = []
  readonly #recoveries: Recovery[] = []
  readonly #limitS = scaledTimeout(CONVERGENCE_LIMIT_MS) / 1_000
  #version = 'v0'
  #release = '1.0'
  #isOver = false

  constructor(fleet: SoakFleet, options: SoakOptions) {
    this.#fleet = fleet
    this.#options = options
    this.#operator = createOperator(fleet.admin, options.signal)
  }

  async run(): Promise<Evidence> {
    const { seed, report, signal } = this.#options
    const { targets } = this.#fleet
    const injector = await createInjector(this.#fleet, report, signal)
    const before = await this.#warmUp()
    const recording = startRecording({ targets, seed, clients: CLIENTS_PER_API, pauseMs: CLIENT_PAUSE_MS })
    const background = Promise.all(this.#startBackground())
    try {
      await Promise.race([this.#playRounds(injector), background])
    } finally {
      this.#isOver = true
      await recording.stop()
    }
    await background
    const hasConverged = this.#recoveries.every(({ unmet }) => unmet.length === 0)
    const after = hasConverged ? await this.#removeWorkloads(before) : []
    report('reading the ledgers')
    const acknowledged = this.#allAcknowledged()
    // A server that is still down has already failed the convergence check, whose report must not be lost.
    const read = (target: Target) =>
      hasConverged ? persist(() => readLedgers(target), signal) : readLedgers(target).catch(() => undefined)
    const ledgers = await Promise.all(targets.map(read))
    return {
      runs: this.#runs(),
      faults: injector.injected,
      acknowledged,
      stored: Object.fromEntries(SERVERS.flatMap((name, at) => (ledgers[at] ? [[name, ledgers[at]]] : []))),
      histories: { Kubernetes: recording.operations, 'etcd v2': this.#v2History },
      jobs: this.#operator.claims,
      recoveries: this.#recoveries,
      samples: this.#samples,
      idle: { before, after },
    }
  }

  /** Saves the API objects, for the diagnosis of a failure. */
  async saveObjects(): Promise<void> {
    const lists = await Promise.all(DIAGNOSED.map((kind) => this.#fleet.admin.list(kind).catch(String)))
    const objects = Object.fromEntries(DIAGNOSED.map(({ plural }, at) => [plural, lists[at]]))
    await writeFile(join(this.#options.directory, 'objects.json'), JSON.stringify(objects, null, 1))
  }

  #runs() {
    return MACHINES.flatMap((name) => readRuns(this.#fleet.hostDirectory(name), name))
  }

  #allAcknowledged(): Acknowledgment[] {
    return [
      ...this.#acknowledged,
      ...MACHINES.flatMap((name) => readAcknowledgments(this.#fleet.hostDirectory(name), name)),
    ]
  }

  #workloads() {
    const isUnprotected = this.#options.without.some((check) => check === 'exclusive' || check === 'fencing')
    return steadyWorkloads(this.#version, isUnprotected ? 'reschedule' : 'exclusive')
  }

  /** Runs and deletes the workloads once, so that the returned baseline includes everything that is set up on demand. */
  async #warmUp(): Promise<Sample[]> {
    const { report } = this.#options
    report('warming up')
    await this.#fleet.admin.create(Namespace, { metadata: { name: LEDGER_NAMESPACE } })
    await this.#operator.apply(this.#workloads())
    const { unmet } = await this.#converge(0, MACHINES)
    if (unmet.length > 0) throw new Error(`the workloads did not start: ${unmet.join('; ')}`)
    const baseline = await this.#removeWorkloads()
    await this.#operator.apply(this.#workloads())
    return baseline
  }

  /** Returns the mounts and firewall rules once they are back at `baseline`, or when the time is up. */
  async #removeWorkloads(baseline?: readonly Sample[]): Promise<Sample[]> {
    const { admin } = this.#fleet
    const { report, signal } = this.#options
    const limitS = this.#limitS
    report('deleting the workloads')
    await this.#operator.remove(this.#workloads())
    for (const endS = nowS() + limitS; ; await delay(POLL_MS, undefined, { signal })) {
      const lists = await persist(() => Promise.all([admin.list(Pod), admin.list(Unit)]), signal)
      const left = [
        ...lists.flatMap(({ items }) => items.map(({ metadata }) => `${metadata.name} is not deleted`)),
        ...liveRuns(this.#runs(), nowS()).flatMap(({ name }) => (name === BOOT ? [] : [`${name} still runs`])),
      ]
      const after = await sampleMachines(this.#fleet)
      const isClean = after.length > 0 && findLeftovers({ before: baseline ?? after, after }).length === 0
      if (left.length === 0 && isClean) return after
      if (nowS() < endS) continue
      if (left.length > 0) await this.#note({ round: this.#recoveries.length, tookS: limitS, limitS, unmet: left })
      return after
    }
  }

  #startBackground(): Promise<unknown>[] {
    const { seed, without, signal } = this.#options
    const { targets } = this.#fleet
    const isOver = () => this.#isOver
    const v2 = {
      addresses: targets.map(({ host }) => host),
      readsQuorum: !without.includes('linearizable'),
      history: this.#v2History,
    }
    const repeat = async (everyMs: number, action: () => Promise<unknown>) => {
      while (!isOver()) await Promise.all([action(), delay(everyMs, undefined, { signal })])
    }
    const leaders = new Set<number>()
    const sample = async () =>
      this.#samples.push(...(await sampleProcesses(this.#fleet, leaders)), ...(await sampleMachines(this.#fleet)))
    return [
      ...targets.map((target, at) => writeLedger(SERVERS[at] ?? '', target, this.#acknowledged, isOver)),
      ...Array.from({ length: CLIENTS_PER_API }, (_, id) =>
        swapV2Keys({ ...v2, id, random: seeded(seed + id) }, isOver),
      ),
      this.#operator.churn(isOver),
      repeat(POLL_MS, () => fetchPages(this.#fleet)),
      repeat(SAMPLE_MS, sample),
    ]
  }

  async #playRounds(injector: Injector): Promise<void> {
    const { rounds, minutes, report, signal } = this.#options
    const endS = nowS() + minutes * 60
    let round = 0
    for (const { lanes, rolloutAtS, hasUpdate } of rounds) {
      if (nowS() >= endS) return
      round += 1
      report(`round ${round}${hasUpdate ? ', with an OS update' : ''}; ${((endS - nowS()) / 60).toFixed(1)} min left`)
      if (hasUpdate) await this.#publishRelease(`1${round}.0`)
      this.#version = `v${round}`
      const rollout = delay(rolloutAtS * 1_000, undefined, { signal }).then(() =>
        this.#operator.apply(this.#workloads()),
      )
      // The rollout may need longer than the faults, and that time counts toward the convergence.
      const recovery = Promise.all(lanes.map(injector.play)).then(() =>
        this.#converge(round, [...SERVERS, ...MACHINES]),
      )
      const [result] = await Promise.all([recovery, rollout])
      await this.#note(result)
      if (result.unmet.length > 0) return
    }
  }

  async #publishRelease(version: string): Promise<void> {
    await exampleBundle(this.#fleet.releases, version)
    const isUnlimited = this.#options.without.includes('reboots')
    await this.#operator.apply([updatePolicy(version, isUnlimited ? MACHINES.length : REBOOT_BUDGET.maxUnavailable)])
    this.#release = version
  }

  async #note(recovery: Recovery): Promise<void> {
    this.#recoveries.push(recovery)
    const { unmet, tookS } = recovery
    this.#options.report(`  ${unmet.length === 0 ? 'converged' : 'not converged'} after ${tookS.toFixed(0)} s`)
    if (unmet.length > 0) await this.saveObjects()
  }

  /** The same machines fail in round after round, and a rollout would wait for hold-backs of up to ten minutes. */
  async #endHoldBacks(): Promise<void> {
    const { admin } = this.#fleet
    const call = { timeoutMs: POLL_MS }
    for (const { metadata, status } of (await admin.list(Machine, call)).items) {
      if (status?.isolation?.phase !== 'HeldBack') continue
      const body = { metadata: { annotations: { [REPAIRED_ANNOTATION]: status.isolation.failedAt } } }
      await admin.patch(Machine, metadata.name, { type: 'merge', body, ...call })
    }
  }

  /** Call it right after the last fault. Each reboot of an update restarts the clock, because it disrupts the workloads. */
  async #converge(round: number, writable: readonly string[]): Promise<Recovery> {
    const { report, signal } = this.#options
    const lastFaultS = nowS()
    const processes = desiredProcesses(this.#version, this.#release)
    const desired = { processes, jobs: [...this.#operator.submitted], writable, page: this.#version }
    for (let reportS = lastFaultS + REPORT_EVERY_S; ; await delay(POLL_MS, undefined, { signal })) {
      // The servers may still be recovering, and the next poll tries again.
      await this.#endHoldBacks().catch(() => undefined)
      const pages = await fetchPages(this.#fleet)
      const observed = { nowS: nowS(), lastFaultS, pages, runs: this.#runs(), acknowledged: this.#allAcknowledged() }
      const unmet = findUnmet(desired, observed)
      const reboots = observed.runs.filter(({ name, state }) => name === BOOT && state === 'stopping')
      const disruptedS = Math.min(Math.max(lastFaultS, ...reboots.map(({ toS }) => toS)), lastFaultS + UPDATE_LIMIT_S)
      const tookS = Math.max(0, observed.nowS - disruptedS)
      if (unmet.length === 0 || tookS > this.#limitS) return { round, tookS, limitS: this.#limitS, unmet }
      if (observed.nowS < reportS) continue
      reportS += REPORT_EVERY_S
      report(`  waiting: ${unmet[0]}${unmet.length > 1 ? `, and ${unmet.length - 1} more` : ''}`)
    }
  }
}
