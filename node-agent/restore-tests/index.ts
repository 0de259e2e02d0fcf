/** Runs the RestoreTests that are assigned to this machine, one at a time, and reports their results. */
import { setMaxListeners } from 'node:events'
import { RestoreTest, type RestoreTestStatus } from '../../crds/backup/restore-test.ts'
import { createInformer, type Informer } from '../../lib/client/informer.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import { createLoop } from '../../lib/controller/loop.ts'
import type { Runnable } from '../../lib/controller/runnable.ts'
import { isTestAssigned } from '../../lib/domain/backups/restore-test-history.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { type Host, removeScratch, runTest } from './run.ts'

type Test = Readonly<RestoreTest>

/** A test starts over after a restart of the agent, but not forever, because it may be the cause. */
const MAX_ATTEMPTS = 2
const RESYNC_MS = 3_600_000
const RETRY_MS = 5_000

export function restoreTestsRunnable(host: Host): Runnable {
  const { client, name, log } = host
  const loop = createLoop()
  const fieldSelector = fieldEquals('status.machineName', name)
  const tests = createInformer({ client, kind: RestoreTest, fieldSelector, onChange: loop.wake, log })
  /** Keeps a test from running again while the server or the cache does not have its result. */
  let last: { readonly test: Test; readonly result: RestoreTestStatus; isReported?: true } | undefined

  const sync = async (signal: AbortSignal): Promise<Result> => {
    const test = tests.list().find(isTestAssigned)
    if (test === undefined) {
      await removeScratch(host)
      return DONE
    }
    if (last === undefined || last.test.metadata.uid !== test.metadata.uid) {
      const result = await attempt(test, tests, host, signal)
      last = { test, result: { ...result, completionTime: new Date().toISOString() } }
    }
    // The server refuses the report of a finished test, which the cache may still show as running.
    if (signal.aborted || last.isReported || !isStillAssigned(test, tests)) return DONE
    await report(test, last.result, host)
    last.isReported = true
    return DONE
  }
  const onError = (err: unknown): void => log.warn({ err }, 'failed to report or clean up a restore test, will retry')
  const retry = { delayMs: RETRY_MS, onError }
  return {
    name: 'restore tests',
    start: async (signal) => {
      await Promise.all([
        tests.start(signal),
        loop.run({ sync: () => sync(signal), resyncMs: RESYNC_MS, retry, isLongRunning: true }, signal),
      ])
    },
  }
}

function isStillAssigned({ metadata }: Test, tests: Informer<RestoreTest>): boolean {
  return tests.list().some((test) => test.metadata.uid === metadata.uid && isTestAssigned(test))
}

/** Reports success only after the copy has been removed. */
async function attempt(
  test: Test,
  tests: Informer<RestoreTest>,
  host: Host,
  signal: AbortSignal,
): Promise<RestoreTestStatus> {
  const attempts = (test.status?.attempts ?? 0) + 1
  if (attempts > MAX_ATTEMPTS)
    return { phase: 'Failed', message: `the agent on ${host.name} restarted repeatedly during the test; check its log` }
  await report(test, { phase: 'Running', attempts }, host)

  const stop = new AbortController()
  setMaxListeners(0, stop.signal)
  const stopIfCanceled = (): void => {
    if (signal.aborted || !isStillAssigned(test, tests)) stop.abort(new Error('the test was canceled'))
  }
  const unsubscribe = tests.subscribe(stopIfCanceled)
  signal.addEventListener('abort', stopIfCanceled)
  stopIfCanceled()
  const onStep = (message: string): Promise<void> => report(test, { message }, host).catch(() => {}) // the next report replaces it
  const result = await runTest(test, host, stop, onStep)
  unsubscribe()
  signal.removeEventListener('abort', stopIfCanceled)
  try {
    await removeScratch(host, test.metadata.uid)
    return result
  } catch (error) {
    const message = result.message || `the cleanup failed, and the agent will retry it: ${errorMessage(error)}`
    return { ...result, phase: 'Failed', message }
  }
}

async function report({ metadata }: Test, status: RestoreTestStatus, { client }: Host): Promise<void> {
  const { name, namespace = '', uid } = metadata
  const body = { metadata: { uid }, status }
  await client.patch(RestoreTest, name, { namespace, subresource: 'status', type: 'merge', body })
}
