/** Runs the commands of one step as an operator would, and records their results and effects. */
import { setTimeout as delay } from 'node:timers/promises'
import type { Machine } from '../../../crds/machine/machine.ts'
import { isMachineReady } from '../../../lib/domain/machines/state.ts'
import { scaledTimeout } from '../../../lib/time/timeouts.ts'
import type { Random } from '../../support/inputs/random.ts'
import type { DeployedName, StoreName } from './applications.ts'
import type { Check } from './checks/index.ts'
import type { Clients } from './clients.ts'
import type { CommandResult, Evidence, Expectation } from './evidence.ts'
import type { Fleet } from './fleet.ts'
import { discardsData, findRemedies, isDiagnostic } from './remedies.ts'
import { asUserOf } from './tenant.ts'

/** Shared by all steps. */
export interface Run {
  readonly fleet: Fleet
  readonly clients: Clients
  readonly evidence: Evidence
  /** The last good version of each application. */
  readonly versions: Record<DeployedName, string>
  readonly without: readonly Check[]
  readonly signal: AbortSignal
  report(text: string): void
}

export interface StepSettings {
  readonly number: number
  readonly random: Random
  /** Whether a crash or another operation may make a command fail. */
  readonly isDisturbed: boolean
  /** The hosts of the step's crash. */
  readonly victims?: readonly string[] | undefined
  readonly crashIsOver?: Promise<unknown> | undefined
  /** When to kill the first command that can be repeated. */
  readonly killAfterS?: number | undefined
}

interface CommandOptions {
  readonly remedyFor?: string
  /** The error of a repeated command whose earlier attempt has succeeded unnoticed. */
  readonly alreadyDone?: RegExp
  /** The error with which the command leaves a decision to the user. It is returned, and is no failure. */
  readonly asksUser?: RegExp
  /** Whether the first attempt may fail in an undisturbed step. */
  readonly mayFail?: boolean
}

/** The manual gives other machines up to 5 s to learn of a changed endpoint. */
const PROPAGATION_MS = 5_000
const POLL_MS = 1_000
const REPEATS = 2

/** For what a command only starts, and for the fleet's recovery. */
export const patienceMs = (): number => scaledTimeout(120_000)

export class Operator {
  readonly run: Run
  readonly step: StepSettings
  /** Set by an operation that destroys a member. */
  lostStores: readonly StoreName[] | undefined
  /** Set by an operation that starts a store on a new volume before it brings the data back. */
  emptiedStores: readonly StoreName[] = []
  /** Set by an operation that adds a host. */
  hasAddedHost = false
  #killAfterS: number | undefined
  /** The operations that have started, and neither finished nor wait for the other. */
  #activeCount = 0
  #crashEndMs = Number.POSITIVE_INFINITY

  constructor(run: Run, step: StepSettings) {
    this.run = run
    this.step = step
    this.#killAfterS = step.killAfterS
    const noteEnd = (): void => {
      this.#crashEndMs = Date.now()
    }
    Promise.resolve(step.crashIsOver).then(noteEnd, noteEnd)
  }

  async perform(operation: () => Promise<void>): Promise<void> {
    this.#activeCount += 1
    try {
      await operation()
    } finally {
      this.#activeCount -= 1
    }
  }

  /** Runs a command once. If it fails, runs the commands that it prints for a diagnosis. */
  attempt(text: string, expects: Expectation, options: CommandOptions = {}): Promise<CommandResult> {
    const isExcused = this.step.isDisturbed && expects === 'success'
    return this.#execute(text, isExcused ? 'any' : expects, options)
  }

  /**
   * Runs a command. If it fails, waits until nothing disturbs it, runs its remedies, and repeats it. Rejects if it
   * never succeeds.
   */
  async achieve(text: string, options: CommandOptions = {}): Promise<CommandResult> {
    const killAfterS = this.#killAfterS
    this.#killAfterS = undefined
    const expects = this.step.isDisturbed || options.mayFail ? 'any' : 'success'
    let result = await this.#execute(text, expects, options, killAfterS)
    for (let repeat = 1; result.exitCode !== 0; repeat++) {
      if (options.alreadyDone?.test(result.output) || options.asksUser?.test(result.output)) break
      if (repeat > REPEATS) throw new Error(`gave up on "${text}"`)
      await this.untilUndisturbed()
      for (const remedy of this.repairsIn(result.output))
        await this.#execute(asUserOf(text, remedy), 'success', { remedyFor: text })
      // Controllers and etcd may still be electing a leader when the machines are ready again.
      if (repeat > 1) await this.pause(2 * this.run.evidence.leaseMs)
      result = await this.#execute(text, repeat === REPEATS ? 'success' : 'any', options)
    }
    return result
  }

