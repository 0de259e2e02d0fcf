/** Resolves the source of a backup to its directories on this machine, and to the processes that write to them. */

import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { access, mkdir, realpath, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Writable } from 'node:stream'
import type Docker from 'dockerode'
import type { BackupPolicy } from '../../crds/backup/backup-policy.ts'
import type { VolumeBackup } from '../../crds/backup/volume-backup.ts'
import { LABEL } from '../../crds/keys/containers.ts'
import { REPLACED_BY } from '../../crds/keys/volumes.ts'
import { durationOr } from '../../crds/kind/duration.ts'
import { PersistentVolume, Pod } from '../../crds/kubernetes/index.ts'
import { heldBy } from '../../crds/machine/volume-directories.ts'
import { Unit } from '../../crds/unit/unit.ts'
import type { ApiReader } from '../../lib/client/client.ts'
import { STATE_ROOT, stateDirectories } from '../../lib/domain/backups/state-directories.ts'
import { volumeClaimName } from '../../lib/domain/workloads/pod-sources.ts'
import { fieldEquals } from '../../lib/http/query.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { formatBirthTime, readTextOrEmpty } from '../../lib/os/files.ts'
import { withDeadline } from '../../lib/time/deadline.ts'
import { requireMountedDisk } from '../data-copies/disks.ts'
import { DOCKER_SOCKET, openEngine } from '../pods/engine.ts'
import { findMissingData, volumePath } from '../pods/volumes/presence.ts'
import { runCommand } from '../server/command.ts'
import { readEntry } from '../state-copies/ledger.ts'
import { locate } from '../state-copies/locate.ts'
import { parseProcCgroup } from '../stats/cgroups.ts'
import type { UnitDriver } from '../units/driver.ts'
import { readCommandOutput } from './container-output.ts'
import { WATCHDOG_SHARE } from './pause-limit.ts'

export interface Host {
  readonly client: ApiReader
  readonly name: string
  readonly dataDir: string
  readonly driver: Pick<UnitDriver, 'kind'>
  readonly dockerSocket?: string | undefined
}

export interface Writers {
  readonly freezerFiles: readonly string[]
  readonly probeTargets: readonly string[]
  /** A longer pause would trip the unit's WatchdogSec=. */
  readonly maxPauseMs: number
}

interface BoundClaim {
  readonly namespace: string
  readonly claimName: string
  readonly volumeName: string
}

export type DumpSettings = NonNullable<BackupPolicy['spec']['dump']>

export interface Target {
  /** Real paths. */
  readonly directories: readonly string[]
  /** Changes when the claim or the Unit's state is recreated. */
  readonly series: string | undefined
  /** Rejects if a move or restore has replaced the directories, so that restic may have read other files. */
  checkNotReplaced(): Promise<void>
  findWriters(): Promise<Writers>
  /** Runs the command, and rejects unless it succeeds. */
  dump(settings: DumpSettings, output: Writable, signal: AbortSignal): Promise<void>
}

const REPLACED = 'the volume is being moved, restored or imported; try again afterward'
const CGROUPS = '/sys/fs/cgroup'
const DOCKER_TIMEOUT_MS = 20_000
const MAX_ERROR_CHARS = 500
/** systemd reports success for a service that one of these signals has killed, which would save a truncated dump. */
const FAIL_ON_SIGNAL = ['sh', '-c', 'trap "exit 143" HUP INT TERM; "$@"; exit', 'dump']

export function findTarget(backup: Readonly<VolumeBackup>, host: Host, signal: AbortSignal): Promise<Target> {
  const { metadata, spec, status } = backup
  if (spec.source.kind === 'Unit') return unitTarget(backup, host, signal)
  const claim = {
    namespace: metadata.namespace ?? '',
    claimName: spec.source.name,
    volumeName: status?.volumeName ?? '',
  }
  return findClaimTarget(claim, host, signal)
}

