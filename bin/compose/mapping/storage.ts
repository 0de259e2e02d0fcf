/** Resolves each mount of a service to the storage behind it. Pure. */
import { posix } from 'node:path'
import { isTmpfsOption, TUN_DEVICE } from '../../../crds/kubernetes/docker-mounts.ts'
import { toObjectName } from '../../../lib/domain/compose/names.ts'
import type { ComposeFileReference, ComposeVolume } from '../schema.ts'
import type { ServiceContext } from './context.ts'
import { readVolumeExtension } from './extension.ts'
import { type Owners, planDeclaredAccess, planUpload } from './file-access.ts'
import type { Findings } from './findings.ts'
import type { LocalFile } from './input.ts'
import { listMounts, type MountWithOwner } from './mounts.ts'
import { displayPath, planProjectPath } from './project-paths.ts'

export interface ClaimStorage {
  readonly type: 'claim'
  readonly claimName: string
  /** What the file calls it, to detect two things with one claim name. */
  readonly origin: string
  /** Undefined for the default. */
  readonly size?: string | undefined
  readonly isExternal?: boolean | undefined
}

type UploadedFile = Pick<LocalFile, 'path' | 'content' | 'mode'>

export type Storage =
  | ClaimStorage
  | { readonly type: 'upload'; readonly isDirectory: boolean; readonly files: readonly UploadedFile[] }
  | { readonly type: 'secret'; readonly secretName: string; readonly key: string; readonly mode: number }
  | { readonly type: 'host'; readonly path: string }
  | { readonly type: 'nfs'; readonly server: string; readonly path: string }
  | { readonly type: 'memory'; readonly bytes: number | undefined }
  | { readonly type: 'scratch' }

export interface ResolvedMount {
  readonly storage: Storage
  readonly target: string
  readonly isReadOnly: boolean
  readonly subPath?: string | undefined
  readonly propagation?: string | undefined
  readonly fillsFromImage?: boolean | undefined
  readonly tmpfsOptions?: readonly string[] | undefined
  readonly owners?: Owners | undefined
}

/** The target that results from `a:/data`. */
const DRIVE_LETTER = /^\/[a-z]:\//i
const SIZE_FACTORS: Readonly<Record<string, number>> = { '': 1, k: 2 ** 10, m: 2 ** 20, g: 2 ** 30 }

/** A refused mount is left out. */
export function resolveMounts(context: ServiceContext, findings: Findings): ResolvedMount[] {
  const { service, project, name, report } = context
  for (const entry of service.volumes_from ?? [])
    if (entry.startsWith('container:')) report.refuse('volumes_from', `${entry} is not a service; mount a named volume`)
  const all = [
    ...(service.shm_size ? [memoryMount('/dev/shm', service.shm_size)] : []),
    ...(service.tmpfs ?? []).map((entry) => resolveTmpfs(context, entry)),
    ...listMounts(project, name).flatMap((mount) => resolveMount(context, mount, findings) ?? []),
    ...(service.configs ?? []).flatMap((reference) => resolveFile(context, 'config', reference, findings) ?? []),
    ...(service.secrets ?? []).flatMap((reference) => resolveFile(context, 'secret', reference, findings) ?? []),
    ...resolveDevices(context),
  ]
  const byTarget = new Map(all.map((mount) => [mount.target, mount]))
  return [...byTarget.values()].toSorted((first, second) => (first.target < second.target ? -1 : 1))
}

export function listClaims(mounts: readonly ResolvedMount[]): ClaimStorage[] {
  return mounts.flatMap(({ storage }) => (storage.type === 'claim' ? storage : []))
}

