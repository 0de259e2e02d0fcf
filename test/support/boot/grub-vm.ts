/** Boots real GRUB under QEMU from a disk with two slots, whose kernels print their command line and power off. */
import { mkdir, open, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { GRUB_MODULES, grubMenu } from '../../../bin/os/host/grub-menu.ts'
import { run, runOrThrow } from '../../../lib/os/command.ts'
import { tempDir } from '../temp-dir.ts'

type Files = Readonly<Record<string, string | Buffer>>

export interface GrubDisk {
  readonly grubenv: string
  readonly a?: Files
  readonly b?: Files
  /** Puts /boot/grub on an ext4 filesystem, as on a Debian host, instead of /grub on a FAT partition. */
  readonly isDebianLayout?: boolean
  /** Attaches another disk first. */
  readonly isSecondDisk?: boolean
  readonly isReadOnly?: boolean
}

const MIB = 2 ** 20
const PARTITIONS = 'label: gpt\nstart=1MiB,size=2MiB\nstart=3MiB,size=1MiB\nstart=4MiB,size=1MiB\n'
const DRIVERS = ['biosdisk', 'part_gpt', 'fat', 'ext2', 'squash4', 'serial']
const BOOT_TIMEOUT_MS = 60_000

/** A file in the Linux boot protocol's format whose code copies the command line to QEMU's debug console. */
function kernel(): Buffer {
  const image = Buffer.alloc(2048)
  image.writeUInt8(1, 0x1f1) // setup sectors
  image.write('55aaeb66', 0x1fe, 'hex') // boot flag, and the jump over the header
  image.write('HdrS', 0x202)
  image.writeUInt16LE(0x206, 0x206) // protocol version
  image.writeUInt8(1, 0x211) // loaded high
  image.writeUInt32LE(MIB, 0x214) // entry point
  image.writeUInt32LE(0x7fffffff, 0x22c) // highest initrd address
  image.writeUInt32LE(2047, 0x238) // longest command line
  // mov esi,[esi+0x228]; next: lodsb; out 0xe9,al; test al,al; jnz next; out 0xf4,al
  image.write('8bb628020000ace6e984c075f9e6f4', 1024, 'hex')
  return image
}

export const BOOTABLE_SLOT_FILES: Files = { vmlinuz: kernel(), 'initrd.img': 'initrd' }

async function writeTree(files: Files): Promise<string> {
  const root = tempDir()
  for (const [path, content] of Object.entries(files)) {
    await mkdir(dirname(join(root, path)), { recursive: true })
    await writeFile(join(root, path), content)
  }
  return root
}

const slotImages = new Map<Files, Promise<Buffer>>()

function slotImage(files: Files): Promise<Buffer> {
  const build = async () => {
    const image = join(tempDir(), 'slot')
    await runOrThrow('mksquashfs', [await writeTree(files), image, '-quiet', '-no-progress', '-mem', '64M'])
    return readFile(image)
  }
  const image = slotImages.get(files) ?? build()
  slotImages.set(files, image)
  return image
}

const grubImages = new Map<string, Buffer>()

/** Builds a GRUB that QEMU loads like a Linux kernel, and that reads its configuration from `prefix`. */
async function buildGrubImage(prefix: string): Promise<Buffer> {
  const core = join(tempDir(), 'core')
  await runOrThrow('grub-mkimage', ['-O', 'i386-pc', '-p', prefix, '-o', core, ...DRIVERS, ...GRUB_MODULES])
  return Buffer.concat([await readFile('/usr/lib/grub/i386-pc/lnxboot.img'), await readFile(core)])
}

async function writeDisk(
  path: string,
  { grubenv, a = BOOTABLE_SLOT_FILES, b = BOOTABLE_SLOT_FILES, isDebianLayout }: GrubDisk,
) {
  const disk = await open(path, 'w')
  await disk.truncate(6 * MIB)
  await disk.write(await slotImage(a), 0, undefined, 3 * MIB)
  await disk.write(await slotImage(b), 0, undefined, 4 * MIB)
  await disk.close()
  await runOrThrow('sfdisk', ['--quiet', '--no-reread', '--no-tell-kernel', path], { input: PARTITIONS })
  const config = `serial\nterminal_output serial\n${grubMenu}\ntimeout=0\n`
  if (isDebianLayout) {
    const tree = await writeTree({ 'boot/grubenv': grubenv, 'boot/grub/grub.cfg': config })
    await runOrThrow('mke2fs', ['-qF', '-t', 'ext4', '-E', `offset=${MIB}`, '-d', tree, path, '2M'])
    return
  }
  const cwd = await writeTree({ grubenv, 'grub/grub.cfg': config })
  await runOrThrow('mformat', ['-i', `${path}@@1M`, '-T', '4096', '::'])
  await runOrThrow('mcopy', ['-s', '-i', `${path}@@1M`, 'grubenv', 'grub', '::'], { cwd })
}

/** Returns the kernel's command line ('' if none started), GRUB's output, and grubenv afterward. */
export async function bootGrub(options: GrubDisk): Promise<{ cmdline: string; output: string; grubenv: string }> {
  const cwd = tempDir()
  const at = (name: string) => join(cwd, name)
  await writeDisk(at('disk'), options)
  const prefix = `(hd${options.isSecondDisk ? 1 : 0},gpt1)${options.isDebianLayout ? '/boot' : ''}/grub`
  const image = grubImages.get(prefix) ?? (await buildGrubImage(prefix))
  grubImages.set(prefix, image)
  await writeFile(at('grub'), image)
  await writeFile(at('other'), Buffer.alloc(MIB))
  const drives = [...(options.isSecondDisk ? ['other'] : []), `disk,readonly=${options.isReadOnly ? 'on' : 'off'}`]
  const args = [
    ...'-nodefaults -display none -no-reboot -m 64 -kernel grub -serial stdio -debugcon file:cmdline'.split(' '),
    ...['-device', 'isa-debug-exit,iobase=0xf4'],
    ...drives.flatMap((drive) => ['-drive', `if=virtio,format=raw,cache=unsafe,file=${drive}`]),
  ]
  const { stdout, stderr } = await run('qemu-system-x86_64', args, { cwd, timeoutMs: BOOT_TIMEOUT_MS })
  const disk = await readFile(at('disk'), 'latin1')
  const start = disk.indexOf('# GRUB Environment Block\nORDER')
  return {
    cmdline: (await readFile(at('cmdline'), 'latin1')).replace('\0', ''),
    output: stdout + stderr,
    grubenv: start < 0 ? '' : disk.slice(start, start + 1024),
  }
}
