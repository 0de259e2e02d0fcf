import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { COUNTED_CLOCK, publicKey } from '../../support/vm/guest.ts'
import { bootOn, noCloudCdrom } from '../../support/vm/hardware.ts'
import { trace, vmTest, WORK } from '../../support/vm/host.ts'
import { buildRelease, IMAGE } from '../../support/vm/page.ts'

/** VMware emulates the 82545EM, VirtualBox also PCnet, and Hyper-V's legacy adapter is a Tulip. */
const ADAPTERS = ['virtio-net-pci', 'e1000', 'e1000-82545em', 'e1000e', 'rtl8139', 'vmxnet3', 'pcnet', 'tulip']

/** Each adapter has a network of its own, where DHCP assigns the address that ends in 15. */
const networks = ADAPTERS.map((adapter, index) => {
  const forward = index === 0 ? ',hostfwd=tcp:127.0.0.1:2222-:22' : ''
  const network = `-netdev user,id=net${index},restrict=on,ipv6=off,net=10.0.${index}.0/24${forward}`
  return `${network} -device ${adapter},netdev=net${index},romfile=`
})

// One boot covers both subjects, because it takes minutes. The disks and the serial port are virt-install's defaults.
vmTest('the console shows the address of each network adapter, and the error in the user data', async () => {
  await buildRelease('1.0')
  const image = join(WORK, IMAGE.replace('.qcow2', ''))
  const cdrom = await noCloudCdrom({
    'meta-data': `local-hostname: broken\npublic-keys: ["${await publicKey()}"]\n`,
    'user-data': '#cloud-config\nwrite_files: [{path: etc\\motd, content: hello}]\n',
  })
  const devices = [...networks, cdrom, COUNTED_CLOCK].join(' ')
  const guest = await bootOn(image, { disk: 'virtio-blk', firmware: 'BIOS', hasSerialPort: true, devices })
  await guest.until('the boot', () => guest.console.includes('flotilla-os: ready, user data failed'))
  // This release boots faster because it starts no login prompt by itself.
  await guest.run('systemctl start getty@tty1 serial-getty@ttyS0')
  for (const [index, adapter] of ADAPTERS.entries())
    await guest.until(`the address of ${adapter}`, async () => (await guest.screen()).includes(`: 10.0.${index}.15 `))
  const error = /The user data failed .*user-data:2:\d+:\s+error: etc\\motd is relative/s
  await guest.until('the error', async () => error.test(guest.console) && error.test(await guest.screen()))
  await guest.until('the end of the boot', async () => !(await guest.screen()).includes('still starting'))
  trace(await guest.screen())
  assert.not.match(await guest.screen(), 'docker0')
  assert.match(await guest.screen(), 'Flotilla OS 1.0 on broken\n')
  assert.is(await guest.run('hostname; cat /sys/class/tty/console/active'), 'broken\ntty0 ttyS0')

  await guest.run(`echo "#cloud-config" >/run/fixed; mount --bind /run/fixed /media/cidata/user-data
    systemctl restart flotilla-cloud-config`)
  await guest.until('the error to disappear', async () => !(await guest.screen()).includes('The user data failed'))
})
