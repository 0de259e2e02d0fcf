/**
 * Faults for a lab host that has a `diskImage`. The image is mounted only in the host's mount namespace. Each fault opens
 * the mount point, checks that the descriptor belongs to the image, and acts on that descriptor, so it cannot reach
 * another file system, even while the host reboots. Torn and reordered sector writes are not simulated.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { open, rm, stat, statfs, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import type { Machine } from '../../../bin/lab/index.ts'
import { limiter } from '../../../lib/async/limiter.ts'
import { run, runOrThrow, toolEnv } from '../../../lib/os/command.ts'
import { until } from '../until.ts'

export type FileSystemType = 'ext4' | 'xfs'

export interface DiskImage {
  readonly path: string
  readonly type: FileSystemType
  /** On the host. */
  readonly mountPoint: '/' | '/var'
}

interface OpenMount extends AsyncDisposable {
  /** Refers to the checked descriptor. */
  readonly path: string
  readonly device: string
}

const SLOW = { timeoutMs: 300_000 }
/** Without `-f`, neither data nor the journal is flushed. ext4 implements the same ioctl. */
const SHUT_DOWN = 'xfs_io -x -r -c shutdown "$0"'
/** Thaws when its input closes, and so also if the test is killed. Writers to a frozen file system cannot be killed. */
const HOLD_FROZEN = `trap '' HUP INT TERM PIPE
exec 3<"$0"
fsfreeze --freeze /proc/self/fd/3 || exit
echo frozen
read -r _
fsfreeze --unfreeze /proc/self/fd/3`
const BALLAST = 'ballast'
const FSCK_REPAIRED = 1

async function copySparse(source: string, target: string): Promise<void> {
  await runOrThrow('cp', ['--sparse=always', source, target], SLOW)
}

/** The copy gets its own UUID, because XFS refuses to mount a duplicate. */
export async function cloneImage(source: string, { path, type }: DiskImage): Promise<void> {
  await copySparse(source, path)
  if (type === 'xfs') await runOrThrow('xfs_admin', ['-U', 'generate', path], SLOW)
  else await runOrThrow('tune2fs', ['-U', 'random', path], SLOW)
}

/** Also reduces the number of inodes in proportion. The image must not be mounted. */
export async function shrinkImage({ path, type }: DiskImage, bytes: number): Promise<void> {
  if (type !== 'ext4') throw new Error('only ext4 can shrink')
  await runOrThrow('resize2fs', ['-f', path, `${bytes / 1024}K`], SLOW)
}

export class HostDisk {
  readonly #host: Pick<Machine, 'name' | 'pid' | 'kill'>
  readonly #image: DiskImage
  /** Serializes the faults, so that a thaw cannot overtake its freeze. */
  readonly #queue = limiter(1)
  #releaseFreeze: (() => Promise<void>) | undefined

  constructor(host: Pick<Machine, 'name' | 'pid' | 'kill'>, image: DiskImage) {
    this.#host = host
    this.#image = image
  }

