/** `flotilla os build`: builds the disk images and the update bundle of one release. */
import { createHash } from 'node:crypto'
import { mkdir, readdir, realpath, rename, rm, stat, statfs, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { syncDirectory } from '../../../lib/os/durable-file.ts'
import { type Lock, takeLock, tryLock } from '../../../lib/os/socket-lock.ts'
import type { CommandContext } from '../../cli/client/session.ts'
import { formatCommandError } from '../../cli/terminal/failure.ts'
import { step } from '../../cli/terminal/progress.ts'
import { layoutFor } from '../layout.ts'
import { defaultCacheDirectory, defaultKeysDirectory, formatSize, GIB, MIB } from '../options.ts'
import { DEBIAN_KEYRING, isRoot, requireTools, runAsRoot, runTool, type Tool, ToolError } from '../tools.ts'
import { type BaseOptions, installPackages } from './base.ts'
import { type ImageConfig, loadConfig } from './config.ts'
import { buildBootLoader, writeDisk } from './disk.ts'
import { openKeys } from './keys.ts'
import { findProgram, installProgram, type ProgramSource } from './program.ts'
import { type Compression, packSlot, signBundle } from './release.ts'
import { configureTree, listPackages } from './tree.ts'

export interface BuildOptions extends Omit<BaseOptions, 'cache'> {
  readonly version: string
  readonly out: string
  readonly config?: string
  readonly keys?: string
  readonly cache?: string
  readonly package?: string
  readonly bundleOnly?: boolean
  readonly compression: Compression
}

const BUNDLE_TOOLS: readonly Tool[] = [
  'mmdebstrap',
  DEBIAN_KEYRING,
  'mksquashfs',
  'rauc',
  'dpkg-deb',
  'unshare',
  'setpriv',
]
const DISK_TOOLS: readonly Tool[] = ['sfdisk', 'mformat', 'mcopy', 'mke2fs', 'qemu-img']
/** Lower bounds, to fail early. */
const CACHE_BYTES = 1.5 * GIB
const BYTES_PER_OUTPUT = 200 * MIB
const LOCK_TIMEOUT_MS = 60 * 60_000

interface Build extends Omit<BuildOptions, 'config'> {
  readonly config: ImageConfig
  readonly program: ProgramSource
  readonly keys: string
  readonly cache: string
  /** Temporary files, in the cache. */
  readonly work: string
  /** The results until all of them are complete, in `out`. */
  readonly partial: string
}

export async function buildImage(options: BuildOptions, context: CommandContext): Promise<void> {
  const umask = process.umask(0o022)
  const locks: Lock[] = []
  try {
    const build = await prepare(options, context)
    for (const directory of [build.cache, build.partial]) locks.push(await lock(directory, context))
    await cleanUp(build, context)
    try {
      await requireSpace(build.cache, CACHE_BYTES, '--cache')
      await requireSpace(build.out, BYTES_PER_OUTPUT * (build.bundleOnly ? 1 : 3), '--out')
      for (const directory of [build.work, build.partial]) await mkdir(directory)
      await writeResults(build, context)
      await publishResults(build, context)
    } finally {
      await cleanUp(build, context)
    }
  } catch (error) {
    throw new Error(formatCommandError(error), { cause: error })
  } finally {
    for (const held of locks) await held.release()
    process.umask(umask)
  }
}

/** Checks all input before the slow steps. */
async function prepare(options: BuildOptions, context: CommandContext): Promise<Build> {
  const config = await loadConfig(options.config)
  const program = findProgram(options.package)
  if (process.arch !== 'x64') throw new Error('Flotilla OS can be built only on an x86-64 host')
  requireTools(
    [...BUNDLE_TOOLS, ...(options.bundleOnly ? [] : DISK_TOOLS), ...(isRoot() ? [] : ['newuidmap' as const])],
    context,
  )
  const keys = resolve(options.keys ?? defaultKeysDirectory(context.env))
  if (`${keys}/`.startsWith(join(resolve(options.out), '/')))
    throw new Error(
      `the signing key in ${keys} would be published with the images: choose an --out that does not contain it`,
    )
  await runAsRoot(['true'], context).catch((error) => {
    if (!(error instanceof ToolError)) throw error
    const remedy = isRoot()
      ? 'in a container, add --privileged'
      : 'allow user namespaces and add ranges for your user to /etc/subuid and /etc/subgid, or run this with sudo'
    throw new Error(`cannot create the namespaces for the build (${error.output}): ${remedy}`)
  })
  const create = (directory: string) => mkdir(directory, { recursive: true }).then(() => realpath(directory))
  const out = await create(options.out)
  const cache = await create(options.cache ?? defaultCacheDirectory(context.env))
  const temporary = { work: join(cache, 'flotilla-os.work'), partial: join(out, '.flotilla-os.partial') }
  return { ...options, config, program, keys, out, cache, ...temporary }
}

async function lock(directory: string, { note, signal }: CommandContext): Promise<Lock> {
  const name = `os-build/${createHash('sha256').update(directory).digest('hex')}`
  const held = await tryLock(name)
  if (held === undefined) note(`waiting for another build that uses ${directory}`)
  return held ?? takeLock(name, LOCK_TIMEOUT_MS, signal)
}

/** Also runs after Ctrl-C, and before a build for the files of one that was killed. */
async function cleanUp({ work, partial }: Build, { env }: CommandContext): Promise<void> {
  await rm(partial, { recursive: true, force: true, maxRetries: 3 })
  const remove = () =>
    runAsRoot(['rm', '-rf', '--one-file-system', work], { env, signal: new AbortController().signal })
  // A process that was just killed may still create a file.
  await remove().catch(remove)
}

async function requireSpace(directory: string, bytes: number, flag: string): Promise<void> {
  const { bavail, bfree, bsize } = await statfs(directory)
  const free = (isRoot() ? bfree : bavail) * bsize
  if (free < bytes)
    throw new Error(
      `${directory} has ${formatSize(free)} free, and the build needs at least ${formatSize(bytes)} there: free some space, or choose another directory with ${flag}`,
    )
}

async function writeResults(build: Build, context: CommandContext): Promise<void> {
  const { version, config, work, compression } = build
  const result = (extension: string) => join(build.partial, `flotilla-os-${version}.${extension}`)
  const [tree, slot] = [join(work, 'tree'), join(work, 'slot.img')]
  const signer = await openKeys(build, context)
  await installPackages(tree, config, build, context)
  await step(context, 'adding Flotilla', () => installProgram(tree, build.program, work, context))
  const loader = await step(context, 'configuring the system', async () => {
    await writeFile(result('packages'), await listPackages(tree, context))
    const grub = await buildBootLoader(tree, context)
    await configureTree(tree, { version, config, authority: signer.authority }, context)
    return grub
  })
  await step(context, 'compressing the system', () => packSlot(tree, slot, compression, context))
  const { size } = await stat(slot)
  if (size > config.slotSize)
    throw new Error(
      `the system takes ${formatSize(size)}, but a slot holds ${formatSize(config.slotSize)}: remove packages, use --compression xz, or raise slotSize, which applies only to new machines`,
    )
  await step(context, 'signing the bundle', () => signBundle(result('raucb'), { slot, version, signer }, context))
  if (build.bundleOnly) return
  await step(context, 'writing the disk images', async () => {
    await writeDisk(result('img'), { layout: layoutFor(config.slotSize), loader, slot, work }, context)
    await runTool(['qemu-img', 'convert', '-f', 'raw', '-O', 'qcow2', result('img'), result('qcow2')], context)
  })
}

/** A file gets its final name only when all of them are on disk. */
async function publishResults({ partial, out }: Build, context: CommandContext): Promise<void> {
  const names = (await readdir(partial)).toSorted()
  await runTool(['sync', ...names], context, { cwd: partial })
  for (const name of names) await rename(join(partial, name), join(out, name))
  await syncDirectory(out)
  for (const name of names) await context.print(join(out, name))
}
