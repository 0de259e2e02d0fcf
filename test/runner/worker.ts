import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { finished } from 'node:stream/promises'
import { setTimeout as delay } from 'node:timers/promises'
import type { Bundle } from '../support/builds/bundle.ts'
import { mountsBelow, removeTree, TEMP_ROOT } from '../support/temp-dir.ts'
import { TIMEOUT_FACTOR } from '../support/timeouts.ts'
import { within } from '../support/within.ts'
import type { TestFile } from './groups.ts'
import { removeLabResidue } from './lab-residue.ts'
import { withSourcePositions } from './source-positions.ts'
import { findSurvivors, killMarked, MARK, newMark, readTreeCpuMs, waitForMarked } from './survivors.ts'
import { type Output, readOutput } from './worker-output.ts'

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

type Exit = Pick<FileRun, 'code' | 'signal'>
type Ending = Exit & Pick<FileRun, 'leftBehind'>

const CLEAN_ENDING: Ending = { code: 0, signal: null, leftBehind: [] }
/**
 * How long a file may keep running after uvu's summary before it counts as leaking a server, timer or child. On a busy
 * host, process exit alone takes seconds.
 */
const LINGER_MS = 10_000
/** Limits the allowance for a slow host, so that a long file that hangs does not block a run for hours. */
const MAX_OVERRUN_MS = 30 * 60_000
const SETTLE_MS = 1_000
const MAX_EARLIER_FILES = 20
export const WORKER_MAIN = join(import.meta.dirname, 'worker-main.ts')

const V8_FLAGS = [
  // Little test code runs long enough to repay its optimization; bin/daemons/tuning.ts explains these flags.
  '--no-wasm-dynamic-tiering',
  '--no-wasm-tier-up',
  ...(process.versions.v8.startsWith('11.') ? ['--interrupt-budget=1000000'] : []),
  // These trade memory for CPU time.
  '--min-semi-space-size=16',
  '--initial-old-space-size=256',
  '--no-flush-bytecode',
  '--no-parallel-scavenge',
]

function start(root: string, mark: string, directory: string, bundle: Bundle | undefined): ChildProcess {
  const program = bundle?.programOf(WORKER_MAIN)
  // tsx/esm leaves CommonJS packages alone: half the start-up time of plain tsx.
  const argv = program ? [program] : ['--enable-source-maps', '--import', 'tsx/esm', WORKER_MAIN]
  // On a pipe of its own, a file's stderr could arrive after the line that ends the file.
  return spawn('sh', ['-c', 'exec "$@" 2>&1', 'sh', process.execPath, ...V8_FLAGS, ...argv], {
    cwd: root,
    detached: true, // a process group of its own, to be killed as one
    stdio: ['ignore', 'pipe', 'ignore', 'ipc'],
    env: { ...process.env, [MARK]: mark, FLOTILLA_TEST_TMP: directory, NO_COLOR: '1', FORCE_COLOR: '0' },
  })
}

/** Settles with the reason as soon as there is one to kill the file. */
async function reasonToKill(file: TestFile, output: Output, stop: AbortSignal, done: AbortSignal): Promise<string> {
  const deadlineMs = Math.min(file.deadlineMs * TIMEOUT_FACTOR, file.deadlineMs + MAX_OVERRUN_MS)
  const deadline = delay(deadlineMs, `not finished after ${deadlineMs / 1000} s`, { signal: done })
  const lingering = output.summarized
    .then(() => delay(LINGER_MS, undefined, { signal: done }))
    .then(() => `leaks handles: still running ${LINGER_MS / 1000} s after its last test`)
  // Removing Docker's layers can take a minute, so only the deadline limits the cleanup.
  const leak = Promise.race([lingering, output.idle]).then((reason) => reason ?? deadline)
  const stopped = stop.aborted ? Promise.resolve() : once(stop, 'abort', { signal: done })
  return await Promise.race([deadline, leak, stopped.then(() => 'the run was stopped')])
}

