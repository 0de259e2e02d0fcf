/** Serves a volume or a Unit's state directory to the machine that it moves to. */

import { readFile, realpath } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { join } from 'node:path'
import type { Duplex } from 'node:stream'
import { TRANSFER_STREAM } from '../../../crds/machine/volume-transfer.ts'
import { parseSourceQuery, type SourceRequest, STATE_ABSENT_CODE } from '../../../lib/domain/agent-api/move-source.ts'
import { isRunning } from '../../../lib/domain/agent-api/observed-unit.ts'
import { STATE_ROOT } from '../../../lib/domain/backups/state-directories.ts'
import { run } from '../../../lib/os/command.ts'
import { ignoreErrno } from '../../../lib/util/errors.ts'
import { findUnmountedDisk } from '../../data-copies/disks.ts'
import { hasDirectory, volumesRoot } from '../../pods/volumes/presence.ts'
import { refuseUpgrade } from '../../server/reply.ts'
import type { UnitDriver } from '../../units/driver.ts'
import { findSecondDisk } from '../root-disk.ts'
import { buildManifest } from './build-manifest.ts'
import { findLargeFiles, type LargeFile, unescapeOctal } from './file-queries.ts'
import { sendListing } from './listing.ts'
import { NOT_INSTALLED, relayDaemon, startDaemon } from './rsync.ts'

export interface SourceOptions {
  readonly dataDir: string
  readonly driver: Pick<UnitDriver, 'observe'>
}

type Source = SourceRequest['source']

const KEEP_ALIVE_MS = 5_000

/** Handles `MOVE_SOURCE_PATH`. The receiver retries a 409, and gives up on a 400. */
export async function serveMoveSource(request: IncomingMessage, socket: Duplex, options: SourceOptions): Promise<void> {
  const parsed = parseSourceQuery(new URL(request.url ?? '', 'https://agent').searchParams)
  if (parsed === undefined) return refuseUpgrade(socket, 400, 'the request does not name a valid source')
  const { read, source, isFinal } = parsed
  const use = isFinal ? await describeUse(source, options) : undefined
  if (use) return refuseUpgrade(socket, 409, use)
  const path =
    'volume' in source ? join(volumesRoot(options.dataDir), source.volume) : join(STATE_ROOT, source.stateDirectory)
  const diskProblem = await findUnmountedDisk(path, options)
  if (diskProblem) return refuseUpgrade(socket, 400, diskProblem)
  const root = await findDirectory(source, options)
  if (root === undefined) {
    if ('volume' in source) return refuseUpgrade(socket, 400, `the directory of volume ${source.volume} is missing`)
    return refuseUpgrade(socket, STATE_ABSENT_CODE, `the state directory ${source.stateDirectory} does not exist`)
  }
  const mountPoint = await findMountPoint(root)
  if (mountPoint)
    return refuseUpgrade(socket, 400, `a file system is mounted at ${mountPoint} and cannot move; unmount it first`)

  if (read.content === 'rsync') {
    const daemon = await startDaemon(root, options.dataDir)
    if (daemon === undefined) return refuseUpgrade(socket, 400, NOT_INSTALLED)
    acceptUpgrade(request, socket)
    return relayDaemon(daemon, socket)
  }
  acceptUpgrade(request, socket)
  if (read.content === 'second-disk') return sendListing(socket, () => listSecondDisk(root))
  if (read.content === 'large-files') return sendListing(socket, (signal) => listLargeFiles(root, signal))
  return sendListing(socket, (signal) => buildManifest(root, { hashKey: read.hashKey }, signal))
}

function acceptUpgrade(request: IncomingMessage, socket: Duplex): void {
  request.socket.setKeepAlive(true, KEEP_ALIVE_MS)
  socket.write(
    `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${TRANSFER_STREAM.protocol}\r\n\r\n`,
  )
}

async function* listSecondDisk(root: string): AsyncGenerator<string[]> {
  const mountPoint = await findSecondDisk(root)
  if (mountPoint) yield [mountPoint]
}

async function* listLargeFiles(root: string, signal: AbortSignal): AsyncGenerator<LargeFile[]> {
  yield await findLargeFiles(root, signal)
}

/** With DynamicUser=, a state directory is in `private`, and systemd links to it when the unit starts. */
async function findDirectory(source: Source, { dataDir }: SourceOptions): Promise<string | undefined> {
  const resolve = (...parts: string[]): Promise<string | undefined> =>
    realpath(join(...parts)).catch(ignoreErrno('ENOENT'))
  if ('volume' in source)
    return (await hasDirectory(source.volume, dataDir)) ? resolve(volumesRoot(dataDir), source.volume) : undefined
  return (await resolve(STATE_ROOT, source.stateDirectory)) ?? resolve(STATE_ROOT, 'private', source.stateDirectory)
}

/** The API can lose a workload before its processes stop, as after a forced deletion, so this checks the machine. */
async function describeUse(source: Source, { driver }: SourceOptions): Promise<string | undefined> {
  if ('volume' in source)
    return (await isMounted(source.volume)) ? `a process still has volume ${source.volume} mounted` : undefined
  const observed = await driver.observe(source.unitNames)
  const running = source.unitNames.find((name) => isRunning(observed.get(name)))
  return running && `unit ${running} is still running`
}

/** Whether the volume, or a part of it, is the root (the fourth field) of a mount in any namespace. */
async function isMounted(volume: string): Promise<boolean> {
  const pattern = `^([^ ]+ ){3}[^ ]*/${volume}[/ ]`
  const { code } = await run('sh', ['-c', 'LC_ALL=C grep -qsE "$0" /proc/[0-9]*/mountinfo', pattern])
  return code === 0
}

/** A mount at or below `root` hides files from the copy, and would be emptied when the source is deleted. */
async function findMountPoint(root: string): Promise<string | undefined> {
  const mounts = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n')
  const mountPoints = mounts.map((line) => unescapeOctal(line.split(' ')[4] ?? ''))
  return mountPoints.find((path) => path === root || path.startsWith(`${root}/`))
}
