/** Checks that this machine can run an image, before a container is stopped for it. */
import { existsSync } from 'node:fs'
import { canRun } from '../../lib/domain/images/holders.ts'
import { machineArchitecture } from '../machine/facts.ts'

/** The names under which emulators register with the kernel, where they differ from `qemu-ARCHITECTURE`. */
const EMULATORS = new Map([
  ['amd64', ['qemu-x86_64', 'rosetta']],
  ['arm64', ['qemu-aarch64']],
  ['386', ['qemu-i386']],
])

/** Throws unless one of the image's architectures runs here, or none is known. */
export function requireArchitecture(architectures: readonly string[]): void {
  const own = machineArchitecture()
  // An index lists its attestations as "unknown".
  const known = [...new Set(architectures)].filter((architecture) => architecture !== 'unknown')
  if (known.length === 0 || known.some((architecture) => canRun(own, architecture) || isEmulated(architecture))) return
  throw new Error(`it is for the architecture ${known.join(' or ')}, but the machine is ${own}`)
}

function isEmulated(architecture: string): boolean {
  const names = EMULATORS.get(architecture) ?? [`qemu-${encodeURIComponent(architecture)}`]
  return names.some((name) => existsSync(`/proc/sys/fs/binfmt_misc/${name}`))
}