  /** Discards all unflushed writes and kills the host, which can then boot again. Also repairs a bad disk. */
  cutPower(): Promise<void> {
    return this.#queue(async () => {
      await this.#thaw()
      await this.#discardAndKill()
      await this.#host.kill()
      await this.#waitUntilDetached()
      await this.#checkFileSystem()
    })
  }

  /** Raises a file system error, after which writes fail with EROFS until `cutPower`. */
  makeReadOnly(): Promise<void> {
    return this.#inject(async ({ device }) => {
      if (this.#image.type !== 'ext4') throw new Error('only ext4 becomes read-only after an error; XFS fails instead')
      await writeFile(`/sys/fs/ext4/${basename(device)}/trigger_fs_error`, 'injected by a test')
    })
  }

  /** Reads and writes fail with EIO until `cutPower`. */
  fail(): Promise<void> {
    return this.#inject(({ path }) => runOrThrow('sh', ['-c', SHUT_DOWN, path], SLOW))
  }

  /** Flushes the disk, and blocks all writes until `thaw` or the next fault. */
  hang(): Promise<void> {
    return this.#inject(async ({ path }) => {
      const holder = spawn('sh', ['-c', HOLD_FROZEN, path], {
        env: toolEnv,
        detached: true,
        stdio: ['pipe', 'pipe', 'inherit'],
      })
      const exited = once(holder, 'exit')
      const isFrozen = await Promise.race([once(holder.stdout, 'data').then(() => true), exited.then(() => false)])
      if (!isFrozen) throw new Error(`cannot freeze the disk of ${this.#host.name}`)
      this.#releaseFreeze = async () => {
        holder.stdin.end()
        const [code] = await exited
        if (code !== 0) throw new Error(`cannot thaw the disk of ${this.#host.name}`)
      }
    })
  }

  /** Does nothing unless the disk is hung. */
  thaw(): Promise<void> {
    return this.#queue(() => this.#thaw())
  }

  /** Takes all free space until `empty`. */
  fill(): Promise<void> {
    return this.#inject(async ({ path }) => {
      const ballast = join(path, BALLAST)
      const { bavail, bsize } = await statfs(path)
      // Either may fail with ENOSPC. The first is fast, and the second takes what remains.
      await run('fallocate', ['--length', String(bavail * bsize), ballast], SLOW)
      await run('dd', ['if=/dev/zero', `of=${ballast}`, 'bs=4k', 'oflag=append', 'conv=notrunc'], SLOW)
    })
  }

  /** Flushes, so that a power cut cannot bring the ballast back. */
  async empty(): Promise<void> {
    await this.#inject(({ path }) => rm(join(path, BALLAST), { force: true }))
    await this.flush()
  }

  /** Writes all cached data, as the kernel does by itself after about 30 s. */
  flush(): Promise<void> {
    return this.#queue(async () => {
      await using mount = await this.#requireMount()
      await runOrThrow('sync', ['--file-system', mount.path], SLOW)
    })
  }

  /** Saves the disk, as a hypervisor would. The host must be off. */
  snapshot(name = 'snapshot'): Promise<void> {
    return this.#copyWhileOff(this.#image.path, `${this.#image.path}.${name}`)
  }

  /** The host must be off. */
  rollBack(name = 'snapshot'): Promise<void> {
    return this.#copyWhileOff(`${this.#image.path}.${name}`, this.#image.path)
  }

  #copyWhileOff(source: string, target: string): Promise<void> {
    return this.#queue(async () => {
      if (this.#host.pid() !== undefined) throw new Error(`${this.#host.name} is running; cut its power first`)
      await this.#waitUntilDetached()
      await copySparse(source, target)
    })
  }

  /** Thaws first, because fsfreeze cannot open an XFS that has been shut down. */
  #inject(fault: (mount: OpenMount) => Promise<unknown>): Promise<void> {
    return this.#queue(async () => {
      await this.#thaw()
      await using mount = await this.#requireMount()
      await fault(mount)
    })
  }

  async #thaw(): Promise<void> {
    const release = this.#releaseFreeze
    this.#releaseFreeze = undefined
    await release?.()
  }

  /**
   * The shutdown comes first, because unmounting a container's overlay flushes the disk. The same shell kills the host,
   * which thus has no time to react to the errors.
   */
  async #discardAndKill(): Promise<void> {
    await using mount = await this.#openMount()
    const pid = this.#host.pid()
    if (mount === undefined || pid === undefined) return
    await runOrThrow('sh', ['-c', `${SHUT_DOWN} && { kill -KILL "$1" || true; }`, mount.path, String(pid)], SLOW)
  }

  async #requireMount(): Promise<OpenMount> {
    const mount = await this.#openMount()
    if (mount) return mount
    throw new Error(`${this.#image.mountPoint} on ${this.#host.name} is not a working mount of ${this.#image.path}`)
  }

  /** Undefined if the host is off, another file system is at the mount point, or the disk has already failed. */
  async #openMount(): Promise<OpenMount | undefined> {
    const pid = this.#host.pid()
    if (pid === undefined) return undefined
    const handle = await open(`/proc/${pid}/root${this.#image.mountPoint}`).catch(() => undefined)
    if (handle === undefined) return undefined
    const status = await handle.stat().catch(() => undefined)
    for (const device of await this.#listLoopDevices()) {
      if ((await stat(device)).rdev !== status?.dev) continue
      return { path: `/proc/${process.pid}/fd/${handle.fd}`, device, [Symbol.asyncDispose]: () => handle.close() }
    }
    await handle.close()
    return undefined
  }

  async #listLoopDevices(): Promise<string[]> {
    const args = ['--noheadings', '--output', 'NAME', '--associated', this.#image.path]
    return (await runOrThrow('losetup', args, SLOW)).split(/\s+/).filter(Boolean)
  }

  /** Until then, a new mount would share the state and the cache of the old one. */
  async #waitUntilDetached(): Promise<void> {
    const isDetached = async () => (await this.#listLoopDevices()).length === 0
    await until(isDetached, { what: `the release of the disk of ${this.#host.name}`, timeoutMs: 30_000 })
  }

  /** Stands in for the initramfs. XFS recovers when it is mounted. */
  async #checkFileSystem(): Promise<void> {
    if (this.#image.type !== 'ext4') return
    const { code, stdout, stderr } = await run('e2fsck', ['-p', this.#image.path], SLOW)
    if (code > FSCK_REPAIRED) throw new Error(`the disk of ${this.#host.name} is damaged: ${stdout}${stderr}`)
  }
}
