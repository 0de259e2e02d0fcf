import * as assert from 'uvu/assert'
import { vmTest } from '../support/vm/host.ts'
import { buildRelease, publishUpdate, resume, runServer } from '../support/vm/page.ts'
import { expectWorkloads, waitForUpdate } from '../support/vm/workloads.ts'

vmTest('an update completes despite power cuts during the installation and during the trial', async () => {
  await buildRelease('2.0')
  const installing = await resume()
  await publishUpdate(installing)
  await waitForUpdate(installing, { phase: 'Staging', version: '1.0' })
  await installing.run(`until [ "$(awk '{print $7}' /sys/block/vda/vda3/stat)" -gt 0 ]; do sleep 0.2; done`)
  await installing.cutPower()

  const retrying = await runServer()
  await waitForUpdate(retrying, { phase: 'Soaking', version: '2.0' })
  assert.match(retrying.console, /starting Flotilla OS 1\.0.*starting Flotilla OS 2\.0/s)
  await retrying.cutPower()

  const guest = await runServer()
  await waitForUpdate(guest, { phase: 'Confirmed', version: '2.0' })
  assert.not.match(guest.console, 'starting Flotilla OS 1.0')
  await expectWorkloads(guest)
})
