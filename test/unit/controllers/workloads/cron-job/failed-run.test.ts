import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { lastFailedRun } from '../../../../../controllers/workloads/cron-job/failed-run.ts'
import { LAST_FAILED_RUN } from '../../../../../crds/keys/workloads.ts'
import type { CronJob, Job } from '../../../../../crds/kubernetes/index.ts'

const test = suite('CronJob failed run')
const at = (minute: number) => `2026-01-01T00:0${minute}:00Z`
const cronJob = (spec = {}, status = {}, run?: object) =>
  ({ metadata: { annotations: { [LAST_FAILED_RUN]: JSON.stringify(run) } }, spec, status }) as unknown as CronJob
const job = (
  minute: number,
  spec = {},
  conditions = [{ type: 'Failed', status: 'True', reason: 'DeadlineExceeded' }],
) =>
  ({ metadata: { name: `j${minute}`, creationTimestamp: at(minute) }, spec, status: { conditions } }) as unknown as Job
const TTL = { ttlSecondsAfterFinished: 0 }

test('a failed run is recorded only if its Job will be deleted', () => {
  assert.is(lastFailedRun(cronJob(), [job(1)], []), undefined)
  assert.is(lastFailedRun(cronJob(), [job(2, TTL), job(1, TTL)], [])?.job, 'j2')
  assert.is(lastFailedRun(cronJob({ failedJobsHistoryLimit: 0 }), [job(1)], [])?.reason, 'DeadlineExceeded')
  const active = job(1, TTL, [])
  assert.is(lastFailedRun(cronJob(), [active], []), undefined)
  assert.is(lastFailedRun(cronJob(), [active], [active])?.reason, 'Replaced')
})

test('the record of a failed run outlives its Job, until a later run succeeds', () => {
  const run = lastFailedRun(cronJob(), [job(2, TTL)], [])
  const after = (minute: number) => lastFailedRun(cronJob({}, { lastSuccessfulTime: at(minute) }, run), [], [])
  assert.is(JSON.stringify(after(1)), JSON.stringify(run))
  assert.is(after(3), undefined)
})

test.run()
