/** Reads the image and the user data that `os run` and `os install` are given. */
import { open, readFile } from 'node:fs/promises'
import { resolve } from 'node:path'
import { buffer } from 'node:stream/consumers'
import type { CommandContext } from '../cli/client/session.ts'
import { describeFileError } from '../cli/terminal/failure.ts'
import type { Io } from '../cli/terminal/io.ts'
import { validateUserData } from '../install/cloud-config.ts'
import { SECTOR } from './layout.ts'

export interface DiskImage {
  readonly path: string
  readonly format: 'qcow2' | 'raw'
}

export async function identifyImage(name: string): Promise<DiskImage> {
  const head = await readBytes(name, 0, 2 * SECTOR).catch((error) => {
    throw new Error(`cannot read ${name}: ${describeFileError(error)}`)
  })
  if (head.toString('latin1', 0, 4) === 'QFI\xfb') return { path: resolve(name), format: 'qcow2' }
  if (head.toString('latin1', SECTOR, SECTOR + 8) === 'EFI PART') return { path: resolve(name), format: 'raw' }
  throw new Error(`${name} is not a disk image: pass the .qcow2 or .img file from "flotilla os build"`)
}

/** Bytes beyond the end of the file are zero. */
export async function readBytes(path: string, position: number, length: number): Promise<Buffer> {
  const file = await open(path)
  try {
    return (await file.read(Buffer.alloc(length), 0, length, position)).buffer
  } finally {
    await file.close()
  }
}

/** Validates it here, because a machine with invalid user data is hard to log in to. */
export async function readValidUserData(file: string, io: Io, context: CommandContext): Promise<Buffer> {
  const bytes = await (file === '-' ? buffer(io.stdin) : readFile(file)).catch((error) => {
    throw new Error(`cannot read ${file}: ${describeFileError(error)}`)
  })
  await validateUserData(file, bytes, async (line) => context.note(line))
  return bytes
}
