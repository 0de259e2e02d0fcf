/** Runs steps and records their results. The small steps start while the others leave CPU time idle. */
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { resolve } from 'node:path'
import { hasIdleCpu } from '../runner/lanes.ts'
import { parseClosingLine } from '../runner/report.ts'
import { embeddedNode } from '../support/requirements.ts'
import { changedInputs, createFingerprinter, readFiles } from './fingerprint.ts'
import { nextStep, type StepState } from './plan.ts'
import type { ResultStore } from './results.ts'
import { describeResult, listBriefly } from './status.ts'
import type { Step } from './steps.ts'

export const REPOSITORY = resolve(import.meta.dirname, '../..')
const GIT_TIMEOUT_MS = 60_000

/** With these variables a step would test another build than the one in its fingerprint. */
const UNSET = { FLOTILLA_TEST_BUNDLE: undefined, FLOTILLA_VM_KEEP: undefined }

export interface RunOptions {
  readonly root: string
  readonly store: ResultStore
  /** The most steps that run at a time. */
  readonly jobs: number
  readonly signal: AbortSignal
}

/** Resolves with the exit code. Each suite enforces its own deadlines, and cleans up when it is interrupted. */
async function execute(state: StepState, logPath: string, signal: AbortSignal): Promise<number | null> {
  const log = openSync(logPath, 'w')
  const node = embeddedNode()
  const child = spawn(node, ['--import', 'tsx/esm', ...state.step.command], {
    cwd: REPOSITORY,
    detached: true, // in its own process group, so that Ctrl-C reaches it only once
    stdio: ['ignore', log, log],
    env: { ...process.env, ...UNSET, PACKAGE_NODE: node },
  })
  closeSync(log)
  const interrupt = (): boolean => child.kill('SIGINT')
  signal.addEventListener('abort', interrupt)
  const [code] = await once(child, 'exit')
  signal.removeEventListener('abort', interrupt)
  return code
}

/** Throws if the step's inputs are no longer those with which the run started. */
async function checkUnchanged({ step, fingerprint }: StepState, root: string): Promise<void> {
  const current = createFingerprinter(await readFiles(root))(step)
  const changed = changedInputs(fingerprint, current)
  if (changed.length > 0) throw new Error(`${listBriefly(changed)} changed during the run; run the command again`)
}

/** Undefined in a checkout without commits. */
function describeCommit(root: string): string | undefined {
  const options = { cwd: root, encoding: 'utf8', timeout: GIT_TIMEOUT_MS } as const
  const { status, stdout } = spawnSync('git', ['describe', '--always', '--dirty', '--exclude=*'], options)
  return status === 0 ? stdout.trim() : undefined
}

/** A step passes only if it exits with 0 and counts passed tests, and none that failed or were skipped. */
async function runStep(state: StepState, { root, store, signal }: RunOptions): Promise<void> {
  const { step, fingerprint } = state
  await checkUnchanged(state, root)
  const commit = describeCommit(root)
  if (signal.aborted) return
  const runId = store.startRun(step)
  const logPath = store.logPath(step, runId)
  const startMs = performance.now()
  const code = await execute(state, logPath, signal)
  const durationMs = Math.round(performance.now() - startMs)
  if (signal.aborted) return
  await checkUnchanged(state, root)

  const totals = parseClosingLine(readFileSync(logPath, 'utf8')) ?? { passed: 0, failed: 1, skipped: 0 }
  const hasPassed = code === 0 && totals.passed > 0 && totals.failed + totals.skipped === 0
  const result = { runId, fingerprint, commit, hasPassed, durationMs, ...totals }
  store.record(step, result)
  console.log(describeResult(step, result, store))
}

/** A step that is interrupted or cannot be recorded stays pending. */
export async function runSteps(steps: readonly StepState[], options: RunOptions): Promise<void> {
  const pending = [...steps]
  const running = new Map<Step, Promise<void>>()

  function start(state: StepState): void {
    const { step } = state
    pending.splice(pending.indexOf(state), 1)
    console.log(`[${steps.length - pending.length}/${steps.length}] ${step.name}`)
    const finished = runStep(state, options)
      .catch((error: Error) => console.log(`  no result for ${step.name}: ${error.message}`))
      .finally(() => running.delete(step))
    running.set(step, finished)
  }

  while (pending.length > 0 && !options.signal.aborted) {
    const hasFreeJob = running.size < options.jobs
    const next = hasFreeJob ? nextStep(pending, [...running.keys()], availableParallelism()) : undefined
    if (next === undefined) await Promise.race(running.values())
    else if (running.size === 0 || next.step.footprint !== 'processes' || (await hasIdleCpu(options.signal)))
      start(next)
  }
  await Promise.all(running.values())
}
