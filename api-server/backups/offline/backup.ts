/** Writes a manual backup. */

import { stat } from 'node:fs/promises'
import { resolve } from 'node:path'
import { writeSnapshot } from '../../store/snapshot/file.ts'
import type { StoredFile } from '../../store/store.ts'
import { type BackupCounts, countItems } from './counts.ts'
import type { Source } from './sources.ts'
import { verifyKeysMatch } from './verify-keys.ts'

export interface BackupSummary extends BackupCounts {
  readonly file: string
  readonly from: string
  /** The store's identifier, assigned when it was created. */
  readonly store?: string | undefined
  /** The store revision, in decimal. */
  readonly revision: string
  readonly bytes: number
  readonly encrypted: boolean
  readonly pki: boolean
}

interface BackupOptions {
  /** The control plane's keys to include, and the data directory that they were read from. */
  readonly pki: { readonly files: readonly StoredFile[]; readonly dataDir: string } | undefined
  /** Encrypts the file. */
  readonly secret: Uint8Array | undefined
  readonly signal: AbortSignal
}

/** Rejects without writing the file if the keys belong to another fleet than the source. */
export async function writeBackup(file: string, source: Source, options: BackupOptions): Promise<BackupSummary> {
  const { pki, secret, signal } = options
  const { content, from, isInDataDir = false } = source
  const files = pki?.files ?? []
  const checked = pki ? verifyKeysMatch(content.items, { ...pki, from, isSameDirectory: isInDataDir }) : content.items
  const { items, tally } = countItems(checked)
  await writeSnapshot(file, { ...content, items, files }, { signal, ...(secret && { secret }) })
  const { size } = await stat(file)
  return {
    file: resolve(file),
    from,
    revision: String(content.revision),
    bytes: size,
    ...tally(),
    store: content.store,
    encrypted: secret !== undefined,
    pki: files.length > 0,
  }
}
