/** Builds and starts the worker, and sends it runs. */
import { once } from 'node:events'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { withDeadline } from '../../lib/time/deadline.ts'
import { bundleWorker } from './bundle.ts'
import type { RunRequest, RunResult, ScenarioInfo } from './protocol.ts'

export interface Simulator extends AsyncDisposable {
  readonly scenarios: readonly ScenarioInfo[]
  /** Calls must not overlap. */
  run(request: RunRequest): Promise<RunResult>
}

/** The packages that are not bundled must resolve from here. */
const CACHE = join(import.meta.dirname, '../../node_modules/.cache')
/** A run takes seconds, unless a process loops without waiting. */
const TIMEOUT_MS = 300_000
const RESOURCE_LIMITS = { maxYoungGenerationSizeMb: 96 }

export async function openSimulator(): Promise<Simulator> {
  await mkdir(CACHE, { recursive: true })
  const directory = await mkdtemp(join(CACHE, 'simulation-'))
  try {
    const program = join(directory, 'worker.mjs')
    await bundleWorker(program)
    const worker = new Worker(program, { execArgv: [], resourceLimits: RESOURCE_LIMITS })
    return {
      scenarios: await receive(worker, 'its start'),
      run: (request) => {
        worker.postMessage(request)
        return receive(worker, JSON.stringify(request))
      },
      [Symbol.asyncDispose]: async () => void (await worker.terminate()),
    }
  } finally {
    await rm(directory, { recursive: true })
  }
}

async function receive<T>(worker: Worker, subject: string): Promise<T> {
  try {
    const [message] = await withDeadline(undefined, TIMEOUT_MS, (signal) => once(worker, 'message', { signal }))
    return message
  } catch (cause) {
    await worker.terminate()
    throw new Error(`the simulation has failed during ${subject}`, { cause })
  }
}
