import type { ImageRecord } from '../../lib/domain/images/recovery.ts'
import { looseJson } from '../records/formats.ts'
import { openRecord } from '../records/store.ts'

export interface StoredImage {
  /** As in a LoadedImage. */
  readonly id: string
  /** Docker's ID. It differs from `id` in the containerd image store, which uses the digest of a manifest. */
  readonly localId: string
  /** The names that stand for this image, as last read from the API server. */
  readonly references: readonly string[]
  /** See `readSourceDigests`. */
  readonly digests?: readonly string[] | undefined
  /** The LoadedImages of `references`, which a restored server may lack. */
  readonly records?: readonly ImageRecord[] | undefined
  /** When the image was loaded, until its LoadedImage has been seen. */
  readonly pendingSinceMs?: number | undefined
}

export interface Inventory {
  list(): readonly StoredImage[]
  findById(id: string): StoredImage | undefined
  findByReference(reference: string): StoredImage | undefined
  /** Calls must not overlap. Writes only if the list differs. */
  replace(images: readonly StoredImage[]): Promise<void>
}

/** A missing or damaged file counts as empty, so that all images are kept. */
export function openInventory(dataDir: string, onChange: () => void): Inventory {
  const file = openRecord(dataDir, 'loadedImages', looseJson<{ images?: readonly StoredImage[] }>())
  let current = file.readSync()?.images ?? []
  return {
    list: () => current,
    findById: (id) => current.find((image) => image.id === id),
    findByReference: (reference) => current.find(({ references }) => references.includes(reference)),
    replace: async (images) => {
      if (JSON.stringify(images) === JSON.stringify(current)) return
      await file.write({ images })
      current = images
      onChange()
    },
  }
}
