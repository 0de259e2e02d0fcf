/** Formats the results of the release steps. */
import { closingLine, sumTotals } from '../runner/report.ts'
import { buildId, changedInputs } from './fingerprint.ts'
import { currentResults, flakyFailures, hasPassed, pendingSteps, type StepState } from './plan.ts'
import type { ResultStore, StepResult } from './results.ts'
import { type Step, SUITES, type Suite } from './steps.ts'

const LISTED_NAMES = 3

export function listBriefly(names: readonly string[]): string {
  const listed = names.slice(0, LISTED_NAMES).join(', ')
  return names.length > LISTED_NAMES ? `${listed} and ${names.length - LISTED_NAMES} more` : listed
}

export function formatDuration(durationMs: number): string {
  const seconds = Math.round(durationMs / 1_000)
  return seconds < 600 ? `${seconds} s` : `${Math.round(seconds / 60)} min`
}

export function describeResult(step: Step, result: StepResult, store: ResultStore): string {
  const summary = `${step.name}  ${closingLine(result)}  ${formatDuration(result.durationMs)}`
  return result.hasPassed ? `  ok   ${summary}` : `  FAIL ${summary}; see ${store.logPath(step, result.runId)}`
}

function describePending(state: StepState, store: ResultStore): string {
  const failure = currentResults(state).at(-1)
  if (failure !== undefined) return describeResult(state.step, failure, store)
  const previous = state.history.at(-1)
  if (previous === undefined) return `  todo ${state.step.name}  never run`
  const changed = listBriefly(changedInputs(previous.fingerprint, state.fingerprint)) || 'its command'
  return `  todo ${state.step.name}  ${changed} changed`
}

function lastResults(states: readonly StepState[]): StepResult[] {
  return states.flatMap((state) => currentResults(state).at(-1) ?? [])
}

/** A build has several commits if they differ only in tests or docs. */
function describeBuild(states: readonly StepState[]): string[] {
  const commits = new Set(lastResults(states).flatMap(({ commit }) => commit ?? []))
  const origin = commits.size > 0 ? `, commit ${[...commits].join(', ')}` : ''
  return states.slice(0, 1).map(({ fingerprint }) => `build ${buildId(fingerprint)}${origin}`)
}

function describeSuite(suite: Suite | 'total', states: readonly StepState[]): string {
  const results = lastResults(states)
  const steps = `${states.filter(hasPassed).length} of ${states.length} steps passed`
  const durationMs = results.reduce((sum, result) => sum + result.durationMs, 0)
  return `${suite}: ${steps}; tests: ${closingLine(sumTotals(results))}; ${formatDuration(durationMs)}`
}

function section(heading: string, lines: readonly string[]): string[] {
  return lines.length === 0 ? [] : [heading, ...lines, '']
}

/** Lists the pending and flaky steps, followed by the current build and the counts of each suite. */
export function formatStatus(states: readonly StepState[], store: ResultStore): string {
  const pending = pendingSteps(states).map((state) => describePending(state, store))
  const flakes = states.flatMap((state) => flakyFailures(state).map((run) => describeResult(state.step, run, store)))
  const suites = SUITES.flatMap((suite) => {
    const members = states.filter(({ step }) => step.suite === suite)
    return members.length > 0 ? describeSuite(suite, members) : []
  })
  const flakyHeading =
    'flaky: passed after failing; fix the cause, or if it was the host, delete the .json beside the log'
  return [
    ...section('not passed', pending),
    ...section(flakyHeading, flakes),
    ...describeBuild(states),
    ...suites,
    ...(suites.length > 1 ? [describeSuite('total', states)] : []),
  ].join('\n')
}

/** Lists the last run of each step on any content, longest first. */
export function formatDurations(states: readonly StepState[]): string {
  const lastRuns = states.flatMap(({ step, history }) => history.slice(-1).map((result) => ({ step, ...result })))
  lastRuns.sort((one, other) => other.durationMs - one.durationMs)
  const lines = lastRuns.map(({ step, durationMs }) => `${formatDuration(durationMs).padStart(7)}  ${step.name}`)
  return lines.join('\n') || 'no step has run yet'
}
