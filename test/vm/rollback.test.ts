import * as assert from 'uvu/assert'
import { vmTest } from '../support/vm/host.ts'
import { followOnServer, resume, serveReleases } from '../support/vm/page.ts'
import { expectWorkloads, waitForUpdate } from '../support/vm/workloads.ts'

vmTest('a rollback boots the previous release, and keeps data and local changes', async () => {
  const guest = await resume('updated')
  await serveReleases()
  await followOnServer(guest, 'Roll back')
  await guest.disconnect()
  await waitForUpdate(guest, { phase: 'RolledBack', version: '1.0' })
  await expectWorkloads(guest)
  assert.is(await guest.run('cat /etc/example.conf'), 'a=local\n\nb=1')
})
