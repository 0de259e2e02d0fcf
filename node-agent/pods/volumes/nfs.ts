/** Mounts NFS exports with the host's `mount.nfs`, once per pod and volume. */
import { mkdir, readFile } from 'node:fs/promises'
import { isIPv6 } from 'node:net'
import { run } from '../../../lib/os/command.ts'
import { installAdvice } from '../../../lib/os/install-advice.ts'
import { requireResponsive } from './responsive.ts'
import { shimOf, stagingPath } from './sub-path.ts'

export interface NfsExport {
  readonly server: string
  readonly path: string
  readonly readOnly?: boolean | undefined
  readonly mountOptions?: readonly string[] | undefined
}

interface MountTarget {
  readonly uid: string
  readonly volumeName: string
  /** The process of the pod's running sandbox. */
  readonly sandboxPid: number
}

const MOUNT = { timeoutMs: 60_000, what: 'mount.nfs' }
/** The shell's and nsenter's exit status for a missing program. */
const NOT_FOUND = 127

/** Returns the mount point, which is removed together with the pod's subPath mounts. */
export async function mountNfs(source: NfsExport, { uid, volumeName, sandboxPid }: MountTarget): Promise<string> {
  // Container names have no underscore, so this cannot be the name of a subPath mount.
  const target = await stagingPath(uid, `nfs_${volumeName}`)
  const shim = await shimOf(sandboxPid)
  if ((await readFile(`/proc/${shim}/mountinfo`, 'utf8')).includes(` ${target} `)) {
    await requireResponsive(target)
    return target
  }
  await mkdir(target, { recursive: true })
  const command = ['mount.nfs', ...nfsArguments(source, target)]
  const { code, stderr } = await run('nsenter', [`--mount=/proc/${shim}/ns/mnt`, '--', ...command], MOUNT)
  if (code === NOT_FOUND) throw new Error(`this machine has no NFS client; ${installAdvice('nfs-common')} on it`)
  if (code !== 0) throw new Error(`cannot mount ${source.server}:${source.path}: ${stderr.trim()}`)
  return target
}

/** The agent retries with backoff and reports each failure, so `mount.nfs` tries only once. */
function nfsArguments({ server, path, readOnly, mountOptions = [] }: NfsExport, target: string): string[] {
  if (server.startsWith('-')) throw new Error(`${JSON.stringify(server)} is not a host name or an IP address`)
  const options = ['retry=0', 'nosuid', 'nodev', ...mountOptions, ...(readOnly ? ['ro'] : [])]
  return [`${isIPv6(server) ? `[${server}]` : server}:${path}`, target, '-n', '-o', options.join()]
}
