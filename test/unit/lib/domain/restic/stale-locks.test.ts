import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { scheduleUnlock } from '../../../../../lib/domain/restic/stale-locks.ts'
import { until } from '../../../../support/until.ts'

const test = suite('the removal of stale locks')

test('it is repeated until the repository is reachable, once for all failed commands', async () => {
  let attempts = 0
  const unlock = async (): Promise<void> => {
    attempts++
    if (attempts < 3) throw new Error('the repository is not reachable')
  }
  scheduleUnlock('rest:http://backups.test/', unlock, 1)
  scheduleUnlock('rest:http://backups.test/', unlock, 1)
  await until(async () => attempts >= 3, { what: 'the third attempt' })
  assert.is(attempts, 3)
})

test.run()
