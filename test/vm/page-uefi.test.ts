import { vmTest } from '../support/vm/host.ts'
import { bootAndJoin, buildRelease, publishUpdate } from '../support/vm/page.ts'
import { expectWorkloads, waitForUpdate } from '../support/vm/workloads.ts'

vmTest('on UEFI, following the manual gives a joined machine that updates itself', async () => {
  await buildRelease('2.0')
  const guest = await bootAndJoin('--uefi')
  await guest.run('test -d /sys/firmware/efi')
  await guest.disconnect() // a logged-in user delays the reboot by 10 minutes
  await publishUpdate(guest)
  await waitForUpdate(guest, { phase: 'Confirmed', version: '2.0' })
  await expectWorkloads(guest)
})