function resolveMount(context: ServiceContext, mount: MountWithOwner, findings: Findings): ResolvedMount | undefined {
  const { type, source, target, read_only: isReadOnly = false } = mount
  if (type === 'tmpfs') return resolveTmpfsMount(mount)
  if (type === 'bind') return resolveBind(context, mount)
  if (type !== 'volume') {
    context.report.refuse(
      'volumes',
      `the type ${type} is not supported; use a volume, bind or tmpfs mount at ${target}`,
    )
    return undefined
  }
  if (!source && DRIVE_LETTER.test(target)) {
    const cause = `Compose reads "${target.slice(1)}" as a Windows path, so the volume is not mounted and its data is not kept`
    context.report.warn('volumes', `${cause}; give the volume a name of at least two letters`)
  }
  const storage = source ? resolveNamedVolume(context, source, findings) : resolveAnonymousVolume(context, mount)
  const fillsFromImage = !mount.volume?.nocopy && (storage?.type === 'claim' || storage?.type === 'scratch')
  return storage && { storage, target, isReadOnly, subPath: mount.volume?.subpath, fillsFromImage }
}

function resolveBind(context: ServiceContext, mount: MountWithOwner): ResolvedMount | undefined {
  const { source: path = '', target, read_only: isReadOnly = false } = mount
  if (!context.project.relativeSources.has(path))
    return { storage: { type: 'host', path }, target, isReadOnly, propagation: mount.bind?.propagation }
  const plan = planProjectPath(context, mount, context.report)
  if (plan === undefined) return undefined
  if (plan.type === 'upload') {
    const { files, owners } = planUpload(context, { key: 'volumes', source: path, target, files: plan.files })
    return { storage: { ...plan, files }, target, isReadOnly: true, owners }
  }
  const storage = { type: 'claim', claimName: plan.claimName, origin: displayPath(context, plan.root) } as const
  return { storage, target, isReadOnly, subPath: posix.relative(plan.root, path) }
}

/** Compose keeps an anonymous volume when it recreates the container. */
function resolveAnonymousVolume({ project, report }: ServiceContext, { owner, target }: MountWithOwner): Storage {
  const { scale, deploy } = project.services[owner] ?? {}
  if ((scale ?? deploy?.replicas ?? 1) <= 1)
    return { type: 'claim', claimName: toObjectName(`${owner}-${target}`), origin: `${target} of ${owner}` }
  report.warn('volumes', `each replica's anonymous volume at ${target} is deleted with its pod`)
  return { type: 'scratch' }
}

function resolveNamedVolume({ project }: ServiceContext, key: string, findings: Findings): Storage | undefined {
  const volume = project.volumes[key] ?? {}
  const { name = key, driver = 'local', driver_opts: options = {}, external: isExternal } = volume
  const report = findings.about('volume', key)
  if (driver !== 'local') report.refuse('driver', `${driver} is not supported; remove it to use the machine's disk`)
  else if (Object.keys(options).length > 0) return resolveDriverOptions(volume, findings, key)
  const ownName = name === `${project.name}_${key}` ? key : name
  const { size } = readVolumeExtension(volume, report)
  return { type: 'claim', claimName: toObjectName(ownName), origin: `the volume ${ownName}`, size, isExternal }
}

/** The options may contain a password, so no message repeats them. */
function resolveDriverOptions(volume: ComposeVolume, findings: Findings, key: string): Storage | undefined {
  const { type = '', o: optionText = '', device = '' } = volume.driver_opts ?? {}
  const options = optionText.split(',')
  const report = findings.about('volume', key)
  if (type === 'tmpfs') {
    report.warn('driver_opts', 'each pod gets its own tmpfs, and only the option "size" is applied')
    return { type: 'memory', bytes: findSize(options) }
  }
  const separator = device.indexOf(':/')
  const address = options.find((option) => option.startsWith('addr='))?.slice('addr='.length)
  const server = address ?? device.slice(0, Math.max(0, separator))
  if (!type.startsWith('nfs') || server === '' || separator < 0) {
    const remedy = 'mount the file system on a machine, and use its absolute path'
    report.refuse('driver_opts', `only bind, tmpfs, and NFS with "addr=" and ":/PATH" are supported; ${remedy}`)
    return undefined
  }
  report.warn('driver_opts', 'NFS is mounted with default options, and is neither filled from the image nor backed up')
  return { type: 'nfs', server, path: device.slice(separator + 1) }
}

