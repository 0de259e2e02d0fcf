/** Plays the steps of the operations test on the README's fleet, and collects the evidence. */
import { writeFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { SITE, SiteResolver } from '../../faults/failover/site/resolver.ts'
import { type Knot, startKnot } from '../../integration/acme/knot.ts'
import { startUserDocker } from '../../support/compose/compose.ts'
import { seeded } from '../../support/inputs/random.ts'
import { createInjector, type Injector } from '../faults.ts'
import type { Session } from '../mode.ts'
import { STORES, VOLUMES, WITH_ROWS } from './applications.ts'
import { listCompletedBackups, restoreNewBackups } from './backups.ts'
import type { Check } from './checks/index.ts'
import { Clients } from './clients.ts'
import { startCrash } from './crashes.ts'
import type { Evidence } from './evidence.ts'
import { Fleet } from './fleet.ts'
import { deployApplications, installFleet, protectApplications } from './install.ts'
import { expectBackupsKept } from './kinds/data.ts'
import { performOperation } from './kinds/index.ts'
import { Operator, type Run } from './operator.ts'
import { evictsPods, formatStep, type Step } from './schedule.ts'
import { settle } from './settle.ts'

const NOTIFY_AFTER_MS = 5_000
const DIAGNOSED =
  'machines,units,pods,deployments,statefulsets,pvc,pv,volumebackups,volumetransfers,datacopies,rollouts,endpointslices,dnsnames,events'

class Player {
  readonly #run: Run
  readonly #injector: Injector
  readonly #directory: string
  /** The objects whose problem has outlasted a step. */
  readonly #knownProblems = new Set<string>()

  constructor(run: Run, injector: Injector, directory: string) {
    this.#run = run
    this.#injector = injector
    this.#directory = directory
  }

  /** Resolves with whether all applications answer afterward, so that another step makes sense. */
  async play(step: Step, number: number): Promise<boolean> {
    const { evidence, report, signal } = this.#run
    const { operations, crash } = step
    const name = formatStep(step)
    const random = seeded(step.seed)
    const fromMs = Date.now()
    const failures: string[] = []
    const noteFailure = (error: Error): void => {
      signal.throwIfAborted()
      report(`  FAILED: ${error.message}`)
      failures.push(error.message)
    }

    const observer = new Operator(this.#run, { number, random: seeded(step.seed + 1), isDisturbed: true })
    const injected = await startCrash(observer, this.#injector, step)
    const crashIsOver = injected?.done.catch(noteFailure)
    const killAfterS = crash?.kind === 'kill-command' ? crash.afterS : undefined
    const isDisturbed = crash !== undefined || operations.length > 1
    const settings = { number, random, isDisturbed, victims: injected?.victims, crashIsOver, killAfterS }
    const operator = new Operator(this.#run, settings)
    await Promise.all([crashIsOver, ...operations.map((one) => performOperation(operator, one).catch(noteFailure))])

    const isAvailable = await this.#settle(operator, failures).catch(noteFailure)
    const { lostStores } = operator
    const hasCrash = injected !== undefined || lostStores !== undefined
    const hasReboot = operations.some(({ kind }) => kind === 'reboot')
    const [toMs, load = 0] = [Date.now(), ...loadavg()]
    evidence.steps.push({
      number,
      name,
      fromMs,
      toMs,
      hasCrash,
      hasReboot,
      hasEvictions: operations.some(evictsPods),
      lostStores: [...(lostStores ?? []), ...operator.emptiedStores],
      failures,
      load,
    })
    report(`  took ${((toMs - fromMs) / 1_000).toFixed(0)} s, at load ${load.toFixed(1)}`)
    if (failures.length > 0) await this.saveObjects(number)
    if (isAvailable) await this.readData(operator).catch(noteFailure)
    return isAvailable === true
  }

  async readData(operator: Operator, isLast = false): Promise<void> {
    const { fleet, clients, evidence } = this.#run
    for (const store of WITH_ROWS) evidence.readings.push(await operator.persist(() => clients.readRows(store)))
    await restoreNewBackups(fleet, evidence.backups, isLast)
  }

  async saveObjects(number: number): Promise<void> {
    await this.#run.fleet.shell(`flotilla get ${DIAGNOSED} -A -o yaml >${this.#directory}/objects-${number}.yaml`)
  }

  async #settle(operator: Operator, failures: string[]): Promise<boolean> {
    const { unanswered, reported } = await settle(operator, this.#knownProblems)
    const reasons = [...unanswered.slice(0, 1), ...[...reported].map(([object, text]) => `${object}: ${text}`)]
    for (const object of reported.keys()) this.#knownProblems.add(object)
    for (const reason of reasons) {
      this.#run.report(`  NOT SETTLED: ${reason}`)
      failures.push(`the fleet did not settle: ${reason}`)
    }
    return unanswered.length === 0
  }
}

async function startFleet(run: Run, session: Session<Check>, operator: Operator, knot: Knot): Promise<Player> {
  const { fleet, report, signal } = run
  report('installing three hosts')
  await installFleet(operator)
  const { lab, dataDir, disk, machine: host } = fleet.hosts
  const player = new Player(run, await createInjector({ lab, dataDir, host, disk }, report, signal), session.directory)
  await deployApplications(operator, knot)
  const { unanswered, reported } = await settle(operator, new Set())
  if (unanswered.length + reported.size === 0) return player
  await player.saveObjects(0)
  throw new Error(`the applications did not start: ${[...unanswered, ...reported].join('; ')}`)
}

async function untilBackedUp(operator: Operator): Promise<void> {
  await operator.persist(async () => {
    const volumes = new Set((await listCompletedBackups(operator.run.fleet)).map(({ volume }) => volume))
    const missing = STORES.flatMap((store) => VOLUMES[store]).filter((volume) => !volumes.has(volume))
    if (missing.length > 0) throw new Error(`no first backup of ${missing.join(', ')}`)
  })
}

/** No step begins after `session.minutes`. */
export async function playOperations(session: Session<Check>, steps: Iterable<Step>): Promise<Evidence> {
  const { directory, product, without, signal, report, defer } = session
  const records = { steps: [], requests: [], stops: [], readings: [], backups: [], commands: [], effects: [] }
  const settings = { leaseMs: session.leaseS * 1_000, notifyAfterMs: NOTIFY_AFTER_MS }
  const evidence: Evidence = { ...settings, ...records, notifications: [], reports: [] }
  defer(async () => writeFileSync(join(directory, 'evidence.json'), JSON.stringify(evidence)))
  const docker = await startUserDocker()
  defer(async () => docker[Symbol.asyncDispose]())
  const fleet = await Fleet.open(directory, product, docker)
  defer(() => fleet.close())
  const knot = await startKnot({ [SITE]: [] }, { host: fleet.hosts.lab.hostAddress })
  defer(knot.stop)
  const clients = new Clients(fleet, evidence, new SiteResolver(knot.address))
  const run: Run = { fleet, clients, evidence, versions: { slow: 'v0', web: 'v0' }, without, signal, report }
  const operator = new Operator(run, { number: 0, random: seeded(session.seed), isDisturbed: false })
  const player = await startFleet(run, session, operator, knot)

  let isOver = false
  const traffic = clients.run(() => isOver)
  try {
    await protectApplications(operator, defer)
    await untilBackedUp(operator)
    await player.readData(operator)
    const endMs = Date.now() + session.minutes * 60_000
    for (const step of steps) {
      if (Date.now() >= endMs) break
      const number = evidence.steps.length + 1
      report(`step ${number}: ${formatStep(step)}; ${((endMs - Date.now()) / 60_000).toFixed(1)} min left`)
      if (!(await player.play(step, number))) return evidence
    }
    report('checking the repository')
    await player.readData(operator, true)
    // The command check reports a repository that fails its verification.
    await expectBackupsKept(operator).catch((error: Error) => report(`  FAILED: ${error.message}`))
    return evidence
  } finally {
    isOver = true
    await traffic
  }
}
