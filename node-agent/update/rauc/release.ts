/** Release checks that do not need RAUC: slot size and read-back verification. */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { readFile, realpath, stat } from 'node:fs/promises'
import { basename } from 'node:path'
import { run } from '../../../lib/os/command.ts'

const SECTOR_BYTES = 512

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

/**
 * Reads a raw slot back and compares it with the digest that RAUC reported, which is that of the image in the bundle.
 * It does not apply to a slot that RAUC formats, extracts an archive to or resizes, or that a hook modifies.
 */
export async function checkWritten(device: string, { sha256, size }: Written, bundle: string): Promise<void> {
  if (sha256 === undefined || !size) throw new Error('RAUC did not report the digest and size of the written image')
  const hash = createHash('sha256')
  for await (const chunk of createReadStream(device, { end: size - 1 })) hash.update(chunk as Buffer)
  const found = hash.digest('hex')
  if (found !== sha256 && !(await hasHooks(bundle)))
    throw new Error(`the spare slot has digest ${found}, not ${sha256}: the disk may be faulty`)
}

/** RAUC has verified the bundle already. */
async function hasHooks(bundle: string): Promise<boolean> {
  const { code, stdout } = await run('rauc', ['info', '--no-verify', '--output-format=shell', bundle], {
    timeoutMs: 60_000,
  })
  return code === 0 && /^RAUC_IMAGE_HOOKS_\d+='[^']/m.test(stdout)
}