export async function findClaimTarget(claim: BoundClaim, host: Host, signal: AbortSignal): Promise<Target> {
  const { namespace, claimName: name, volumeName } = claim
  const readVolume = async (): Promise<PersistentVolume> => {
    const current = await host.client.get(PersistentVolume, volumeName, { signal })
    const owner = current.spec.claimRef
    const isReplaced = heldBy(current) || current.metadata.annotations?.[REPLACED_BY]
    if (owner?.namespace !== namespace || owner.name !== name || isReplaced) throw new Error(REPLACED)
    await requireMountedDisk(volumePath(current, host.dataDir), host)
    return current
  }
  const volume = await readVolume()
  const { claimRef } = volume.spec
  const directories = await resolveAll([volumePath(volume, host.dataDir)], host)
  const problem = await findMissingData(volume, { dataDir: host.dataDir, machineName: host.name })
  if (problem) throw new Error(problem)
  const findPods = async () => {
    const selection = { namespace, fieldSelector: fieldEquals('spec.nodeName', host.name), signal }
    return (await host.client.list(Pod, selection)).items.flatMap((pod) => {
      const used = pod.spec.volumes?.find((each) => volumeClaimName(pod.metadata.name, each) === name)
      const user = pod.spec.containers.find(({ volumeMounts }) => volumeMounts?.some((one) => one.name === used?.name))
      return used ? [{ uid: pod.metadata.uid, container: user?.name }] : []
    })
  }
  return {
    directories,
    series: claimRef?.uid,
    checkNotReplaced: async () => void (await readVolume()),
    findWriters: async () => findContainers(directories, await findPods(), host, signal),
    dump: async ({ command, container }, output, stop) => {
      const pods = await findPods()
      const isWanted = ({ Labels }: Docker.ContainerInfo) =>
        pods.some((pod) => Labels[LABEL.uid] === pod.uid && Labels[LABEL.container] === (container ?? pod.container))
      const { docker } = await openEngine(host.dockerSocket)
      const found = (await docker.listContainers()).find(isWanted)
      if (!found) throw new Error(`the dump command needs a running container ${container ?? 'that mounts the claim'}`)
      const { stderr, check } = collectErrors()
      check(await readCommandOutput(docker.getContainer(found.Id), command, { stdout: output, stderr, signal: stop }))
    },
  }
}

async function unitTarget({ spec, status }: VolumeBackup, host: Host, signal: AbortSignal): Promise<Target> {
  const { name } = spec.source
  const unit = await host.client.get(Unit, name, { signal })
  if (host.driver.kind !== 'system') throw new Error(`${host.name} does not run its units with the system's systemd`)
  const directories = await resolveAll(
    stateDirectories(unit).map((path) => join(STATE_ROOT, path)),
    host,
  )
  const series = await identifyState(directories, host)
  if (status?.copy) await requireCopyInPlace(status.copy.name, host)
  return {
    directories,
    series,
    checkNotReplaced: async () => {
      const current = await identifyState(directories, host).catch(() => undefined)
      if (current !== series) throw new Error(REPLACED)
    },
    findWriters: async () => {
      const show = ['show', '-p', 'ControlGroup,WatchdogUSec', '--', unit.spec.unitName ?? name]
      const properties = await runOrThrow('systemctl', show, { signal })
      const [group, watchdog] = [/^ControlGroup=(.+)/m, /^WatchdogUSec=(.+)/m].map((line) => line.exec(properties)?.[1])
      // A unit that uses "docker run" has its processes in Docker's cgroups.
      const containers = await findContainers(directories, [], host, signal)
      return {
        freezerFiles: [
          ...containers.freezerFiles,
          ...(group ? [v2Freezer(group) ?? (await moveToV1Freezer(group))] : []),
        ],
        probeTargets: [name],
        maxPauseMs: WATCHDOG_SHARE * durationOr(watchdog?.replace(/in| /g, ''), 0) || containers.maxPauseMs,
      }
    },
    dump: async ({ command }, output, stop) => {
      const { child, kill } = runCommand({ kind: 'system', command: [...FAIL_ON_SIGNAL, ...command], stdin: false })
      const { stderr, check } = collectErrors()
      stop.addEventListener('abort', kill, { once: true })
      child.stdout?.pipe(output, { end: false })
      child.stderr?.pipe(stderr)
      check(await new Promise((resolve, reject) => child.once('error', reject).once('close', resolve)))
    },
  }
}

/** The record can be a minute old, and a bare mount point or a recreated directory must not be saved as the copy. */
async function requireCopyInPlace(copyName: string, { dataDir }: Host): Promise<void> {
  const entry = await readEntry(dataDir, copyName)
  // The controller has recorded this copy before the agent's upgrade.
  if (entry === undefined) return
  const { missing, suffix } = await locate(entry)
  if (missing) throw new Error(`${missing.message}; if the state was lost, run "flotilla volume restore"`)
  if (suffix) throw new Error(REPLACED)
}

