import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { tempDir } from '../../support/temp-dir.ts'
import { bootDisk, startHostServer } from '../../support/vm/first-boot.ts'
import { publicKey } from '../../support/vm/guest.ts'
import { shell, vmTest } from '../../support/vm/host.ts'
import { buildRelease, IMAGE } from '../../support/vm/page.ts'

vmTest('a machine joins a fleet with the cloud-config on a NoCloud drive', async () => {
  await buildRelease('1.0')
  const directory = tempDir()
  const fleet = await startHostServer()
  writeFileSync(join(directory, 'user-data'), fleet.cloudConfig)
  writeFileSync(join(directory, 'meta-data'), `local-hostname: seeded\npublic-keys: ["${await publicKey()}"]\n`)
  await shell(`cd ${directory}; mformat -i seed -C -T 4096 -v CIDATA ::; mcopy -i seed user-data meta-data ::`)
  await shell(`qemu-img create -q -f qcow2 -F qcow2 -b $PWD/${IMAGE} ${directory}/disk 6G`)
  const guest = await bootDisk(
    `format=qcow2,file=${directory}/disk`,
    `-drive if=virtio,format=raw,file=${directory}/seed`,
  )
  await fleet.waitForMachine(guest, 'seeded')
  assert.is(await guest.run('hostname; systemctl --failed --no-legend'), 'seeded')
})