  /** The remedies in an output that change something, and keep the data. */
  repairsIn(output: string): string[] {
    return findRemedies(output).filter((remedy) => !isDiagnostic(remedy) && !discardsData(remedy, this.run.fleet.lost))
  }

  /** Records what `observe` returns, as soon as that is `expected` or `withinMs` have passed since its first answer. */
  async expect(
    { text }: Pick<CommandResult, 'text'>,
    subject: string,
    expected: string,
    observe: () => string | Promise<string>,
    withinMs = PROPAGATION_MS,
  ): Promise<void> {
    const read = (): Promise<string> => this.persist(observe).catch(({ message }: Error) => `unknown: ${message}`)
    let observed = await read()
    for (const endMs = Date.now() + withinMs; observed !== expected && Date.now() < endMs; observed = await read())
      await this.pause(POLL_MS)
    this.run.evidence.effects.push({ step: this.step.number, command: text, subject, expected, observed })
    if (observed !== expected) this.run.report(`  UNEXPECTED ${subject}: "${observed}" instead of "${expected}"`)
  }

  /** Repeats an observation that fails. The time limit does not run during a crash. */
  async persist<T>(observe: () => T | Promise<T>): Promise<T> {
    for (const startMs = Date.now(); ; await this.pause(2 * POLL_MS)) {
      try {
        return await observe()
      } catch (error) {
        if (Date.now() > Math.max(startMs, this.#crashEndMs) + patienceMs()) throw error
      }
    }
  }

  /** Returns the JSON output of a command that changes nothing. */
  query<T>(command: string): Promise<T> {
    return this.persist(async () => JSON.parse(await this.run.fleet.read(`${command} -o json`)) as T)
  }

  /** The names of the machines that are Ready. */
  async readyMachines(): Promise<string[]> {
    const { items } = await this.query<{ items: Machine[] }>('flotilla get machines')
    return items.filter(isMachineReady).map(({ metadata }) => metadata.name)
  }

  pause(ms: number): Promise<void> {
    return delay(ms, undefined, { signal: this.run.signal })
  }

  /** Waits until the crash is over, the step's other operation has finished or waits too, and all members are Ready. */
  async untilUndisturbed(): Promise<void> {
    if (!this.step.isDisturbed) return
    await this.step.crashIsOver
    this.#activeCount -= 1
    while (this.#activeCount > 0) await this.pause(POLL_MS)
    this.#activeCount += 1
    await this.persist(async () => {
      const ready = await this.readyMachines()
      const unready = [...this.run.fleet.members.keys()].filter((name) => !ready.includes(name))
      if (unready.length > 0) throw new Error(`${unready.join(', ')} did not become Ready`)
    })
  }

  async #execute(text: string, expected: Expectation, options: CommandOptions, killAfterS?: number) {
    const { fleet, evidence, signal, report } = this.run
    const { remedyFor, alreadyDone, asksUser } = options
    signal.throwIfAborted()
    const { code: exitCode, ...rest } = await fleet.shell(text, killAfterS)
    const isExcused = (this.step.isDisturbed && alreadyDone?.test(rest.output)) || asksUser?.test(rest.output)
    const expects = isExcused ? 'any' : expected
    const step = this.step.number
    const result: CommandResult = { step, text, expects, exitCode, ...rest, ...(remedyFor && { remedyFor }) }
    evidence.commands.push(result)
    const seconds = ((rest.toMs - rest.fromMs) / 1_000).toFixed(0)
    report(`  ${remedyFor ? 'remedy: ' : ''}${text}: exit code ${exitCode} after ${seconds} s`)
    if (exitCode !== 0 && remedyFor === undefined)
      for (const remedy of findRemedies(rest.output).filter(isDiagnostic))
        await this.#execute(asUserOf(text, remedy), this.step.isDisturbed ? 'any' : 'report', { remedyFor: text })
    return result
  }
}
