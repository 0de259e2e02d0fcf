/** Combines test files into batches that share a process, and attributes a batch's result to its files. Pure. */
import { BATCH_END, splitSections } from './batch-output.ts'
import type { TestFile } from './groups.ts'
import type { FileRun } from './run-file.ts'
import { evaluateRun, processProblems, type Rules, type Verdict } from './verdict.ts'

/** What each file adds to the longest deadline in its batch. */
const DEADLINE_PER_FILE_MS = 1_000
const INTERRUPTED = 'the shared process exited during this file; work that an earlier file did not await can cause that'

export interface BatchResult {
  /** One for each file that failed or skipped tests, and one for the others and the process. */
  readonly verdicts: readonly Verdict[]
  /** The files that never started, because the process exited early. */
  readonly remaining: readonly TestFile[]
}

/** Round-robin, because adjacent files take similar times and would unbalance the batches. */
export function createBatches(files: readonly TestFile[], size: number): TestFile[][] {
  const count = Math.ceil(files.length / size)
  return Array.from({ length: count }, (_, batchIndex) => files.filter((_file, index) => index % count === batchIndex))
}

/** Describes a batch for `runFile`. */
export function combineFiles(batch: readonly TestFile[]): TestFile {
  const longestDeadlineMs = Math.max(...batch.map((file) => file.deadlineMs))
  const deadlineMs = longestDeadlineMs + batch.length * DEADLINE_PER_FILE_MS
  return { path: batch.map((file) => file.path).join(' '), deadlineMs }
}

function describeFiles(files: readonly { readonly path: string }[]): string {
  const firstPath = files[0]?.path ?? ''
  return files.length > 1 ? `${firstPath} and ${files.length - 1} more` : firstPath
}

function evaluateSection(path: string, output: string, rules: Rules): Verdict {
  const cleanExit = { code: 0, signal: null, killed: undefined, leftBehind: [] }
  return evaluateRun({ path, output, durationMs: 0, cpuMs: 0, ...cleanExit }, rules)
}

/** The verdict on the files that passed. A problem of the process, such as a leak, names all files that shared it. */
function summarize(run: FileRun, passedFiles: readonly Verdict[], problems: readonly string[]): Verdict {
  return {
    path: problems.length > 0 ? run.path : describeFiles(passedFiles),
    durationMs: run.durationMs,
    cpuMs: run.cpuMs,
    output: run.output,
    passed: passedFiles.reduce((sum, verdict) => sum + verdict.passed, 0),
    failed: problems.length > 0 ? 1 : 0,
    skipped: 0,
    skipReasons: [],
    problems,
  }
}

export function evaluateBatch(batch: readonly TestFile[], run: FileRun, rules: Rules): BatchResult {
  const sections = splitSections(run.output)
  if (sections.size === 0) {
    const problems = ['the output does not show which files ran', ...processProblems(run, 0)]
    return { verdicts: [summarize(run, [], problems)], remaining: [] }
  }
  const lastIndex = Math.max(...sections.keys())
  const isComplete = run.output.includes(BATCH_END)
  const fileVerdicts = batch.slice(0, lastIndex + 1).map(({ path }, index) => {
    const output = sections.get(index) ?? ''
    const wasInterrupted = index === lastIndex && !isComplete
    if (!wasInterrupted) return evaluateSection(path, output, rules)
    const verdict = evaluateRun({ ...run, path, output }, rules)
    return { ...verdict, failed: Math.max(1, verdict.failed), problems: [...verdict.problems, INTERRUPTED] }
  })

  const passedFiles = fileVerdicts.filter(({ failed, skipped }) => failed + skipped === 0)
  const verdicts = fileVerdicts.filter((verdict) => !passedFiles.includes(verdict))
  const failedTests = verdicts.reduce((sum, verdict) => sum + verdict.failed, 0)
  const problems = isComplete ? processProblems(run, failedTests) : []
  if (passedFiles.length > 0 || problems.length > 0) verdicts.push(summarize(run, passedFiles, problems))
  return { verdicts, remaining: batch.slice(lastIndex + 1) }
}