function memoryMount(target: string, bytes: number | undefined): ResolvedMount {
  return { storage: { type: 'memory', bytes }, target: posix.resolve('/', target), isReadOnly: false }
}

function resolveTmpfs({ report }: ServiceContext, entry: string): ResolvedMount {
  const [target = '', optionText = ''] = entry.split(':')
  const options = optionText.split(',').filter((option) => option !== '')
  const ignored = options.filter((option) => !isTmpfsOption(option))
  if (ignored.length > 0) report.warn('tmpfs', `${ignored.join(',')} is not supported, and is ignored at ${target}`)
  return { ...memoryMount(target, findSize(options)), tmpfsOptions: options.filter(isTmpfsOption) }
}

function resolveTmpfsMount({ target, tmpfs = {}, read_only: isReadOnly = false }: MountWithOwner): ResolvedMount {
  const { size, mode } = tmpfs
  const tmpfsOptions = [size ? `size=${size}` : [], mode ? `mode=${(mode & 0o7777).toString(8)}` : []].flat()
  return { ...memoryMount(target, size), isReadOnly, tmpfsOptions }
}

function findSize(options: readonly string[]): number | undefined {
  const [match] = options.flatMap((option) => [/^size=(\d+)([kmg]?)$/.exec(option.toLowerCase())].filter(Boolean))
  return match ? Number(match[1]) * (SIZE_FACTORS[match[2] ?? ''] ?? 1) : undefined
}

function resolveFile(
  context: ServiceContext,
  kind: 'secret' | 'config',
  reference: ComposeFileReference,
  findings: Findings,
): ResolvedMount | undefined {
  const { project, localPaths } = context
  const { source: key, uid, gid } = reference
  const { name = key, external, file, environment, content } = project[`${kind}s`][key] ?? {}
  const target = posix.resolve(kind === 'secret' ? '/run/secrets' : '/', reference.target ?? key)
  const mountFile = (storage: Storage, owners: Owners | undefined): ResolvedMount => ({
    storage,
    target,
    isReadOnly: true,
    owners,
  })
  const report = findings.about(kind, key)
  if (external || file === undefined) {
    const { mode, owners } = planDeclaredAccess(context, `${kind}s`, target, reference)
    if (external) return mountFile({ type: 'secret', secretName: toObjectName(name), key: name, mode }, owners)
    const text = environment === undefined ? (content ?? '') : project.variables.get(environment)
    if (text === undefined)
      report.refuse('environment', `the variable ${environment} is not set; set it, or add it to .env`)
    const files = [{ path: '', content: Buffer.from(text ?? ''), mode }]
    return mountFile({ type: 'upload', isDirectory: false, files }, owners)
  }
  const local = localPaths.get(file)
  if (local === undefined || !('files' in local)) {
    const problem = local?.type === 'unusable' ? local.problem : `does not exist or is an empty directory`
    report.refuse('file', `${displayPath(context, file)} ${problem}; name a readable file of at most 1 MiB`)
    return undefined
  }
  if ((uid ?? gid ?? reference.mode) !== undefined)
    report.warn('file', 'as in Compose, "uid", "gid" and "mode" do not apply to a file; use chown and chmod on it')
  const upload = { key: `${kind}s`, source: file, target, files: local.files, reference } as const
  const { files, owners } = planUpload(context, upload)
  return mountFile({ type: 'upload', isDirectory: local.type === 'directory', files }, owners)
}

/** Without privileges, the device cgroup would deny access to a mounted device. */
function resolveDevices({ service: { devices = [], privileged }, fleet, report }: ServiceContext): ResolvedMount[] {
  return devices.map((device) => {
    const [path = '', target] = typeof device === 'string' ? device.split(':') : [device.source, device.target]
    if (!privileged && !(path === TUN_DEVICE && fleet.hasDockerContainers))
      report.refuse('devices', 'only a privileged pod can use a device; add "privileged: true", or remove the key')
    if (!path.startsWith('/')) report.refuse('devices', `${path} is not supported; name the device by its path`)
    return { storage: { type: 'host', path }, target: target?.startsWith('/') ? target : path, isReadOnly: false }
  })
}
