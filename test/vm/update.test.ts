import * as assert from 'uvu/assert'
import { vmTest } from '../support/vm/host.ts'
import { followOnServer, updateByChannel } from '../support/vm/page.ts'
import { expectWorkloads, waitForUpdate } from '../support/vm/workloads.ts'

vmTest('a release from a channel is confirmed and then rolled back, and data and local changes are kept', async () => {
  const guest = await updateByChannel()
  assert.match(await guest.run('cat /proc/cmdline'), /example\.release=2 .*rauc\.slot=B/)
  assert.match(await guest.run('cat /boot/grubenv'), /^PROVEN=B$/m)
  assert.is(await guest.run('cat /etc/example.conf'), 'a=local\n\nb=1\nc=2')
  assert.is(await guest.run('cat /home/core/note'), 'kept')
  await guest.run('id anna; id example')
  assert.is(await guest.run('systemctl --failed --no-legend'), '')

  await followOnServer(guest, 'Roll back')
  await guest.disconnect()
  await waitForUpdate(guest, { phase: 'RolledBack', version: '1.0' })
  await expectWorkloads(guest)
  assert.is(await guest.run('cat /etc/example.conf'), 'a=local\n\nb=1')
})
