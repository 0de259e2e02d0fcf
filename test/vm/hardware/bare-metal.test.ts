import { bootOn, buildImage } from '../../support/vm/hardware.ts'
import { runIsolated, vmTest } from '../../support/vm/host.ts'
import { LEAN_KERNEL } from '../../support/vm/page.ts'

/** The default image has no driver for this adapter. */
const devices = '-nic user,model=ne2k_pci,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:2222-:22'

vmTest('the bare-metal kernel boots to sshd from NVMe by UEFI, without a serial port or a kernel log', async () => {
  const kernelArguments = [...LEAN_KERNEL, 'printk.devkmsg=off']
  const image = await buildImage('bare-metal', { kernel: 'bare-metal', kernelArguments }, '--compression lzo')
  const guest = await bootOn(image, { disk: 'NVMe', firmware: 'UEFI', hasSerialPort: false, devices })
  const scan = 'ssh-keyscan -T 60 -t ed25519 -p 2222 127.0.0.1'.split(' ')
  await guest.until('sshd', async () => (await runIsolated(scan)).stdout.includes('ssh-ed25519'))
})
