/** Stores the result and log of each run of a step. Every run has its own files, so checkouts can share a directory. */
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { z } from 'zod'
import type { Step } from './steps.ts'

const KEPT_RUNS = 20

const StepResultSchema = z.object({
  /** Sorts by start time. */
  runId: z.string(),
  fingerprint: z.object({
    key: z.string(),
    inputs: z.record(z.string(), z.string()),
  }),
  /** The checkout's commit, followed by `-dirty` if tracked files were modified. */
  commit: z.string().optional(),
  hasPassed: z.boolean(),
  durationMs: z.number(),
  passed: z.number(),
  failed: z.number(),
  skipped: z.number(),
})

export type StepResult = z.infer<typeof StepResultSchema>

export interface ResultStore {
  /** The recorded runs, oldest first. */
  history(step: Step): StepResult[]
  /** Prepares a run, and returns its ID. Deletes the oldest runs. */
  startRun(step: Step): string
  logPath(step: Step, runId: string): string
  record(step: Step, result: StepResult): void
}

function readResult(path: string): StepResult {
  try {
    return StepResultSchema.parse(JSON.parse(readFileSync(path, 'utf8')))
  } catch (cause) {
    // Ignoring the file could hide a failure.
    throw new Error(`cannot read the result ${path}; delete it to run the step again`, { cause })
  }
}

export function openResultStore(directory: string): ResultStore {
  if (existsSync(directory) && !statSync(directory).isDirectory())
    throw new Error(`${directory} is not a directory; choose another with --results`)
  const stepDirectory = (step: Step): string => join(directory, step.name.replaceAll('/', '_'))
  const logPath = (step: Step, runId: string): string => join(stepDirectory(step), `${runId}.log`)
  const resultPath = (step: Step, runId: string): string => join(stepDirectory(step), `${runId}.json`)

  function listRuns(step: Step, extension: string): string[] {
    const names = existsSync(stepDirectory(step)) ? readdirSync(stepDirectory(step)).sort() : []
    return names.filter((name) => name.endsWith(extension)).map((name) => name.slice(0, -extension.length))
  }

  return {
    logPath,
    history: (step) => listRuns(step, '.json').map((runId) => readResult(resultPath(step, runId))),
    startRun(step) {
      mkdirSync(stepDirectory(step), { recursive: true })
      for (const runId of listRuns(step, '.log').slice(0, 1 - KEPT_RUNS)) {
        rmSync(resultPath(step, runId), { force: true })
        rmSync(logPath(step, runId), { force: true })
      }
      return `${new Date().toISOString().replaceAll(':', '')}-${process.pid}`
    },
    record(step, result) {
      const path = resultPath(step, result.runId)
      writeFileSync(`${path}.tmp`, JSON.stringify(result), { flush: true })
      renameSync(`${path}.tmp`, path)
    },
  }
}
