/** Release checks that do not need RAUC: version order, slot size and read-back verification. */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { readFile, realpath, stat } from 'node:fs/promises'
import { basename } from 'node:path'

const SECTOR_BYTES = 512

/** Compares numerically from the left. `2.0-rc1` precedes `2.0`. */
export function isOlder(version: string, than: string): boolean {
  const [one, other] = [version, than].map((each) => each.split('+')[0] ?? '') as [string, string]
  if (one.startsWith(`${other}-`)) return true
  if (other.startsWith(`${one}-`)) return false
  return one.localeCompare(other, 'en', { numeric: true }) < 0
}

/** The size of a partition or its backing file; undefined if sysfs does not report it. */
export async function deviceBytes(path: string): Promise<number | undefined> {
  const found = await stat(path)
  if (found.isFile()) return found.size
  const sectors = await readFile(`/sys/class/block/${basename(await realpath(path))}/size`, 'utf8').catch(() => '')
  return sectors === '' ? undefined : Number(sectors) * SECTOR_BYTES
}

interface Written {
  readonly sha256?: string
  readonly size?: number
}

/** Reads the slot back and compares it with the digest that RAUC reported. */
export async function checkWritten(device: string, { sha256, size }: Written): Promise<void> {
  if (sha256 === undefined || !size) throw new Error('RAUC did not report the digest and size of the written image')
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(device, { end: size - 1 })) hash.update(chunk as Buffer)
  const found = hash.digest('hex')
  if (found !== sha256) throw new Error(`the spare slot has digest ${found}, not ${sha256}: the disk may be faulty`)
}
