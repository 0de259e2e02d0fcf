/** Assembles a disk that boots by BIOS and by UEFI. It uses only files: no loop device and no mount. */
import { mkdir, open, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GRUB_MODULES, grubMenu, INITIAL_GRUBENV } from '../host/grub-menu.ts'
import { type Layout, SECTOR, sfdiskScript } from '../layout.ts'
import { runTool, type ToolContext } from '../tools.ts'
import { runInTree } from './tree.ts'

const MODULES = [...GRUB_MODULES, 'part_gpt', 'fat', 'squash4', 'serial', 'terminal', 'all_video', 'ls', 'cat']
/** UEFI firmware has its own serial console. */
const SERIAL_CONSOLE = `if [ "$grub_platform" = "pc" ]; then
  if serial --speed=115200; then
    terminal_input --append serial
    terminal_output --append serial
  fi
fi
`
/** The part of the first sector that precedes the partition table. */
const BOOT_CODE_BYTES = 440
/** Where boot.img stores the sector of core.img, and where core.img's first sector stores that of its remainder. */
const CORE_SECTOR_OFFSET = 0x5c
const REMAINDER_SECTOR_OFFSET = 0x1f4

export interface BootLoader {
  readonly firstSector: Buffer
  readonly core: Buffer
  readonly efi: Buffer
}

/** Builds GRUB with the tree's own tools, then deletes its modules, which a running machine does not need. */
export async function buildBootLoader(tree: string, context: ToolContext): Promise<BootLoader> {
  const mkimage = `grub-mkimage --prefix '(,gpt1)/grub' ${MODULES.join(' ')}`
  const script = `${mkimage} --format i386-pc --output /core.img biosdisk
${mkimage} --format x86_64-efi --output /grub.efi
mv /usr/lib/grub/i386-pc/boot.img /
rm -r /usr/lib/grub/i386-pc /usr/lib/grub/x86_64-efi`
  await runInTree(tree, script, 'grub-mkimage', context)
  const take = async (name: string) => {
    const bytes = await readFile(join(tree, name))
    await rm(join(tree, name))
    return bytes
  }
  return { firstSector: await take('boot.img'), core: await take('core.img'), efi: await take('grub.efi') }
}

export interface DiskInput {
  readonly layout: Layout
  readonly loader: BootLoader
  /** The image of slot A. */
  readonly slot: string
  /** For temporary files. */
  readonly work: string
}

/** Writes a sparse raw image. */
export async function writeDisk(disk: string, { layout, loader, slot, work }: DiskInput, context: ToolContext) {
  const { boot, slotA, bios, data } = layout.partitions
  await writeFile(disk, '')
  await truncate(disk, layout.size)
  await runTool(['sfdisk', '--quiet', disk], context, { input: sfdiskScript(layout) })
  const copy = (file: string, start: number) =>
    runTool(
      ['dd', `if=${file}`, `of=${disk}`, 'bs=1M', `seek=${start}`, 'oflag=seek_bytes', 'conv=notrunc,sparse'],
      context,
      {
        what: `writing ${disk}`,
      },
    )
  await copy(await bootPartition(work, boot.size, loader, context), boot.start)
  await copy(slot, slotA.start)
  // "-T default" selects the block size and inode ratio of a large file system, which this one becomes.
  const dataImage = join(work, 'data.img')
  const ext4 = ['-t', 'ext4', '-T', 'default', '-J', 'size=64', '-E', 'root_owner=0:0', '-L', data.label]
  await runTool(['mke2fs', '-q', ...ext4, dataImage, `${data.size / 1024}k`], context)
  await copy(dataImage, data.start)
  await installBiosLoader(disk, loader, bios.start)
}

async function bootPartition(work: string, size: number, { efi }: BootLoader, context: ToolContext): Promise<string> {
  const files = { 'EFI/BOOT/BOOTX64.EFI': efi, 'grub/grub.cfg': SERIAL_CONSOLE + grubMenu, grubenv: INITIAL_GRUBENV }
  const directory = join(work, 'boot')
  for (const [name, content] of Object.entries(files)) {
    await mkdir(dirname(join(directory, name)), { recursive: true })
    await writeFile(join(directory, name), content)
  }
  const image = join(work, 'boot.img')
  await runTool(['mformat', '-i', image, '-C', '-F', '-T', String(size / SECTOR), '-v', 'FLOTILLA', '::'], context)
  await runTool(['mcopy', '-s', '-i', image, 'EFI', 'grub', 'grubenv', '::'], context, { cwd: directory })
  return image
}

/** Does the work of grub-bios-setup, which accepts only block devices. */
async function installBiosLoader(disk: string, { firstSector, core }: BootLoader, start: number): Promise<void> {
  firstSector.writeBigUInt64LE(BigInt(start / SECTOR), CORE_SECTOR_OFFSET)
  core.writeBigUInt64LE(BigInt(start / SECTOR + 1), REMAINDER_SECTOR_OFFSET)
  const file = await open(disk, 'r+')
  try {
    await file.write(firstSector, 0, BOOT_CODE_BYTES, 0)
    await file.write(core, 0, core.length, start)
  } finally {
    await file.close()
  }
}
