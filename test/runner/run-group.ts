import type { Bundle } from '../support/builds/bundle.ts'
import type { Group, TestFile } from './groups.ts'
import { runInLanes } from './lanes.ts'
import { evaluateRun, type Rules, type Verdict } from './verdict.ts'
import { Worker } from './worker.ts'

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

/**
 * Runs the files of a group and judges each; never rejects because of a test. Each file runs at most once, because a
 * second attempt would hide a flaky test.
 */
export async function runGroup(group: Group, files: readonly TestFile[], options: RunOptions): Promise<GroupResult> {
  const { root, signal, bundled } = options
  const startMs = performance.now()
  const verdicts: Verdict[] = []
  const idleWorkers: Worker[] = []

  async function runFile(file: TestFile): Promise<Verdict> {
    if (signal.aborted) return notStarted(file, 'the run was stopped')
    const worker = idleWorkers.pop() ?? new Worker(root, group.filesPerWorker, bundled)
    const verdict = evaluateRun(await worker.run(file, signal), options)
    if (verdict.failed === 0 && worker.isReusable) idleWorkers.push(worker)
    else await worker[Symbol.asyncDispose]()
    return verdict
  }

  await runInLanes(group, longestFirst(files), async (file) => {
    const verdict = await runFile(file)
    verdicts.push(verdict)
    options.onVerdict(verdict)
  })
  await Promise.all(idleWorkers.map((worker) => worker[Symbol.asyncDispose]()))
  return { group, durationMs: performance.now() - startMs, verdicts }
}
