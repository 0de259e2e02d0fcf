import { KEYRING } from '../../../lib/os/installation.ts'

/** RAUC's configuration of a host with two slots, started by GRUB. */
export interface RaucHost {
  /** The compatible string that releases must match. */
  readonly compatible: string
  readonly devices: { readonly A: string; readonly B: string }
  /** `verity` needs device-mapper; `plain` bundles are verified in full before installation. */
  readonly format: 'plain' | 'verity'
}

export const GRUBENV = '/boot/grubenv'

export function systemConf({ compatible, devices, format }: RaucHost): string {
  return `[system]
compatible=${compatible}
bootloader=grub
grubenv=${GRUBENV}
statusfile=/var/lib/rauc/central.status
bundle-formats=${format}
# A release is activated only once the machine holds a reboot lock.
activate-installed=false

[keyring]
path=${KEYRING}
check-purpose=codesign

[slot.rootfs.0]
device=${devices.A}
type=raw
bootname=A

[slot.rootfs.1]
device=${devices.B}
type=raw
bootname=B
`
}
