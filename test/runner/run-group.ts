import type { Bundle } from '../support/bundle.ts'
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

function batches(files: readonly TestFile[], size: number): TestFile[][] {
  const count = Math.ceil(files.length / size)
  // Round-robin, because adjacent files take similar times and would unbalance the batches.
  return Array.from({ length: count }, (_, index) => files.filter((_file, at) => at % count === index))
}

/** The batch as one file: runFile gives it one process. */
function together(batch: readonly TestFile[]): TestFile {
  const deadlineMs = Math.max(...batch.map((file) => file.deadlineMs))
  return { path: batch.map(({ path }) => path).join(' '), deadlineMs }
}

function nameOf(batch: readonly TestFile[]): string {
  const [first] = batch
  return batch.length > 1 ? `${first?.path} and ${batch.length - 1} more` : (first?.path ?? '')
}

function notStarted({ path }: TestFile, reason: string): Verdict {
  const nothing = { durationMs: 0, processorMs: 0, output: '', passed: 0, failed: 1, skipped: 0, skipReasons: [] }
  return { path, ...nothing, problems: [`not started: ${reason}`] }
}

/** Runs the files of a group and judges each; never rejects because of a test. */
export async function runGroup(group: Group, files: readonly TestFile[], options: RunOptions): Promise<GroupResult> {
  const begun = performance.now()
  const verdicts: Verdict[] = []

  const verdictOn = async (file: TestFile): Promise<Verdict> => {
    if (options.signal.aborted) return notStarted(file, 'the run was stopped')
    return evaluateRun(await runFile(options.root, file, options.signal, options.bundled), options)
  }
  const run = async (file: TestFile) => {
    const verdict = await verdictOn(file)
    verdicts.push(verdict)
    options.onVerdict(verdict)
  }
  const runTogether = async (batch: readonly TestFile[]) => {
    const verdict = await verdictOn(together(batch))
    const isWell = verdict.failed + verdict.skipped + verdict.problems.length === 0
    if (isWell || batch.length === 1 || options.signal.aborted) {
      const named = { ...verdict, path: nameOf(batch) }
      verdicts.push(named)
      options.onVerdict(named)
    } else for (const file of batch) await run(file)
  }
  await runInLanes(group, batches(longestFirst(files), group.batch), runTogether)
  return { group, durationMs: performance.now() - begun, verdicts }
}
