import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { podCrashes } from '../../../../api-server/timeline/sources/crashes.ts'
import type { Finding } from '../../../../api-server/timeline/sources/detector.ts'
import type { Pod } from '../../../../crds/index.ts'

const test = suite("a container's termination message in the timeline")
const CAUSE = 'container db of pod db-0 exited with code 1'

async function detectExit(message: string, terminationMessagePolicy = 'File'): Promise<Finding | undefined> {
  const metadata = { name: 'db-0', namespace: 'shop' }
  const spec = { containers: [{ name: 'db', terminationMessagePolicy }] }
  const before = { apiVersion: 'v1', kind: 'Pod', metadata, spec } as Pod
  const containerStatuses = [{ name: 'db', state: { terminated: { exitCode: 1, reason: 'Error', message } } }]
  const after = { ...before, status: { containerStatuses } } as Pod
  const [finding] = await podCrashes.detect(before, after, { find: () => undefined, list: () => [] })
  return finding
}

test('its first line is recorded only for users who may list Secrets', async () => {
  const finding = await detectExit('\nhanded over\u0007to db-1\ndetails\n')
  assert.is(finding?.secretCause, `${CAUSE}: handed over to db-1`)
  assert.is(finding?.cause, CAUSE)
})

test('a message that may be the tail of the log is not recorded', async () => {
  const finding = await detectExit('GET /?token=1', 'FallbackToLogsOnError')
  assert.is(finding?.cause, CAUSE)
  assert.is(finding?.secretCause, undefined)
})

test.run()
