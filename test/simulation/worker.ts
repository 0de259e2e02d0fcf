/** The thread that plays the runs, one at a time. It replaces its own timers and clocks. */
import { inspect } from 'node:util'
import { parentPort } from 'node:worker_threads'
import { issueCertificates } from './fleet/certificates.ts'
import { Fleet } from './fleet/fleet.ts'
import { awaitConvergence } from './invariants/convergence.ts'
import { startFleet } from './operator/start-fleet.ts'
import type { RunRequest, RunResult } from './protocol.ts'
import { installGlobals } from './runtime/globals.ts'
import { kernel, startKernel } from './runtime/kernel.ts'
import { moduleState } from './runtime/module-state.ts'
import { SCENARIOS } from './scenarios/index.ts'

const INSTALL_MS = Date.parse('2040-01-01T00:00:00Z')
const START_MS = Date.parse('2040-01-10T12:00:00Z')

async function play(fleet: Fleet, { scenario: name, crash }: RunRequest): Promise<void> {
  const scenario = SCENARIOS.find((candidate) => candidate.name === name)
  if (scenario === undefined) throw new Error(`there is no scenario "${name}"`)
  const operator = await startFleet(fleet, scenario.machineCount ?? 2)
  await scenario.play(operator, () => fleet.planCrash(crash))
  if (fleet.violations.length === 0) await awaitConvergence(operator)
  fleet.data.checkStored()
  if (crash && fleet.writes.length < crash.afterWrite) throw new Error('the run has ended before its crash')
}

async function run(request: RunRequest): Promise<RunResult> {
  for (const variable of moduleState) variable.clear()
  startKernel(request.seed, START_MS)
  installGlobals()
  const fleet = new Fleet(pki)
  try {
    await kernel.run(() => play(fleet, request))
  } catch (error) {
    fleet.report({ invariant: 'scenario', message: inspect(error) })
  }
  return { violations: fleet.violations, writes: fleet.writes, trace: kernel.trace }
}

startKernel(0, INSTALL_MS)
installGlobals()
const pki = await kernel.run(issueCertificates)
process.on('uncaughtException', (error) => kernel.abort(error))
parentPort?.on('message', (request: RunRequest) => void run(request).then((result) => parentPort?.postMessage(result)))
parentPort?.postMessage(SCENARIOS.map(({ name, victims, expected }) => ({ name, victims, expected })))
