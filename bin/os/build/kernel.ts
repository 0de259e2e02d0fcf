/** The kernel of an image: its package, the drivers that are installed, and the content of its initramfs. */
import { INITRAMFS_SCRIPT } from '../host/boot-units.ts'
import type { ImageConfig } from './config.ts'

/** Debian's cloud kernel is smaller, but has no driver for the default disks and network adapters of several hypervisors. */
export const KERNEL_PACKAGE = 'linux-image-amd64'

/** Returns dpkg's patterns for module directories and files below `parent`. */
const modules = (parent: string, names: string) =>
  names.split(' ').map((name) => `/usr/lib/modules/*/kernel/${parent}${name}${name.includes('.') ? '*' : '/*'}`)

const PHYSICAL_DRIVERS = [
  ...modules('', 'sound'),
  ...modules('net/', 'bluetooth mac80211 nfc wireless'),
  ...modules('fs/', 'afs f2fs gfs2 jffs2 ocfs2 reiserfs ubifs'),
  ...modules(
    'drivers/',
    'accel atm bluetooth comedi firewire gpu hwmon iio isdn media mmc mtd nfc platform staging ufs',
  ),
  ...modules('drivers/', 'infiniband/hw infiniband/sw infiniband/ulp input/joystick input/touchscreen usb/gadget'),
  ...modules('drivers/net/', 'can ethernet usb wireless'),
  ...modules('drivers/scsi/', 'aic7xxx be2iscsi bfa bnx2fc bnx2i csiostor cxgbi fnic lpfc qedf qedi qla2xxx qla4xxx'),
  // QEMU's q35 has this watchdog but before version 8 ignores its reset, and it would displace one that works.
  ...modules('drivers/watchdog/', 'iTCO_wdt.ko'),
]

/** The exceptions: adapters that hypervisors emulate, or that clouds pass through. */
const VIRTUAL_DRIVERS = [
  ...modules('drivers/net/ethernet/', 'amazon amd/pcnet32.ko dec google intel mellanox microsoft pensando realtek'),
  ...modules('drivers/infiniband/hw/', 'mana mlx4 mlx5'),
]

/** By default, the initramfs would also hold every network and file system driver. */
const DRIVERS_HOOK = `#!/bin/sh
# Adds the drivers for the disks of virtual machines, and for the watchdog, so that systemd can arm it as it starts.
[ "$1" != prereqs ] || exit 0
. /usr/share/initramfs-tools/hook-functions
auto_add_modules ata block scsi usb_storage
manual_add_modules virtio_pci virtio_mmio sd_mod sr_mod =drivers/pci/controller =drivers/usb/host =drivers/watchdog
`

/** The initramfs sources param.conf after each script, and opens /dev/console again for init. */
const CONSOLE_SCRIPT = `#!/bin/sh
# Writes to a console on a serial port that does not exist fail. Detaching it makes the screen /dev/console.
[ "$1" != prereqs ] || exit 0
for port in /sys/class/tty/ttyS*; do
  read -r type <"$port/type" && read -r attached <"$port/console" && [ "$type $attached" = "0 Y" ] || continue
  echo N >"$port/console" && echo 'command exec >/dev/console 2>&1' >>/conf/param.conf
done 2>/dev/null
exit 0
`

/** Returns mmdebstrap's options. The files are written before the kernel is installed and its initramfs generated. */
export function kernelOptions(kernel: ImageConfig['kernel']): string[] {
  const common = [
    addFile('/usr/share/initramfs-tools/modules.d/flotilla-os', 'squashfs\n'),
    addFile('/etc/initramfs-tools/scripts/init-top/flotilla-trial', INITRAMFS_SCRIPT),
    addFile('/usr/share/initramfs-tools/scripts/init-top/flotilla-console', CONSOLE_SCRIPT),
  ]
  if (kernel === 'bare-metal') return common
  return [
    ...common,
    ...PHYSICAL_DRIVERS.map((pattern) => `--dpkgopt=path-exclude=${pattern}`),
    ...VIRTUAL_DRIVERS.map((pattern) => `--dpkgopt=path-include=${pattern}`),
    addFile('/usr/share/initramfs-tools/conf.d/flotilla-os', 'MODULES=list\n'),
    addFile('/usr/share/initramfs-tools/hooks/flotilla-drivers', DRIVERS_HOOK),
  ]
}

/** mmdebstrap passes the root directory of the new system as $1. */
function addFile(path: string, content: string): string {
  const mode = content.startsWith('#!') ? 755 : 644
  return `--essential-hook=printf %s '${content.replaceAll("'", "'\\''")}' | install -D -m ${mode} /dev/stdin "$1${path}"`
}
