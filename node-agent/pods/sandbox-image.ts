/**
 * The image of the pause container, which holds a pod's network namespace. The agent builds it, so no registry is
 * needed. It contains one program of about 200 bytes that lets the kernel reap child processes and sleeps.
 */
import { randomUUID } from 'node:crypto'
import { END_OF_ARCHIVE, tarHeader, tarPadding } from '../../lib/domain/images/tar.ts'

export const SANDBOX_IMAGE = 'flotilla/sandbox:1'

interface Architecture {
  /** The ELF `e_machine` value. */
  readonly machine: number
  readonly code: string
}

/**
 * `rt_sigaction(SIGCHLD, SIG_IGN)`, then `pause()` in a loop, or `ppoll()` on architectures without it. The last 32
 * bytes are the sigaction struct.
 */
const ARCHITECTURES: Readonly<Record<string, Architecture>> = {
  x64: {
    machine: 62,
    code: 'b80d000000bf11000000488d351700000031d241ba080000000f05b8220000000f05ebf70f1f4000',
  },
  arm64: {
    machine: 183,
    code: 'c81080d2200280d281010010020080d2030180d2010000d4280980d2000080d2010080d2020080d2030080d2010000d4faffff171f2003d5',
  },
}
const IGNORE = `01${'00'.repeat(31)}`

const BASE = 0x400000
const HEADERS_BYTES = 64 + 56

/** The arguments of `docker import`: a file system archive and the entry point. */
export function sandboxImage(arch: string = process.arch): { readonly archive: Buffer; readonly changes: string[] } {
  const architecture = ARCHITECTURES[arch]
  if (architecture === undefined) throw new Error(`pods are not supported on this CPU architecture (${arch})`)
  const binary = pauseBinary(architecture)
  const header = tarHeader('pause', binary.length, 0o755)
  const archive = Buffer.concat([header, binary, tarPadding(binary.length), END_OF_ARCHIVE])
  return { archive, changes: ['ENTRYPOINT ["/pause"]'] }
}

/** Adds an empty file with a random name, so that Docker cannot reuse the layer of an earlier, damaged import. */
export function withUniqueLayer(archive: Buffer): Buffer {
  return Buffer.concat([tarHeader(randomUUID(), 0, 0o644), archive])
}

/** An ELF executable with a single segment that covers the whole file. */
export function pauseBinary({ machine, code }: Architecture): Buffer {
  const text = Buffer.from(code + IGNORE, 'hex')
  const size = HEADERS_BYTES + text.length
  const header = Buffer.alloc(HEADERS_BYTES)
  header.write('7f454c46020101', 0, 'hex')
  header.writeUInt16LE(2, 16) // ET_EXEC
  header.writeUInt16LE(machine, 18)
  header.writeUInt32LE(1, 20)
  header.writeBigUInt64LE(BigInt(BASE + HEADERS_BYTES), 24) // entry point
  header.writeBigUInt64LE(64n, 32) // program header offset
  header.writeUInt16LE(64, 52)
  header.writeUInt16LE(56, 54)
  header.writeUInt16LE(1, 56)
  header.writeUInt32LE(1, 64) // PT_LOAD
  header.writeUInt32LE(5, 68) // readable and executable
  header.writeBigUInt64LE(BigInt(BASE), 80)
  header.writeBigUInt64LE(BigInt(BASE), 88)
  header.writeBigUInt64LE(BigInt(size), 96)
  header.writeBigUInt64LE(BigInt(size), 104)
  header.writeBigUInt64LE(0x1000n, 112)
  return Buffer.concat([header, text])
}
