/** `flotilla os install`: writes an image to a disk. */
import { mkdtemp, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { CommandContext } from '../../cli/client/session.ts'
import { askToContinue } from '../../cli/terminal/confirm.ts'
import { describeFileError } from '../../cli/terminal/failure.ts'
import type { Io } from '../../cli/terminal/io.ts'
import { step } from '../../cli/terminal/progress.ts'
import { identifyImage, readBytes, readValidUserData } from '../inputs.ts'
import { LABELS, minimumDiskSize, SECTOR } from '../layout.ts'
import { formatSize, MIB } from '../options.ts'
import { requireTools, runTool, type ToolContext, ToolError } from '../tools.ts'
import { claimTarget, type Target } from './target.ts'

export interface InstallOptions {
  readonly image: string
  readonly device: string
  readonly cloudConfig?: string
  readonly yes?: boolean
}

/** Offsets in bytes; `end` is exclusive. */
interface Range {
  readonly start: number
  readonly end: number
}

interface Source {
  /** A raw image. */
  readonly path: string
  readonly size: number
  readonly bootStart: number
  /** What must be copied after the first MiB. */
  readonly ranges: readonly Range[]
}

const CHUNK_BYTES = 4 * MIB
const SQUASHFS_SIZE_OFFSET = 40

export async function installImage(options: InstallOptions, io: Io, context: CommandContext): Promise<void> {
  const image = await identifyImage(options.image)
  const userData =
    options.cloudConfig === undefined ? undefined : await readValidUserData(options.cloudConfig, io, context)
  requireTools(
    [
      'lsblk',
      'losetup',
      'sfdisk',
      'setpriv',
      ...(userData ? ['mcopy' as const] : []),
      ...(image.format === 'qcow2' ? ['qemu-img' as const] : []),
    ],
    context,
  )
  const target = await claimTarget(options.device, image.path, context)
  let temporary: string | undefined
  try {
    if (image.format === 'qcow2') temporary = await mkdtemp(join(context.env.TMPDIR ?? '/var/tmp', 'flotilla-os-'))
    const raw = temporary === undefined ? image.path : join(temporary, 'image.img')
    if (temporary !== undefined)
      await runTool(['qemu-img', 'convert', '-f', 'qcow2', '-O', 'raw', image.path, raw], context)
    const source = await inspectSource(raw, options.image, context)
    if (target.size < minimumDiskSize(source.size))
      throw new Error(
        `${options.device} is too small: it has ${formatSize(target.size)}, and this image needs ${formatSize(minimumDiskSize(source.size))}`,
      )
    if (!options.yes) await confirm(target, io, context)
    await write(source, target, userData, context).catch((error) => {
      context.note(`${options.device} is incomplete and does not boot; run this command again`)
      throw new Error(`cannot write to ${options.device}: ${describeFileError(error)}`)
    })
  } finally {
    await target.file.close()
    if (temporary !== undefined) await rm(temporary, { recursive: true })
  }
  // The disk is larger than the image, so the backup of the partition table belongs further back.
  await runTool(['sfdisk', '--quiet', '--no-reread', '--relocate', 'gpt-bak-std', target.path], context)
  await context.print(`installed ${options.image} on ${options.device}`)
  if (userData === undefined)
    context.note(
      'no --cloud-config: to log in, give the machine SSH keys on a config drive, a NoCloud drive or a metadata service',
    )
}

async function inspectSource(path: string, name: string, context: ToolContext): Promise<Source> {
  const invalid = new Error(`${name} is incomplete or is not an image of Flotilla OS: copy or build it again`)
  const listing = await runTool(['sfdisk', '--json', path], context).catch((error) => {
    throw error instanceof ToolError ? invalid : error
  })
  const { partitions = [] } = JSON.parse(listing).partitiontable as {
    partitions?: { name?: string; start: number; size: number }[]
  }
  const { size } = await stat(path)
  const find = (label: string): Range => {
    const found = partitions.find((partition) => partition.name === label)
    if (found === undefined || (found.start + found.size) * SECTOR > size) throw invalid
    return { start: found.start * SECTOR, end: (found.start + found.size) * SECTOR }
  }
  // Most of each slot is unused. An empty slot's first MiB is copied to erase the file system that was there.
  const usedPart = async ({ start, end }: Range): Promise<Range> => {
    const head = await readBytes(path, start, SECTOR)
    const used = head.toString('latin1', 0, 4) === 'hsqs' ? Number(head.readBigUInt64LE(SQUASHFS_SIZE_OFFSET)) : 0
    return { start, end: Math.min(end, start + (Math.floor(used / MIB) + 1) * MIB) }
  }
  const [slotA, slotB, data] = [find(LABELS.slotA), find(LABELS.slotB), find(LABELS.data)]
  const ranges = [
    { start: MIB, end: slotA.start },
    await usedPart(slotA),
    await usedPart(slotB),
    { start: data.start, end: size },
  ]
  return { path, size, bootStart: find(LABELS.boot).start, ranges }
}

async function confirm({ path, size, contents }: Target, io: Io, { note, signal }: CommandContext) {
  if (!io.stdin.isTTY) throw new Error(`this erases ${path}: run it in a terminal to confirm, or add --yes`)
  if (contents !== '') note(contents)
  const isConfirmed = await askToContinue(io, `Erase everything on ${path} (${formatSize(size)})?`, signal)
  if (!isConfirmed) throw new Error(`canceled; ${path} is unchanged`)
}

/** The partition table is erased first and written last, so that an interrupted installation does not boot. */
async function write(
  source: Source,
  { file, path, size }: Target,
  userData: Buffer | undefined,
  context: CommandContext,
) {
  const total = source.ranges.reduce((sum, { start, end }) => sum + end - start, MIB)
  let written = 0
  const put = async (bytes: Buffer, position: number) => {
    for (let done = 0; done < bytes.length; )
      done += (await file.write(bytes, done, bytes.length - done, position + done)).bytesWritten
  }
  const copy = async ({ start, end }: Range) => {
    for (let position = start; position < end; position += CHUNK_BYTES) {
      context.signal.throwIfAborted()
      const chunk = await readBytes(source.path, position, Math.min(CHUNK_BYTES, end - position))
      await put(chunk, position)
      written += chunk.length
    }
    await file.sync()
  }
  const work = async () => {
    for (const position of [0, size - MIB]) await put(Buffer.alloc(MIB), position)
    await file.sync()
    for (const range of source.ranges) await copy(range)
    if (userData !== undefined) await addUserData(`${path}@@${source.bootStart}`, userData, context)
    await file.sync()
    await copy({ start: 0, end: MIB })
  }
  await step(context, `writing ${formatSize(total)} to ${path}`, work, () => `${Math.floor((100 * written) / total)}%`)
}

/** The first boot moves it from the boot partition to /etc/flotilla. It may be compressed, so it is passed as base64. */
async function addUserData(partition: string, userData: Buffer, context: ToolContext): Promise<void> {
  const script = 'base64 -d | mcopy -o -i "$0" - ::user-data'
  await runTool(['sh', '-c', script, partition], context, { input: userData.toString('base64'), what: 'mcopy' })
}