async function exitOf(child: ChildProcess): Promise<Exit> {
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

/** Helps to reproduce a failure that the state of an earlier file has caused. */
function describeEarlierFiles(paths: readonly string[]): string {
  return paths.length === 0 ? '' : `earlier in this process: ${paths.slice(-MAX_EARLIER_FILES).join(' ')}\n`
}

/**
 * A process that runs test files one after another, because loading and compiling the product takes longer than many
 * files do. It stays alive only after a file that has left no open handle, process or mount.
 */
export class Worker implements AsyncDisposable {
  readonly #root: string
  readonly #bundle: Bundle | undefined
  readonly #mark = newMark()
  readonly #directory = mkdtempSync(join(TEMP_ROOT, 'fl-test-'))
  readonly #child: ChildProcess
  readonly #exited: Promise<Exit>
  readonly #maxFiles: number
  readonly #paths: string[] = []
  #countedCpuMs = 0
  #killed: string | undefined
  #ending: Promise<Ending> | undefined

  /** Without a bundle, each file runs from its source. */
  constructor(root: string, maxFiles: number, bundle?: Bundle) {
    this.#root = root
    this.#bundle = bundle
    this.#maxFiles = maxFiles
    this.#child = start(root, this.#mark, this.#directory, bundle)
    this.#exited = exitOf(this.#child)
  }

  get isReusable(): boolean {
    return this.#ending === undefined
  }

  /** Runs one test file within its deadline, and leaves nothing of it behind. Never rejects. */
  async run(file: TestFile, stop: AbortSignal): Promise<FileRun> {
    const startMs = performance.now()
    using output = readOutput(this.#child)
    let cpuMs = 0
    void output.summarized.then(() => {
      cpuMs = Math.max(0, readTreeCpuMs(this.#child.pid, this.#mark) - this.#countedCpuMs)
      this.#countedCpuMs += cpuMs
    })
    const done = new AbortController()
    const killing = reasonToKill(file, output, stop, done.signal)
      .then((reason) => this.#kill(reason))
      .catch(() => undefined) // aborted: the file has finished

    const program = this.#bundle?.programOf(file.path) ?? join(this.#root, file.path)
    this.#child.send(program, () => undefined) // if the process is gone, its exit is reported
    const heading = describeEarlierFiles(this.#paths)
    this.#paths.push(file.path)
    const isIdle = await Promise.race([output.ended.then(() => true), this.#exited.then(() => false)])
    const staysAlive = isIdle && this.#paths.length < this.#maxFiles && this.#isClean()
    if (!staysAlive) await this.#exit()
    done.abort()
    await killing

    const ending = staysAlive ? CLEAN_ENDING : await this.#end()
    const durationMs = performance.now() - startMs
    const text = heading + withSourcePositions(output.text())
    return { path: file.path, durationMs, cpuMs, output: text, killed: this.#killed, ...ending }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await within(LINGER_MS, this.#exit(), 'an idle worker to exit').catch((error: Error) => this.#kill(error.message))
    await this.#end()
  }

  #isClean(): boolean {
    const hasChildren = findSurvivors(this.#mark).some(({ pid }) => pid !== this.#child.pid)
    return this.#killed === undefined && !hasChildren && mountsBelow(this.#directory).length === 0
  }

  #kill(reason: string): Promise<void> {
    this.#killed = reason
    return killMarked(this.#mark)
  }

  /** An idle process exits when its channel closes. */
  #exit(): Promise<Exit> {
    if (this.#child.connected) this.#child.disconnect()
    return this.#exited
  }

  #end(): Promise<Ending> {
    this.#ending ??= this.#exited.then(async (exit) => {
      const cleanUp = this.#killed === undefined ? cleanUpEnded : cleanUpKilled
      const leftBehind = await cleanUp(this.#mark, this.#directory)
      const { stdout } = this.#child
      // A process that dropped the marker may hold the pipe open, so the wait is bounded.
      if (stdout) await within(SETTLE_MS, finished(stdout), 'the rest of the output').catch(() => undefined)
      return { ...exit, leftBehind }
    })
    return this.#ending
  }
}
