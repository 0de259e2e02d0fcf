import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { uefiArguments } from '../../../bin/os/run/qemu.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { bootDisk } from '../../support/vm/first-boot.ts'
import { publicKey } from '../../support/vm/guest.ts'
import { shell, vmTest } from '../../support/vm/host.ts'
import { buildRelease } from '../../support/vm/page.ts'

vmTest('a disk from "os install" boots by UEFI and applies its Butane file', async () => {
  await buildRelease('1.0')
  const [disk, userData] = [join(tempDir(), 'disk'), join(tempDir(), 'user-data')]
  const butane = `variant: flatcar
version: 1.0.0
passwd:
  users: [{name: core, ssh_authorized_keys: ["${await publicKey()}"]}]
storage:
  files:
  - {path: /etc/hostname, overwrite: true, contents: {inline: installed}}
  - {path: /opt/bin/hello, mode: 0755, contents: {inline: "#!/bin/sh\\necho hello\\n"}}
`
  writeFileSync(userData, butane)
  await shell(
    `truncate -s 6G ${disk}; flotilla os install images/flotilla-os-1.0.img ${disk} --cloud-config ${userData} --yes`,
  )
  const guest = await bootDisk(`format=raw,file=${disk}`, uefiArguments().join(' '))
  assert.is(await guest.run('test -d /sys/firmware/efi; hostname; /opt/bin/hello'), 'installed\nhello')
  assert.is(await guest.run('test ! -e /boot/user-data; stat -c %a /etc/flotilla/cloud-config.yaml'), '600')
  assert.ok(Number(await guest.run('findmnt -bno SIZE /var')) > 3 * 2 ** 30, 'the data partition fills the disk')
})
