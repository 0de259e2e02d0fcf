/** Boots an image on hardware other than that of `os run`. */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { QEMU, uefiArguments } from '../../../bin/os/run/qemu.ts'
import { tempDir } from '../temp-dir.ts'
import { Guest, type Login } from './guest.ts'
import { shell, WORK } from './host.ts'

/** Linux's mptsas driver ignores a disk without a SAS address, which QEMU takes from `wwn`. */
const scsi = (controller: string) =>
  `-device ${controller},id=hba -device scsi-hd,bus=hba.0,wwn=0x5000c50000000001,drive=disk,bootindex=1`

/** QEMU's machine type and devices for a boot disk on each controller. */
export const DISKS = {
  'virtio-blk': '-machine q35 -device virtio-blk-pci,drive=disk,bootindex=1',
  'virtio-scsi': `-machine pc ${scsi('virtio-scsi-pci')}`,
  IDE: '-machine pc -device ide-hd,drive=disk,bootindex=1',
  AHCI: '-machine q35 -device ide-hd,drive=disk,bootindex=1',
  NVMe: '-machine q35 -device nvme,serial=1,drive=disk,bootindex=1',
  'LSI 53C895A': `-machine pc ${scsi('lsi53c895a')}`,
  'LSI SAS 1068': `-machine pc ${scsi('mptsas1068')}`,
  'LSI MegaRAID SAS': `-machine pc ${scsi('megasas')}`,
  'VMware PVSCSI': `-machine pc ${scsi('pvscsi')}`,
  USB: '-machine q35 -device qemu-xhci -device usb-storage,drive=disk,bootindex=1',
}

export interface Hardware {
  readonly disk: keyof typeof DISKS
  readonly firmware: 'BIOS' | 'UEFI'
  readonly hasSerialPort: boolean
  /** Added to QEMU's arguments. */
  readonly devices?: string
}

/** Builds an image once, and returns the path of its files without the extension. */
export async function buildImage(name: string, config: object = {}, flags = ''): Promise<string> {
  const image = join(WORK, name, 'flotilla-os-1.0')
  if (existsSync(`${image}.qcow2`)) return image
  writeFileSync(join(WORK, `${name}.yaml`), JSON.stringify(config))
  await shell(`flotilla os build --version 1.0 --out ${name} --config ${name}.yaml ${flags}`)
  return image
}

/** Boots a copy of the image. QEMU exits if the guest reboots, as it does after a panic. */
export async function bootOn(image: string, hardware: Hardware, login?: Login): Promise<Guest> {
  const directory = tempDir()
  const [disk, consoleFile] = [join(directory, 'disk'), join(directory, 'console.log')]
  await shell(`qemu-img create -q -f qcow2 -F qcow2 -b ${image}.qcow2 ${disk} 6G`)
  const command = [
    `${QEMU} -nodefaults -no-reboot -accel tcg -m 1024 -vga std -display none`,
    `-drive if=none,id=disk,format=qcow2,file=${disk} ${DISKS[hardware.disk]}`,
    ...(hardware.firmware === 'UEFI' ? uefiArguments() : []),
    hardware.hasSerialPort ? `-serial file:${consoleFile}` : '',
    hardware.devices ?? '',
  ]
  return Guest.start(command.join(' '), consoleFile, login)
}

/** Returns QEMU's arguments for a NoCloud CD-ROM on the second IDE or SATA port, created as Proxmox does. */
export async function noCloudCdrom(files: Readonly<Record<string, string>>): Promise<string> {
  const [content, iso] = [tempDir(), join(tempDir(), 'cidata.iso')]
  for (const [name, text] of Object.entries(files)) writeFileSync(join(content, name), text)
  await shell(`genisoimage -quiet -iso-level 3 -J -R -V cidata -o ${iso} ${content}; truncate -s 4M ${iso}`)
  return `-drive if=none,id=cidata,media=cdrom,format=raw,file=${iso} -device ide-cd,bus=ide.1,drive=cidata`
}