/** A recreated directory may get the same inode, but not the same birth time. Device numbers change with a reboot. */
export async function identifyState(directories: readonly string[], { name }: Pick<Host, 'name'>): Promise<string> {
  const identities = await Promise.all(directories.toSorted().map(identifyDirectory))
  const lines = [name, ...identities].map((line) => `${line}\n`)
  return createHash('sha256').update(lines.join('')).digest('hex').slice(0, 32)
}

/** Existing series depend on this format, which is that of GNU's `stat --format '%i %.9W'`. */
async function identifyDirectory(path: string): Promise<string> {
  const { ino, birthtimeNs } = await stat(path, { bigint: true })
  return `${ino} ${formatBirthTime(birthtimeNs)}`
}

async function resolveAll(paths: readonly string[], { name }: Host): Promise<string[]> {
  for (const path of paths)
    await access(path).catch(() => {
      throw new Error(`${path} does not exist on ${name}; if it was lost, run "flotilla volume restore"`)
    })
  return Promise.all(paths.map((path) => realpath(path)))
}

/** The containers of the pods, and any other container that mounts one of the directories. */
function findContainers(
  directories: readonly string[],
  pods: readonly { readonly uid: string | undefined }[],
  { dockerSocket = DOCKER_SOCKET }: Host,
  signal: AbortSignal,
): Promise<Writers> {
  const isInside = (path: string) => directories.some((top) => `${path}/`.startsWith(`${top}/`))
  const isWriter = ({ Labels, Mounts }: Docker.ContainerInfo) =>
    pods.some(({ uid }) => uid === Labels[LABEL.uid]) || Mounts.some(({ Source, RW }) => RW && isInside(Source))
  return withDeadline(signal, DOCKER_TIMEOUT_MS, async () => {
    const writers = { freezerFiles: [] as string[], probeTargets: [] as string[], maxPauseMs: Number.POSITIVE_INFINITY }
    if (!existsSync(dockerSocket)) return writers
    const { docker } = await openEngine(dockerSocket)
    // A stopped Docker may leave its socket. Writers that are missed here are detected at the end of the pause.
    for (const { Id } of (await docker.listContainers().catch(() => [])).filter(isWriter)) {
      const details = await docker
        .getContainer(Id)
        .inspect()
        .catch(() => undefined)
      const cgroup = parseProcCgroup(readTextOrEmpty(`/proc/${details?.State.Pid}/cgroup`))
      const [v2, v1] = [cgroup('unified'), cgroup('freezer')].map((path) => {
        const depth = path?.split('/').findIndex((segment) => segment.includes(Id)) ?? -1
        return depth < 0 ? undefined : path?.split('/', depth + 1).join('/')
      })
      const file = (v2 && v2Freezer(v2)) ?? (v1 && join(CGROUPS, 'freezer', v1, 'freezer.state'))
      if (file) writers.freezerFiles.push(file)
      writers.probeTargets.push(Id)
    }
    return writers
  })
}

function v2Freezer(group: string): string | undefined {
  return [CGROUPS, join(CGROUPS, 'unified')].map((root) => join(root, group, 'cgroup.freeze')).find(existsSync)
}

/** systemd does not use the v1 freezer, so the unit gets a cgroup there. */
async function moveToV1Freezer(group: string): Promise<string> {
  const directory = join(CGROUPS, 'freezer', group)
  await mkdir(directory, { recursive: true })
  for (const pid of readTextOrEmpty(join(CGROUPS, 'systemd', group, 'cgroup.procs')).match(/\d+/g) ?? [])
    await writeFile(join(directory, 'cgroup.procs'), pid).catch(() => {}) // the process has exited
  return join(directory, 'freezer.state')
}

function collectErrors() {
  let text = ''
  const write = (chunk: Buffer, _: unknown, done: () => void): void => {
    text = (text + chunk.toString()).slice(-MAX_ERROR_CHARS)
    done()
  }
  const check = (code: unknown): void => {
    if (code !== 0) throw new Error(`the dump command exited with code ${code}: ${text.trim() || 'no error output'}`)
  }
  return { stderr: new Writable({ write }), check }
}
