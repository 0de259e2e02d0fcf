/** The values of the annotations TMPFS and FILE_OWNERS. Both are JSON objects whose keys are paths in the container. */
import type { Annotated } from '../keys/json/key.ts'
import { FileOwnersJson, TmpfsJson } from '../keys/json/workloads.ts'

export interface FileAccess {
  readonly uid: number
  readonly gid: number
  readonly mode: number
}

/** Under Docker, a VPN needs no privileges to use it. */
export const TUN_DEVICE = '/dev/net/tun'

/** Docker also takes options such as `bind` and `shared`, which would reach beyond the container. */
const TMPFS_OPTIONS = [
  /^(?:ro|rw|defaults|a?sync|(?:no)?(?:exec|suid|dev|atime|diratime|relatime|strictatime))$/,
  /^(?:size|nr_inodes|nr_blocks)=\d{1,15}[kmgKMG]?$/,
  /^(?:size=\d{1,3}%|mode=0?[0-7]{1,4}|[ug]id=\d{1,10})$/,
]
const MAX_ID = 2 ** 32 - 2

export function isTmpfsOption(option: string): boolean {
  return TMPFS_OPTIONS.some((pattern) => pattern.test(option))
}

export function isOwnerId(text: string): boolean {
  return /^\d+$/.test(text) && Number(text) <= MAX_ID
}

function areTmpfsOptions(text: string): boolean {
  return text === '' || text.split(',').every(isTmpfsOption)
}

/** Three digits leave no room for setuid or setgid. */
function isFileAccess(text: string): boolean {
  const [uid = '', gid = '', ...rest] = text.split(':')
  return isOwnerId(uid) && isOwnerId(gid) && /^[0-7]{3}$/.test(rest.join(':'))
}

/** Undefined for an invalid value. The agent checks too, because an older server stores anything. */
function listValidEntries(
  byPath: Readonly<Record<string, string>> | undefined,
  isValid: (text: string) => boolean,
): [path: string, text: string][] | undefined {
  return byPath && Object.values(byPath).every(isValid) ? Object.entries(byPath) : undefined
}

export function checkTmpfs(value: string): string | undefined {
  if (listValidEntries(TmpfsJson.parse(value), areTmpfsOptions)) return undefined
  return 'must be a JSON object of paths and tmpfs options, such as {"/run":"size=1m,mode=755"}'
}

export function checkFileOwners(value: string): string | undefined {
  if (listValidEntries(FileOwnersJson.parse(value), isFileAccess)) return undefined
  return 'must be a JSON object of paths and UID:GID:MODE without special bits, such as {"/etc/key":"999:999:600"}'
}

export function readTmpfsOptions(pod: Annotated): Map<string, string> {
  return new Map(listValidEntries(TmpfsJson.read(pod), areTmpfsOptions))
}

export function readFileOwners(pod: Annotated): Map<string, FileAccess> {
  const owners = new Map<string, FileAccess>()
  for (const [path, text] of listValidEntries(FileOwnersJson.read(pod), isFileAccess) ?? []) {
    const [uid, gid, mode = ''] = text.split(':')
    owners.set(path, { uid: Number(uid), gid: Number(gid), mode: Number.parseInt(mode, 8) })
  }
  return owners
}

export function formatFileAccess({ uid, gid, mode }: FileAccess): string {
  return `${uid}:${gid}:${mode.toString(8).padStart(3, '0')}`
}
