/** The partitions of an OS disk. The boot menu of `update init` expects the slots in partitions 2 and 3. */
import { MIB } from './options.ts'

export const SECTOR = 512

export interface Partition {
  readonly label: string
  /** Bytes. */
  readonly start: number
  readonly size: number
  /** The GPT type, as sfdisk accepts it. */
  readonly type: string
}

export const LABELS = {
  boot: 'flotilla-boot',
  slotA: 'system-a',
  slotB: 'system-b',
  bios: 'flotilla-bios',
  data: 'flotilla-data',
} as const

export interface Layout {
  /** In the order of the partition table. */
  readonly partitions: Readonly<Record<keyof typeof LABELS, Partition>>
  readonly size: number
}

const SLOTS_START = 64 * MIB
/** Enough for the first boot, during which it grows. */
const DATA_SIZE = 256 * MIB
/** The least that a machine needs for a downloaded release and a few container images. */
const MIN_DATA_SIZE = 1536 * MIB

export function layoutFor(slotSize: number): Layout {
  const dataStart = SLOTS_START + 2 * slotSize
  return {
    partitions: {
      boot: { label: LABELS.boot, start: 2 * MIB, size: SLOTS_START - 2 * MIB, type: 'uefi' },
      slotA: { label: LABELS.slotA, start: SLOTS_START, size: slotSize, type: 'linux' },
      slotB: { label: LABELS.slotB, start: SLOTS_START + slotSize, size: slotSize, type: 'linux' },
      bios: { label: LABELS.bios, start: MIB, size: MIB, type: '21686148-6449-6E6F-744E-656564454649' },
      data: { label: LABELS.data, start: dataStart, size: DATA_SIZE, type: '4D21B016-B534-45C2-A9FB-5C16E091FD2D' },
    },
    // The last MiB holds the backup of the partition table.
    size: dataStart + DATA_SIZE + MIB,
  }
}

/** The smallest disk for an image of this size. */
export function minimumDiskSize(imageSize: number): number {
  return imageSize - DATA_SIZE + MIN_DATA_SIZE
}

export function sfdiskScript({ partitions }: Layout): string {
  const lines = Object.values(partitions).map(
    ({ label, start, size, type }) => `start=${start / SECTOR}, size=${size / SECTOR}, name=${label}, type=${type}`,
  )
  return `label: gpt\n${lines.join('\n')}\n`
}
