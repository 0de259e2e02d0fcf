import { statSync } from 'node:fs'
import * as assert from 'uvu/assert'
import { tempDir } from '../../support/temp-dir.ts'
import { buildImage } from '../../support/vm/hardware.ts'
import { shell, trace, vmTest } from '../../support/vm/host.ts'

const MAX_BUNDLE_BYTES = 330e6

/** QEMU emulates none of this hardware: Hyper-V, Xen, VMware's and VirtualBox's SCSI controllers, and that of clouds. */
const DISK_DRIVERS = 'hv_vmbus hv_storvsc pci-hyperv xen-blkfront mptspi BusLogic virtio_mmio'.split(' ')
const INITRAMFS_DRIVERS = [...DISK_DRIVERS, 'i6300esb']
const OTHER_DRIVERS = [
  'hv_netvsc hv_utils hv_balloon hyperv-keyboard xen-netfront vmw_balloon',
  'ena gve idpf ionic iavf ixgbevf mana mlx4_en mlx5_core',
].flatMap((line) => line.split(' '))

vmTest('the default bundle is under 330 MB, and has the drivers for Hyper-V, Xen and clouds', async () => {
  const bundle = `${await buildImage('default')}.raucb`
  const { size } = statSync(bundle)
  trace(`the bundle has ${size} bytes`)
  assert.ok(size < MAX_BUNDLE_BYTES, `${size} bytes`)
  const directory = tempDir()
  await shell(`cd ${directory}; unsquashfs -q -n -d bundle ${bundle}; unsquashfs -q -n -d root bundle/rootfs.img`)
  const inImage = (script: string) => shell(`chroot ${directory}/root sh -ec '${script}'`)
  const initramfs = await inImage('lsinitramfs /initrd.img')
  for (const driver of [...INITRAMFS_DRIVERS, ...OTHER_DRIVERS]) {
    // This fails for a missing driver. modinfo also lists a dependency that was not installed.
    const modinfo = `modinfo -k $(ls /usr/lib/modules)`
    const files = await inImage(`${modinfo} -n ${driver} $(${modinfo} -F depends ${driver} | tr , " ")`)
    if (INITRAMFS_DRIVERS.includes(driver))
      for (const file of files.trim().split('\n')) assert.match(initramfs, file.replace(/^.*\/kernel\/|\.xz$/g, ''))
  }
})
