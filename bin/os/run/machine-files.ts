/** The disk and the config drive of a virtual machine, in its own directory. */
import { existsSync } from 'node:fs'
import { mkdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { syncFileSystem } from '../../../lib/os/durable-file.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { step } from '../../cli/terminal/progress.ts'
import type { DiskImage } from '../inputs.ts'
import { minimumDiskSize, SECTOR } from '../layout.ts'
import { formatSize, MIB } from '../options.ts'
import { runTool, type ToolContext } from '../tools.ts'

interface DiskRequest {
  readonly image: DiskImage
  readonly diskSize: number
  readonly reset?: boolean | undefined
}

/** The disk is a copy, so the image stays free of secrets and can be rebuilt or deleted. */
export async function prepareDisk(directory: string, { image, diskSize, reset }: DiskRequest, context: CommandContext) {
  const disk = join(directory, 'disk.qcow2')
  const originFile = join(directory, 'origin')
  const origin = `${image.path} ${(await stat(image.path)).mtime.toISOString()}\n`
  if (existsSync(disk) && !reset) {
    const isSame = (await readFile(originFile, 'utf8').catch(() => '')) === origin
    context.note(
      `${isSame ? 'using the existing disk' : 'warning: using a disk that was created from another image,'} ${disk}; --reset starts over`,
    )
    return disk
  }
  const info = await runTool(['qemu-img', 'info', '--output=json', '-f', image.format, image.path], context)
  const minimum = minimumDiskSize(JSON.parse(info)['virtual-size'])
  if (diskSize < minimum)
    throw new Error(
      `a disk of ${formatSize(diskSize)} is too small: this image needs a --disk-size of at least ${Math.ceil(minimum / MIB)}M`,
    )
  const partial = `${disk}.partial`
  try {
    await step(context, `creating ${disk}`, async () => {
      await runTool(['qemu-img', 'convert', '-f', image.format, '-O', 'qcow2', image.path, partial], context)
      await runTool(['qemu-img', 'resize', '-f', 'qcow2', partial, String(diskSize)], context)
    })
    await writeFile(originFile, origin)
    await syncFileSystem(partial)
    await rename(partial, disk)
  } finally {
    await rm(partial, { force: true })
  }
  return disk
}

export interface DriveContent {
  readonly hostname: string
  readonly publicKeys: readonly string[]
  readonly userData: Buffer | undefined
}

/** Writes an OpenStack config drive. Without new user data, that of the previous run is kept. */
export async function writeConfigDrive(
  directory: string,
  content: DriveContent,
  context: ToolContext,
): Promise<string> {
  const files = join(directory, 'openstack/latest')
  await mkdir(files, { recursive: true })
  const keys = Object.fromEntries(content.publicKeys.map((key, index) => [`key-${index}`, key]))
  await writeFile(join(files, 'meta_data.json'), JSON.stringify({ hostname: content.hostname, public_keys: keys }))
  if (content.userData !== undefined) await writeFile(join(files, 'user_data'), content.userData)
  const drive = join(directory, 'config-drive.img')
  await rm(drive, { force: true })
  await runTool(['mformat', '-i', drive, '-C', '-T', String((16 * MIB) / SECTOR), '-v', 'config-2', '::'], context)
  await runTool(['mcopy', '-s', '-i', drive, 'openstack', '::'], context, { cwd: directory })
  return drive
}
