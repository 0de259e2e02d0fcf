/**
 * Copies a volume between two machines with rsync, over a connection through the API server. The source runs a
 * read-only rsync daemon that is confined to the volume, so neither a symlink nor the receiver can reach other files.
 */
// biome-ignore lint/style/noRestrictedImports: connects rsync to a stream
import { type ChildProcess, type ChildProcessByStdio, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { Duplex, Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { TerminalError } from '../../../lib/controller/controller.ts'
import { collectRelayedBuffers } from '../../../lib/http/relayed-buffers.ts'
import { splice } from '../../../lib/http/splice.ts'
import { toolEnv } from '../../../lib/os/command.ts'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { installAdvice } from '../../../lib/os/install-advice.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { encodePaths, type TreePath } from './file-queries.ts'

export interface PullOptions {
  readonly directory: string
  readonly onProgress: (bytes: number) => void
  readonly signal: AbortSignal
}

interface TreeOptions extends PullOptions {
  /** Tolerates files that vanish or change while they are read. */
  readonly isLive?: boolean
  /** Files to skip. Others whose names differ only in a wildcard character are skipped too. */
  readonly excluded?: readonly TreePath[]
}

type Daemon = ChildProcessByStdio<Writable, Readable, null>

export const NOT_INSTALLED = `rsync is not installed; ${installAdvice('rsync')}`
export const DISK_FULL = 'the disk is full; free space there, or choose another machine'
/** rsync is silent while it computes the checksum of a large file. TCP keepalive detects a dead peer much sooner. */
const IDLE_TIMEOUT = '--timeout=3600'
/** The "remote shell" relays to file descriptor 3, and exits when the source closes the connection. */
const RELAY = ['--blocking-io', '--rsh', "sh -c 'exec 4<&0; cat <&4 >&3 & exec cat <&3'"]
const COMMON = [
  '--archive',
  '--numeric-ids',
  '--modify-window=-1',
  '--from0',
  '--info=progress2',
  '--no-human-readable',
]
const TREE = ['--acls', '--xattrs', '--hard-links', '--sparse', '--partial', '--delete', '--exclude-from=-']
/** Never add --sparse: with both flags, rsync before 3.3.0 keeps the old bytes where a file now ends in zeros. */
const IN_PLACE = ['--inplace', '--files-from=-']
/** Files that vanished or changed while they were read. */
const LIVE_EXIT_CODES = [23, 24]
const MAX_ERROR_LENGTH = 1_000
/** rsync takes %VOLUME% from the environment. */
const DAEMON_CONFIG = `log file = /dev/null
reverse lookup = no
[volume]
path = %VOLUME%
read only = yes
numeric ids = yes
munge symlinks = no
${process.getuid?.() === 0 ? 'use chroot = yes\nuid = 0\ngid = 0' : 'use chroot = no'}
`

/** Copies new entries, and replaces the files whose size or time differs. */
export function pullTree(source: Duplex, options: TreeOptions): Promise<void> {
  const patterns = (options.excluded ?? []).map((path) => path.slice('.'.length).replace(/[*[\\]/g, '?'))
  return pull(source, TREE, encodePaths(patterns), options)
}

/** Overwrites the changed blocks of files that have no hard links. Leaves those that fail to `pullTree`. */
export function pullInPlace(source: Duplex, paths: readonly TreePath[], options: PullOptions): Promise<void> {
  return pull(source, IN_PLACE, encodePaths(paths), { ...options, isLive: true })
}

/** Closes `source`. Rejects with a TerminalError if a retry cannot succeed. */
async function pull(source: Duplex, flags: readonly string[], input: Buffer, options: TreeOptions): Promise<void> {
  const { directory, isLive, onProgress, signal } = options
  const args = [...COMMON, ...flags, IDLE_TIMEOUT, ...RELAY, 'source::volume/', directory]
  const child = spawn('rsync', args, { env: toolEnv, signal, stdio: ['pipe', 'pipe', 'pipe', 'pipe'] })
  let errors = ''
  let isFull = false
  child.stdin.on('error', () => {}) // EPIPE: the exit status reports the cause
  child.stdin.end(input)
  child.stdout?.on('data', (chunk: Buffer) => {
    const bytes = Number.parseInt(String(chunk).split('\r').at(-1) ?? '', 10)
    if (bytes > 0) onProgress(bytes)
  })
  child.stderr?.on('data', (chunk: Buffer) => {
    errors = (errors + chunk).slice(0, MAX_ERROR_LENGTH)
    isFull ||= /No space left on device|Disk quota exceeded/.test(String(chunk))
    if (isFull) source.destroy()
  })
  void splice(source, child.stdio[3] as Duplex)
  collectRelayedBuffers(source)
  const code = await waitForExit(child).finally(() => source.destroy())
  signal.throwIfAborted()
  if (isFull) throw new TerminalError(DISK_FULL)
  const isTolerated = isLive && LIVE_EXIT_CODES.includes(code)
  if (code !== 0 && !isTolerated) throw new Error(`rsync exited with status ${code}: ${errors.split('\n')[0]}`)
}

/** Also waits for the processes of an aborted rsync, which may still be writing. */
function waitForExit(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    child.on('error', ({ code }: NodeJS.ErrnoException) => {
      if (code === 'ENOENT') reject(new TerminalError(NOT_INSTALLED))
    })
    child.once('close', (code) => resolve(code ?? -1))
  })
}

async function writeDaemonConfig(path: string): Promise<string> {
  await writeDurable(path, DAEMON_CONFIG, 0o600)
  return path
}

/** Starts a daemon for one connection. Resolves with undefined if rsync is not installed. */
export async function startDaemon(directory: string, dataDir: string): Promise<Daemon | undefined> {
  // A move is also how data is rescued from a disk that is read-only or full.
  const config =
    (await writeDaemonConfig(join(dataDir, 'agent', 'rsyncd.conf')).catch(() => undefined)) ??
    (await writeDaemonConfig('/run/flotilla-rsyncd.conf'))
  const daemon = spawn('rsync', ['--server', '--daemon', `--config=${config}`, '.'], {
    env: { ...toolEnv, VOLUME: directory },
    stdio: ['pipe', 'pipe', 'ignore'],
  })
  return once(daemon, 'spawn').then(() => daemon, ignoreErrno('ENOENT'))
}

/** Settles when the connection closes. */
export async function relayDaemon(daemon: Daemon, socket: Duplex): Promise<void> {
  daemon.stdin.on('error', () => {}) // EPIPE: the receiver reports the cause
  socket.pipe(daemon.stdin)
  collectRelayedBuffers(daemon.stdout)
  await pipeline(daemon.stdout, socket).catch(() => daemon.kill())
  // A reset connection does not end the daemon's input, and a socket with unread data never closes.
  socket.unpipe(daemon.stdin).resume()
  daemon.stdin.destroy()
}
