/** Lists the mounts of a service as Docker would create them. Pure. */
import { posix } from 'node:path'
import { isWithin } from '../../../lib/domain/compose/names.ts'
import type { ComposeConfig, ComposeMount, ComposeVolume } from '../schema.ts'

type Definitions = Pick<ComposeConfig, 'services' | 'volumes'>

export interface MountWithOwner extends ComposeMount {
  /** The service that declares it, which differs for `volumes_from`. */
  readonly owner: string
}

/** Every machine has these, so they tie a service to none. */
const COMMON_PATHS = [
  '/etc/localtime',
  '/etc/timezone',
  '/etc/ssl/certs',
  '/usr/share/zoneinfo',
  '/lib/modules',
  '/usr/lib/modules',
  '/dev/net/tun',
  '/dev/fuse',
  '/dev/random',
  '/dev/urandom',
  '/dev/null',
  '/dev/shm',
  '/sys/fs/cgroup',
]

export function isMachineSpecific(path: string): boolean {
  return !COMMON_PATHS.some((common) => isWithin(path, common))
}

/** Expands `volumes_from`, and replaces a volume that is an alias of a path with a bind mount. Paths are normalized. */
export function listMounts(project: Definitions, name: string, visited: readonly string[] = []): MountWithOwner[] {
  const service = project.services[name]
  if (service === undefined || visited.includes(name)) return []
  const inherited = (service.volumes_from ?? []).flatMap((entry) => {
    const [other = '', mode] = entry.split(':')
    const mounts = listMounts(project, other, [...visited, name]).filter(({ type }) => type !== 'tmpfs')
    return mode === 'ro' ? mounts.map((mount) => ({ ...mount, read_only: true })) : mounts
  })
  const own = (service.volumes ?? []).map((mount) => ({ ...resolveAlias(project, mount), owner: name }))
  const normalized = [...inherited, ...own].map((mount) => ({ ...mount, target: posix.resolve('/', mount.target) }))
  return [...new Map(normalized.map((mount) => [mount.target, mount])).values()]
}

function resolveAlias(project: Definitions, mount: ComposeMount): ComposeMount {
  const { type, source = '' } = mount
  const path = type === 'bind' ? source : type === 'volume' ? findBoundPath(project.volumes[source]) : undefined
  if (path === undefined) return mount
  const fullPath = posix.join(path, mount.volume?.subpath ?? '')
  return { ...mount, type: 'bind', source: path.startsWith('/') ? posix.resolve(fullPath) : fullPath }
}

function findBoundPath(volume: ComposeVolume | undefined): string | undefined {
  const { o: options = '', device } = volume?.driver_opts ?? {}
  return options.split(',').some((option) => option === 'bind' || option === 'rbind') ? device : undefined
}

export function listBindSources(project: Definitions): string[] {
  const mounts = Object.keys(project.services).flatMap((name) => listMounts(project, name))
  return [...new Set(mounts.flatMap(({ type, source }) => (type === 'bind' && source) || []))]
}
