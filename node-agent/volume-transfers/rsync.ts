/**
 * Copies a volume between two machines with rsync, over a connection through the API server. The source runs a
 * read-only rsync daemon that is confined to the volume, so neither a symlink nor the receiver can reach other files.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { TRANSFER_STREAM } from '../../crds/machine/volume-transfer.ts'
import { VOLUME_PATH } from '../../lib/agent-api/tunnel.ts'
import { TerminalError } from '../../lib/controller/controller.ts'
import { withoutQuery } from '../../lib/http/query.ts'
import { collectRelayedBuffers } from '../../lib/http/relayed-buffers.ts'
import { splice } from '../../lib/http/splice.ts'
import { run, toolEnv } from '../../lib/os/command.ts'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { statIfExists } from '../pods/volumes/host-path.ts'
import { refuseUpgrade } from '../server/reply.ts'

export interface PullOptions {
  /** Compares the content of every file, and tolerates no error. The source must not change. */
  readonly isFinal: boolean
  readonly onProgress: (bytes: number) => void
  readonly signal: AbortSignal
}

const NOT_INSTALLED = 'rsync is not installed; run: apt install rsync'
/** rsync is silent while it computes the checksum of a large file. TCP keepalive detects a dead peer much sooner. */
const IDLE_TIMEOUT = '--timeout=3600'
const KEEP_ALIVE_MS = 5_000
/** The "remote shell" relays to file descriptor 3, and exits when the source closes the connection. */
const RELAY = ['--blocking-io', '--rsh', "sh -c 'exec 4<&0; cat <&4 >&3 & exec cat <&3'"]
const COPY = ['--archive', '--acls', '--xattrs', '--numeric-ids', '--delete', '--inplace', '--sparse']
/** Links are created last: an in-place update would write through one that the application has broken since. */
const FINAL = ['--checksum', '--hard-links', '--modify-window=-1']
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

/** Runs one pass into `directory`, and closes `source`. Rejects with a TerminalError if a retry cannot succeed. */
export async function pull(source: Duplex, directory: string, options: PullOptions): Promise<void> {
  const { isFinal, onProgress, signal } = options
  const progress = ['--info=progress2', '--no-human-readable']
  const args = [...COPY, ...(isFinal ? FINAL : []), ...progress, IDLE_TIMEOUT, ...RELAY, 'source::volume/', directory]
  const child = spawn('rsync', args, { env: toolEnv, signal, stdio: ['ignore', 'pipe', 'pipe', 'pipe'] })
  let [errors, isFull] = ['', false]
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
  const code = await exitCodeOf(child).finally(() => source.destroy())
  signal.throwIfAborted()
  if (isFull) throw new TerminalError('the disk is full; free space there, or choose another machine')
  if (code !== 0 && (isFinal || !LIVE_EXIT_CODES.includes(code)))
    throw new Error(`rsync exited with status ${code}: ${errors.split('\n')[0]}`)
}

/** Also waits for the processes of an aborted rsync, which may still be writing. */
function exitCodeOf(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    child.on(
      'error',
      ({ code }: NodeJS.ErrnoException) => code === 'ENOENT' && reject(new TerminalError(NOT_INSTALLED)),
    )
    child.once('close', (code) => resolve(code ?? -1))
  })
}

/** Serves `VOLUME_PATH/NAME[/final]` to the API server. Settles when the connection closes. */
export async function serveVolume(request: IncomingMessage, socket: Duplex, dataDir: string): Promise<void> {
  const [name = '', pass] = withoutQuery(request.url ?? '')
    .slice(VOLUME_PATH.length)
    .split('/')
  const path = join(dataDir, 'agent', 'volumes', name)
  if (!/^[a-z0-9][a-z0-9.-]*$/.test(name) || !(await statIfExists(path)))
    return refuseUpgrade(socket, 400, `the directory of volume ${name} is missing`)
  if (pass === 'final' && (await isMounted(name)))
    return refuseUpgrade(socket, 409, `a process still has volume ${name} mounted`)
  const config = join(dataDir, 'agent', 'rsyncd.conf')
  await writeDurable(config, DAEMON_CONFIG, 0o600)
  const child = spawn('rsync', ['--server', '--daemon', `--config=${config}`, '.'], {
    env: { ...toolEnv, VOLUME: path },
    stdio: ['pipe', 'pipe', 'ignore'],
  })
  if (await once(child, 'spawn').then(() => false, Boolean)) return refuseUpgrade(socket, 400, NOT_INSTALLED)
  request.socket.setKeepAlive(true, KEEP_ALIVE_MS)
  socket.write(
    `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${TRANSFER_STREAM.protocol}\r\n\r\n`,
  )
  child.stdin.on('error', () => {}) // EPIPE: the receiver reports the cause
  socket.pipe(child.stdin)
  collectRelayedBuffers(child.stdout)
  await pipeline(child.stdout, socket).catch(() => child.kill())
}

/** The API can lose a pod before its containers stop, as after a forced deletion. The kernel cannot. */
async function isMounted(name: string): Promise<boolean> {
  const { code } = await run('sh', ['-c', 'grep -qsF -e "/$0 " -e "/$0/" /proc/[0-9]*/mountinfo', name])
  return code === 0
}
