import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import type { Bundle } from '../support/builds/bundle.ts'
import { removeTree, TEMP_ROOT } from '../support/temp-dir.ts'
import { TIMEOUT_FACTOR } from '../support/timeouts.ts'
import { within } from '../support/within.ts'
import { BATCH_END } from './batch-output.ts'
import type { TestFile } from './groups.ts'
import { removeLabResidue } from './lab-residue.ts'
import { withSourcePositions } from './source-positions.ts'
import { killMarked, MARK, newMark, readTreeCpuMs, waitForMarked } from './survivors.ts'

/** The raw result of running one test file. */
export interface FileRun {
  readonly path: string
  readonly durationMs: number
  /** CPU time of the process and its descendants, or 0 if it printed no summary. */
  readonly cpuMs: number
  /** Combined stdout and stderr, truncated to the tail. */
  readonly output: string
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
  /** The reason, if the runner killed the file. */
  readonly killed: string | undefined
  /** Leaked processes and mounts. They have been removed where that is safe. */
  readonly leftBehind: readonly string[]
}

const KEPT_CHARACTERS = 512 * 1024
/**
 * How long a file may keep running after uvu's summary before it counts as leaking a server, timer or child. On a busy
 * host, process exit alone takes seconds.
 */
const LINGER_MS = 10_000
/** Limits the allowance for a slow host, so that a long file that hangs does not block a run for hours. */
const MAX_OVERRUN_MS = 30 * 60_000
const SETTLE_MS = 1_000
/** Runs the files that share a process. */
export const BATCH_MAIN = join(import.meta.dirname, 'batch-main.ts')
/** The start of the last line of uvu's summary. */
const SUMMARY_END = '\n  Duration: '

/** Most tests exit before optimized code repays its compilation; bin/daemons/tuning.ts explains the flags. */
const V8_FLAGS = [
  '--no-wasm-dynamic-tiering',
  '--no-wasm-tier-up',
  ...(process.versions.v8.startsWith('11.') ? ['--interrupt-budget=1000000'] : []),
]

/** For a batch, `path` is a space-separated list (test file names contain no spaces). */
function argumentsFor(path: string, bundle: Bundle | undefined): string[] {
  const files = path.split(' ')
  const sources = files.length > 1 ? [BATCH_MAIN, ...files] : files
  const programs = sources.flatMap((source) => bundle?.programOf(source) ?? [])
  // tsx/esm leaves CommonJS packages alone: half the start-up time of plain tsx.
  return programs.length > 0 ? programs : ['--enable-source-maps', '--import', 'tsx/esm', ...sources]
}

function start(root: string, argv: readonly string[], mark: string, directory: string): ChildProcess {
  return spawn(process.execPath, argv, {
    cwd: root,
    detached: true, // a process group of its own, to be killed as one
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, [MARK]: mark, FLOTILLA_TEST_TMP: directory, NO_COLOR: '1', FORCE_COLOR: '0' },
  })
}

interface Output {
  text(): string
  /** Settles once the last test has finished. */
  readonly closed: Promise<void>
}

function readOutput(child: ChildProcess, endMarker: string): Output {
  let text = ''
  const closed = new Promise<void>((resolve) => {
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding('utf8').on('data', (chunk: string) => {
        text = (text + chunk).slice(-KEPT_CHARACTERS)
        if (text.slice(-chunk.length - endMarker.length).includes(endMarker)) resolve()
      })
    }
  })
  return { text: () => text, closed }
}

/** Settles with the reason as soon as there is one to kill the file. */
async function reasonToKill(file: TestFile, output: Output, stop: AbortSignal, done: AbortSignal): Promise<string> {
  const deadlineMs = Math.min(file.deadlineMs * TIMEOUT_FACTOR, file.deadlineMs + MAX_OVERRUN_MS)
  const deadline = delay(deadlineMs, `not finished after ${deadlineMs / 1000} s`, { signal: done })
  const lingering = output.closed
    .then(() => delay(LINGER_MS, undefined, { signal: done }))
    .then(() => `leaks handles: still running ${LINGER_MS / 1000} s after its last test`)
  const stopped = stop.aborted ? Promise.resolve() : once(stop, 'abort', { signal: done })
  return await Promise.race([deadline, lingering, stopped.then(() => 'the run was stopped')])
}

async function endOf(child: ChildProcess): Promise<Pick<FileRun, 'code' | 'signal'>> {
  const [code, signal] = (await once(child, 'exit')) as [FileRun['code'], FileRun['signal']]
  return { code, signal }
}

/** A killed file had no chance to clean up, so only resources that cannot be removed are reported. */
async function cleanUpKilled(mark: string, directory: string): Promise<string[]> {
  await killMarked(mark)
  return [...(await removeLabResidue(directory)), ...removeDirectory(directory)]
}

/** Reports and kills leaked processes, then removes the temporary directory. */
async function cleanUpEnded(mark: string, directory: string): Promise<string[]> {
  const left = (await waitForMarked(mark, SETTLE_MS)).map(({ command }) => `process: ${command}`)
  await killMarked(mark)
  return [...left, ...removeDirectory(directory)]
}

function removeDirectory(directory: string): string[] {
  try {
    removeTree(directory)
    return []
  } catch (error) {
    return [`directory: ${(error as Error).message}`]
  }
}

/** Runs one test file in its own process, within its deadline, and leaves nothing of it behind. Never rejects. */
export async function runFile(root: string, file: TestFile, stop: AbortSignal, bundle?: Bundle): Promise<FileRun> {
  const startMs = performance.now()
  const mark = newMark()
  const directory = mkdtempSync(join(TEMP_ROOT, 'fl-test-'))
  const child = start(root, [...V8_FLAGS, ...argumentsFor(file.path, bundle)], mark, directory)
  const isBatch = file.path.includes(' ')
  const output = readOutput(child, isBatch ? BATCH_END : SUMMARY_END)
  const done = new AbortController()
  let killed: string | undefined
  let cpuMs = 0
  void output.closed.then(() => {
    cpuMs = readTreeCpuMs(child.pid, mark)
  })
  const killing = reasonToKill(file, output, stop, done.signal)
    .then(async (reason) => {
      killed = reason
      await killMarked(mark)
    })
    .catch(() => undefined) // aborted: the file has exited
  const drained = once(child, 'close')
  const end = await endOf(child)
  done.abort()
  await killing
  const cleanUp = killed === undefined ? cleanUpEnded : cleanUpKilled
  const leftBehind = await cleanUp(mark, directory)
  // A process that dropped the marker may hold the pipes open, so the wait is bounded.
  await within(SETTLE_MS, drained, 'the rest of the output').catch(() => undefined)
  return {
    path: file.path,
    durationMs: performance.now() - startMs,
    cpuMs,
    output: withSourcePositions(output.text()),
    killed,
    ...end,
    leftBehind,
  }
}
