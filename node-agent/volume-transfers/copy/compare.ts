/** Compares the manifest of a copy with that of its source. Pure. */
import type { TreePath } from './file-queries.ts'
import { comparePaths, type ManifestEntry } from './manifest.ts'

export interface Difference {
  readonly path: TreePath
  /** Completes a sentence about the copied entry, such as "has different content". */
  readonly problem: string
  /** Undefined if the copy lacks the entry. */
  readonly copied?: ManifestEntry
}

export const DIFFERENT_CONTENT = 'has different content'
const NS_PER_SECOND = 1_000_000_000n

/** Both manifests must be in the order of `comparePaths`. */
export async function* findDifferences(
  source: AsyncIterable<ManifestEntry>,
  copy: AsyncGenerator<ManifestEntry>,
): AsyncGenerator<Difference> {
  const nextCopied = async (): Promise<ManifestEntry | undefined> => (await copy.next()).value
  const surplus = (copied: ManifestEntry): Difference => ({
    path: copied.path,
    problem: 'is not in the source',
    copied,
  })
  try {
    let copied = await nextCopied()
    for await (const original of source) {
      const { path } = original
      for (; copied && comparePaths(copied.path, path) < 0; copied = await nextCopied()) yield surplus(copied)
      if (copied?.path !== path) {
        yield { path, problem: 'is missing' }
        continue
      }
      const problem = compareEntries(original, copied)
      if (problem) yield { path, problem, copied }
      copied = await nextCopied()
    }
    for (; copied; copied = await nextCopied()) yield surplus(copied)
  } finally {
    await copy.return(undefined)
  }
}

function compareEntries(original: ManifestEntry, copied: ManifestEntry): string | undefined {
  if (original.mode !== copied.mode) return 'has a different type or mode'
  if (original.owner !== copied.owner) return 'has a different owner'
  if (original.hardLinkTo !== copied.hardLinkTo) return 'has different hard links'
  if (original.target !== copied.target) return 'has a different target'
  if (original.size !== copied.size) return 'has a different size'
  if (copied.contentHash !== undefined && original.contentHash !== copied.contentHash) return DIFFERENT_CONTENT
  if (!isSameTime(BigInt(original.mtimeNs), BigInt(copied.mtimeNs))) return 'has a different modification time'
  const hasAttributes = original.attributesHash !== undefined && copied.attributesHash !== undefined
  if (hasAttributes && original.attributesHash !== copied.attributesHash)
    return 'has different ACLs or extended attributes'
  return undefined
}

/** Some file systems store only whole seconds. */
function isSameTime(originalNs: bigint, copiedNs: bigint): boolean {
  return copiedNs === originalNs || copiedNs === originalNs - (originalNs % NS_PER_SECOND)
}
