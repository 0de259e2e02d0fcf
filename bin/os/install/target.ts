/** Checks that a disk may be overwritten, and claims it. */
import type { BigIntStats } from 'node:fs'
import { constants, type FileHandle, open, readFile, realpath, stat } from 'node:fs/promises'
import { describeFileError } from '../../cli/terminal/failure.ts'
import { SECTOR } from '../layout.ts'
import { runTool, type ToolContext } from '../tools.ts'

export interface Target {
  readonly path: string
  /** Open exclusively, so that nothing can mount the disk. */
  readonly file: FileHandle
  readonly size: number
  /** What the disk holds, for the question to the user. */
  readonly contents: string
}

interface BlockDevice {
  readonly path: string
  readonly type: string
  readonly size: number
  readonly ro: boolean
  readonly 'log-sec': number
  readonly mountpoint: string | null
  readonly children?: readonly BlockDevice[]
}

/** Accepts a whole block device, or an existing file such as the raw disk of a virtual machine. */
export async function claimTarget(name: string, image: string, context: ToolContext): Promise<Target> {
  const path = await realpath(name).catch((error) => {
    throw new Error(`cannot use ${name}: ${describeFileError(error)}; "lsblk" lists the disks`)
  })
  const [stats, source] = await Promise.all([stat(path, { bigint: true }), stat(image, { bigint: true })])
  if (!stats.isBlockDevice() && !stats.isFile()) throw new Error(`${name} is not a disk; "lsblk" lists the disks`)
  if (stats.dev === source.dev && stats.ino === source.ino)
    throw new Error(`${name} is the image itself: name the disk to write to`)
  const inUse = (how: string) => new Error(`${name} is in use: ${how}; release it, or choose another disk`)
  const device = stats.isBlockDevice() ? await inspectDevice(path, context) : undefined
  const user = (device && findUser(device)) ?? (await findOtherUser(path, stats, context))
  if (user !== undefined) throw inUse(user)
  const file = await open(path, constants.O_RDWR | (device ? constants.O_EXCL : 0)).catch(
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'EBUSY') throw inUse('the kernel or another program holds it')
      throw new Error(
        `cannot write to ${name}: ${describeFileError(error)}${error.code === 'EACCES' ? '; run this with sudo' : ''}`,
      )
    },
  )
  const contents = device ? await runTool(['lsblk', '--output', 'PATH,SIZE,MODEL,FSTYPE,LABEL', path], context) : ''
  return { path, file, size: device?.size ?? Number(stats.size), contents: contents.trimEnd() }
}

async function inspectDevice(path: string, context: ToolContext): Promise<BlockDevice> {
  const columns = 'PATH,TYPE,SIZE,RO,LOG-SEC,MOUNTPOINT'
  const listing = await runTool(['lsblk', '--json', '--tree', '--bytes', '--output', columns, path], context)
  const [device] = (JSON.parse(listing) as { blockdevices: BlockDevice[] }).blockdevices
  if (device === undefined) throw new Error(`${path} has no medium`)
  if (device.type === 'part') throw new Error(`${path} is a partition: name the whole disk`)
  if (device.ro) throw new Error(`${path} is read-only: choose another disk`)
  if (device['log-sec'] !== SECTOR)
    throw new Error(
      `${path} has sectors of ${device['log-sec']} bytes, and the image needs ${SECTOR}: choose another disk`,
    )
  return device
}

function findUser({ path, mountpoint, children = [] }: BlockDevice): string | undefined {
  if (mountpoint !== null)
    return mountpoint === '[SWAP]' ? `${path} is swap space` : `${path} is mounted at ${mountpoint}`
  const holder = children.find(({ type }) => type !== 'part')
  return holder ? `${path} is part of ${holder.path}` : children.map(findUser).find(Boolean)
}

/** Loop devices and QEMU do not open their files exclusively. QEMU takes locks of the OFD type. */
async function findOtherUser(path: string, { ino, dev }: BigIntStats, context: ToolContext) {
  const loop = (await runTool(['losetup', '--noheadings', '--output', 'NAME', '--associated', path], context)).trim()
  if (loop !== '') return `it backs ${loop}`
  const hex = (value: bigint) => value.toString(16).padStart(2, '0')
  const id = ` ${hex((dev >> 8n) & 0xfffn)}:${hex((dev & 0xffn) | ((dev >> 12n) & 0xfff00n))}:${ino} `
  const locks = (await readFile('/proc/locks', 'utf8')).split('\n')
  return locks.some((line) => line.includes('OFDLCK') && line.includes(id))
    ? 'a program such as QEMU has locked it'
    : undefined
}
