import type { Bundle } from '../support/builds/bundle.ts'
import { combineFiles, createBatches, evaluateBatch } from './batch.ts'
import type { Group, TestFile } from './groups.ts'
import { runInLanes } from './lanes.ts'
import { runFile } from './run-file.ts'
import { evaluateRun, type Rules, type Verdict } from './verdict.ts'

export interface GroupResult {
  readonly group: Group
  readonly durationMs: number
  readonly verdicts: readonly Verdict[]
}

export interface RunOptions extends Rules {
  readonly root: string
  /** Without it each file runs from its source. */
  readonly bundled?: Bundle
  readonly signal: AbortSignal
  readonly onVerdict: (verdict: Verdict) => void
}

/** Starts the longest files first, so that none runs alone at the end. */
function longestFirst(files: readonly TestFile[]): TestFile[] {
  return files.toSorted((one, other) => other.deadlineMs - one.deadlineMs)
}

function notStarted({ path }: TestFile, reason: string): Verdict {
  const nothing = { durationMs: 0, cpuMs: 0, output: '', passed: 0, failed: 1, skipped: 0, skipReasons: [] }
  return { path, ...nothing, problems: [`not started: ${reason}`] }
}

/** Runs each file at most once: a second attempt would hide a flaky test. */
async function runBatch(batch: readonly TestFile[], options: RunOptions): Promise<readonly Verdict[]> {
  const { root, signal, bundled } = options
  const [first] = batch
  if (first === undefined) return []
  if (signal.aborted) return batch.map((file) => notStarted(file, 'the run was stopped'))
  if (batch.length === 1) return [evaluateRun(await runFile(root, first, signal, bundled), options)]

  const run = await runFile(root, combineFiles(batch), signal, bundled)
  const { verdicts, remaining } = evaluateBatch(batch, run, options)
  return [...verdicts, ...(await runBatch(remaining, options))]
}

/** Runs the files of a group and judges each; never rejects because of a test. */
export async function runGroup(group: Group, files: readonly TestFile[], options: RunOptions): Promise<GroupResult> {
  const startMs = performance.now()
  const verdicts: Verdict[] = []
  await runInLanes(group, createBatches(longestFirst(files), group.batch), async (batch) => {
    for (const verdict of await runBatch(batch, options)) {
      verdicts.push(verdict)
      options.onVerdict(verdict)
    }
  })
  return { group, durationMs: performance.now() - startMs, verdicts }
}
