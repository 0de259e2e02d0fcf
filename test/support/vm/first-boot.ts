/** Boots a disk without `os run`, whose config drive would hide every other source of user data. */
import { join } from 'node:path'
import { hardwareArguments, QEMU } from '../../../bin/cli/os/run/qemu.ts'
import { COUNTED_CLOCK, Guest } from './guest.ts'
import { WORK } from './host.ts'

/** `disk` holds options of QEMU's `-drive`. */
export async function bootDisk(disk: string, qemuArguments = ''): Promise<Guest> {
  const consoleFile = join(WORK, 'console.log')
  const hardware = hardwareArguments({ accelerator: 'tcg', cpus: 1, memory: 2 ** 30, consoleFile, disk })
  const network = '-nic user,model=virtio-net-pci,ipv6=off,hostfwd=tcp:127.0.0.1:2222-:22'
  const guest = await Guest.start([QEMU, ...hardware, network, COUNTED_CLOCK, qemuArguments].join(' '), consoleFile)
  await guest.booted()
  return guest
}
