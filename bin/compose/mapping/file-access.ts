/**
 * Chooses the owners and modes of uploaded files. Docker shows those of the host, but whoever happens to own a checkout
 * must not restart a service, or lock it out of its files. Pure.
 */
import { posix } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { type FileAccess, isOwnerId } from '../../../crds/kubernetes/docker-mounts.ts'
import type { ComposeFileReference } from '../schema.ts'
import { type ServiceContext, useDockerContainers } from './context.ts'
import type { LocalEntry, LocalFile } from './input.ts'
import { displayPath } from './project-paths.ts'

export interface Upload {
  readonly key: 'volumes' | 'secrets' | 'configs'
  readonly source: string
  readonly target: string
  readonly files: readonly LocalFile[]
  /** Set for a secret or config. */
  readonly reference?: ComposeFileReference
}

/** By path in the container: what a Secret's items cannot express. */
export type Owners = ReadonlyMap<string, FileAccess>

export const DEFAULT_DIRECTORY: FileAccess = { uid: 0, gid: 0, mode: 0o755 }
const READABLE = 0o444

export function planUpload(context: ServiceContext, upload: Upload): { files: LocalFile[]; owners: Owners } {
  const local = context.localPaths.get(upload.source)
  const owners = new Map<string, FileAccess>()
  for (const directory of (local?.type === 'directory' && local.directories) || []) {
    const access = chooseAccess(context, upload, directory, DEFAULT_DIRECTORY)
    if (!isDeepStrictEqual(access, DEFAULT_DIRECTORY)) owners.set(posix.join(upload.target, directory.path), access)
  }
  const files = upload.files.map((file) => {
    const access = chooseAccess(context, upload, file, ownedByRoot(widenMode(context, upload, file)))
    if (!isOwnedByRoot(access)) owners.set(posix.join(upload.target, file.path), access)
    warnOfChangedAccess(context, upload, file, access)
    return { ...file, mode: access.mode }
  })
  return { files, owners }
}

/** For a secret or config that does not come from a file. */
export function planDeclaredAccess(
  context: ServiceContext,
  key: Upload['key'],
  target: string,
  { uid = '', gid = '', mode = READABLE }: ComposeFileReference,
): { mode: number; owners?: Owners } {
  if (![uid, gid].every((id) => id === '' || isOwnerId(id)))
    context.report.warn(key, `the owner of ${target} is ignored; give "uid" and "gid" as numbers`)
  else {
    const access = { uid: Number(uid), gid: Number(gid), mode: mode & 0o777 }
    if (isOwnedByRoot(access)) return { mode: access.mode }
    if (useDockerContainers(context)) return { mode: access.mode, owners: new Map([[target, access]]) }
  }
  return { mode: (mode | READABLE) & 0o777 }
}

/** `fallback` is what version 0.4.0 deployed, and all that its agents support. */
function chooseAccess(context: ServiceContext, upload: Upload, entry: LocalEntry, fallback: FileAccess): FileAccess {
  const onHost = accessOnHost(entry)
  // Writing a secret with sudo says nothing about who is to read it.
  const isIncidental = entry.hasCheckoutOwner || (upload.key !== 'volumes' && isOwnedByRoot(onHost))
  const wanted = isIncidental ? chooseForCheckout(context, upload, entry, fallback) : onHost
  if (isDeepStrictEqual(wanted, fallback)) return fallback
  const isEquivalent = isOwnedByRoot(wanted) && !isPrivate(wanted)
  const isSupported = isEquivalent ? context.fleet.hasDockerContainers : useDockerContainers(context)
  return isSupported ? wanted : fallback
}

function chooseForCheckout(
  context: ServiceContext,
  upload: Upload,
  entry: LocalEntry,
  fallback: FileAccess,
): FileAccess {
  const user = findNumericUser(context)
  // Root may hide a file of a mounted directory from the service, whereas a secret is always meant for it.
  const isHidden = entry.ownerId === 0 && upload.key === 'volumes'
  // A container that starts as root may switch to another user.
  if (isPrivate(entry) && user !== undefined && user.uid !== 0 && !isHidden) return { ...user, mode: entry.mode }

  // Only the image knows who reads the file, so the access that works today stays.
  const deployed = findDeployed(context, upload, entry)
  if (isDeepStrictEqual(deployed, fallback)) return fallback
  if (!isPrivate(entry)) return ownedByRoot(entry.mode)
  return deployed !== undefined && isPrivate(deployed) ? { ...deployed, mode: entry.mode } : accessOnHost(entry)
}

function findDeployed(
  { fleet, objectName }: ServiceContext,
  upload: Upload,
  entry: LocalEntry,
): FileAccess | undefined {
  return fleet.deployedFiles.get(objectName)?.get(posix.join(upload.target, entry.path))
}

/** The mode that lets the service read a copy that belongs to root. */
function widenMode({ service }: ServiceContext, { reference, files }: Upload, { mode }: LocalFile): number {
  if (reference !== undefined) {
    if (reference.mode === undefined) return mode & 0o100 ? 0o555 : READABLE
    const hasOtherOwner = [reference.uid, reference.gid].some((id = '0') => id !== '0')
    return (reference.mode | (hasOtherOwner ? READABLE : 0)) & 0o777
  }
  const [user = ''] = (service.user ?? '').split(':')
  const needsOwner = !['', '0', 'root'].includes(user) && files.some((file) => file.ownerId !== 0 && isPrivate(file))
  return needsOwner ? mode | ((mode >> 6) & 0o005) : mode
}

function warnOfChangedAccess(context: ServiceContext, upload: Upload, file: LocalFile, access: FileAccess): void {
  if (!isPrivate(file)) return
  const user = findNumericUser(context)
  const warn = (readers: string, remedy: string): void =>
    context.report.warn(
      upload.key,
      `${readers} can read private files of ${displayPath(context, upload.source)}; ${remedy}`,
    )
  if (user === undefined) {
    const remedy = 'to make the service their owner, set "user" to its numeric ID'
    const deployed = findDeployed(context, upload, file)
    if (!isPrivate(access)) warn('every user in the container', remedy)
    else if (access.uid === 0 && file.ownerId !== 0) warn('only root', remedy)
    else if (deployed !== undefined && !isPrivate(deployed))
      warn(
        `from now on, only the owner ${access.uid}:${access.gid}`,
        'if the image has another user, change their owner',
      )
  } else if (user.uid !== 0 && access.uid !== user.uid && (access.mode & 0o044) === 0)
    warn(`only the user ${access.uid}`, `if the service needs them, change their owner to ${user.uid}`)
}

/** Undefined if only the image knows the ID. */
function findNumericUser({ service }: ServiceContext): Omit<FileAccess, 'mode'> | undefined {
  const [user = '', group = ''] = (service.user ?? '').split(':').map((name) => (name === 'root' ? '0' : name))
  return isOwnerId(user) ? { uid: Number(user), gid: isOwnerId(group) ? Number(group) : 0 } : undefined
}

function accessOnHost({ ownerId, groupId, mode }: LocalEntry): FileAccess {
  return { uid: ownerId, gid: groupId, mode }
}

function ownedByRoot(mode: number): FileAccess {
  return { uid: 0, gid: 0, mode }
}

function isOwnedByRoot({ uid, gid }: FileAccess): boolean {
  return uid === 0 && gid === 0
}

/** Whether its owner may read or execute it, and others may not. */
function isPrivate({ mode }: { readonly mode: number }): boolean {
  return ((mode >> 6) & ~mode & 0o005) !== 0
}
