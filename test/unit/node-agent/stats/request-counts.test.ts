import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Ingress } from '../../../../lib/domain/ingress/class.ts'
import { RequestCounts } from '../../../../node-agent/stats/request-counts.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('the request counts of Ingresses')
const PAST_US = (Date.now() - 60_000) * 1_000

/** Starts an agent that finds this many requests in the proxy's buffer. */
function replay(directory: string, buffered: number, uid = 'first'): RequestCounts {
  const counts = new RequestCounts(directory)
  counts.track([{ metadata: { namespace: 'a', name: 'web', uid } } as Ingress])
  for (let at = 1; at <= buffered; at++)
    counts.count({
      ingress: 'a:web',
      timestampUs: PAST_US + at,
      status: at === 2 ? 502 : 200,
      durationMs: 7,
      message: '',
    })
  return counts
}

async function checkpointed(): Promise<string> {
  const directory = tempDir()
  await replay(directory, 0).saveCheckpoint()
  writeFileSync(join(directory, 'counted-until'), String(PAST_US))
  return directory
}

/** The requests, the errors, and the requests that took between 5 and 10 ms. */
function take(counts: RequestCounts): unknown[] {
  const points = counts.take(() => ({ kind: 'Ingress', name: 'web' })).flatMap((minute) => minute.points)
  return points.flatMap(({ requests, errors, latency }) => [requests, errors, latency?.[1]])
}

test('each request is counted once across restarts', async () => {
  const directory = await checkpointed()
  const counts = replay(directory, 3)
  assert.equal(take(counts), [3, 1, 3])
  await counts.saveCheckpoint()
  // This agent stops before it has heard from the API server.
  await new RequestCounts(directory).saveCheckpoint()
  assert.equal(take(replay(directory, 5)), [2, 0, 2])
})

test('buffered requests are ignored for a recreated Ingress, and after damage to the checkpoint', async () => {
  const directory = await checkpointed()
  assert.equal(take(replay(directory, 3, 'second')), [])
  writeFileSync(join(directory, 'counted-until'), '17')
  assert.equal(take(replay(directory, 3)), [])
})

test('counts wait until their namespace is known, and an idle minute counts zero', async () => {
  const counts = replay(await checkpointed(), 1)
  assert.is(counts.take(() => undefined).length, 0)
  assert.equal(take(counts), [1, 0, 1])
  counts.markServed(Date.now())
  assert.equal(take(counts), [0, 0, undefined])
})

test.run()
