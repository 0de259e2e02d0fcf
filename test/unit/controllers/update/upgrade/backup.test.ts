import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createBackupPlanner } from '../../../../../controllers/update/upgrade/backup.ts'
import { UpgradeFleet } from './fleet.ts'

const test = suite('the backup before an upgrade')

test('a failed backup is retried only after a backoff', async () => {
  const fleet = new UpgradeFleet('a1')
  fleet.planOnce()
  await fleet.stepHosts()
  let { now } = fleet
  let attempts = 0
  const request = () => Promise.reject(new Error(`attempt ${++attempts}`))
  const plan = createBackupPlanner({ request }, { now: () => now })
  const { upgrade, servers, leaderHostname } = fleet
  const observed = { ...fleet.look(), upgrade, servers, leaderHostname, now, downMember: undefined }
  const readMessage = async () => (await plan(observed, new AbortController().signal)).message
  assert.match(await readMessage(), 'attempt 1')
  assert.match(await readMessage(), 'attempt 1')
  now = new Date(now.getTime() + 60_000)
  assert.match(await readMessage(), 'attempt 2')
})

test.run()
