import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ReconcilerOptions } from '../../../../node-agent/pods/reconciler-options.ts'
import { createDeletions } from '../../../../node-agent/pods/watchdog/deletions.ts'

const test = suite('deletions on a failed disk')
const RUNNING = { metadata: { name: 'db', uid: 'db' }, spec: { terminationGracePeriodSeconds: 30 } }
const DELETED = { ...RUNNING, metadata: { ...RUNNING.metadata, deletionTimestamp: '2026-01-01T00:00:00Z' } }

/** Whether the watchdog kills the pod's process in that time, while Docker answers but stops nothing. */
async function isKilled(pods: readonly object[], seconds: number, diskFailure?: string): Promise<boolean> {
  const child = spawn('sleep', ['60'])
  assert.ok(child.pid)
  const table = new Map([['container', [child.pid]]])
  const options = {
    pods: { list: () => pods, checkpointedUids: () => ['db'] },
    records: { runsOf: () => [{ id: 'container', labels: {} }] },
    diskFailure: () => diskFailure,
  }
  const advance = createDeletions(options as unknown as ReconcilerOptions, new AbortController().signal)
  for (let second = 0; second < seconds; second++)
    advance({ stepMs: 1_000, isRuntimeDown: false, observed: new Map(), processes: () => table })
  child.kill('SIGTERM')
  await once(child, 'exit')
  return child.signalCode === 'SIGKILL'
}

test('a pod is killed after its grace period, and before a restore stops waiting for it', async () => {
  assert.not(await isKilled([RUNNING], 36, 'hung'))
  assert.not(await isKilled([DELETED], 30, 'hung'))
  assert.ok(await isKilled([DELETED], 36, 'hung'))
})

test('a force-deleted pod is killed, but left to the rounds on a healthy machine', async () => {
  assert.ok(await isKilled([], 1, 'hung'))
  assert.not(await isKilled([], 1))
})

test.run()
