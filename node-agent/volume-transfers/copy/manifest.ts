/** Describes every entry of a directory tree, so that two machines can compare their copies without rsync. */
import type { TreePath } from './file-queries.ts'

export interface ManifestEntry {
  readonly path: TreePath
  /** Includes the file type. */
  readonly mode: number
  readonly owner: string
  readonly mtimeNs: string
  readonly size?: number | undefined
  /** The target of a symbolic link, or the number of a device. */
  readonly target?: string | undefined
  /** The first entry with the same inode. Only that one has `contentHash`. */
  readonly hardLinkTo?: TreePath | undefined
  readonly contentHash?: string | undefined
  /** Undefined if the machine cannot read extended attributes. */
  readonly attributesHash?: string | undefined
}

export interface ManifestOptions {
  /** 16 random bytes in hex. Only manifests with the same key can be compared. */
  readonly hashKey: string
  /** Files whose inode was last changed before this time are not read, and get no `contentHash`. */
  readonly changedSinceNs?: string
}

/** Orders by bytes, except that the entries of a directory follow it directly. */
export function comparePaths(one: TreePath, other: TreePath): number {
  if (one === other) return 0
  return one.replaceAll('/', '\0') < other.replaceAll('/', '\0') ? -1 : 1
}
