/**
 * Reads and restores the control plane's keys, which a backup may contain.
 *
 * `<data-dir>/pki` lets another host take over without new credentials for agents and users. The CA key can impersonate
 * anyone, so it is read only from the server's disk, never through the API.
 *
 * The data keys for Secrets are wrapped with the CA key in the store, but unwrapped in a backup.
 */
import { createPrivateKey } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { writeDurable } from '../../../lib/os/durable-file.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { openPki } from '../../pki/files.ts'
import {
  encodeWrappedRecord,
  ForeignCaError,
  KEY_RECORD,
  readRecord,
  withNewKey,
} from '../../store/encryption/record.ts'
import { withSecretKeys } from '../../store/encryption/sealed.ts'
import type { KeyValue, SnapshotContent, SnapshotSource, StoredFile } from '../../store/store.ts'
import { CA_KEY, CA_KEYS, extractCaKeys, PKI_DIRECTORY, PKI_FILE_NAME, readPkiFiles } from '../key-files.ts'

export interface CaKeyLocation {
  readonly keysFile: string | undefined
  readonly dataDir: string | undefined
}

/** Throws if the keys are missing or unreadable. */
export async function readPki(dataDir: string): Promise<StoredFile[]> {
  try {
    return await readPkiFiles(dataDir)
  } catch (error) {
    throw new Error(
      `cannot read the control plane keys (${errorMessage(error)}): run --with-pki on the server's host, as its user, with its --data-dir`,
      { cause: error },
    )
  }
}

/** Whether the data directory has another CA than the backup. */
export async function replacesCa(files: readonly StoredFile[], dataDir: string): Promise<boolean> {
  const authority = files.find(({ path }) => path === `${PKI_DIRECTORY}/${CA_KEY}`)
  const present = join(dataDir, PKI_DIRECTORY, CA_KEY)
  if (authority === undefined || !existsSync(present)) return false
  // An unreadable key may be the reason for the restore.
  const key = await readFile(present).catch(() => undefined)
  return !key?.equals(authority.content)
}

/** Refuses to replace different keys, which agents and kubeconfigs may rely on, unless forced. */
export async function checkPki(files: readonly StoredFile[], dataDir: string, force: boolean): Promise<void> {
  if (!force && (await replacesCa(files, dataDir)))
    throw new Error(
      `${join(dataDir, PKI_DIRECTORY)} contains the keys of another control plane: restore into another --data-dir, or pass --force to replace them`,
    )
}

export async function writePki(files: readonly StoredFile[], dataDir: string): Promise<void> {
  const directory = join(dataDir, PKI_DIRECTORY)
  if (files.length === 0) return
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await chmod(directory, 0o700)
  // Write the CA key last, because its presence marks the directory as complete.
  const ordered = files.toSorted((a, b) => Number(a.path.endsWith(CA_KEY)) - Number(b.path.endsWith(CA_KEY)))
  for (const { path, content } of ordered) {
    const name = path.slice(PKI_DIRECTORY.length + 1)
    if (!path.startsWith(`${PKI_DIRECTORY}/`) || !PKI_FILE_NAME.test(name))
      throw new Error(`the backup contains an unexpected file: ${path}`)
    await writeDurable(join(directory, name), Buffer.from(content).toString(), 0o600)
  }
}

/**
 * Reads a whole store without its server. `keysFile` is the CA key and defaults to the one in the data directory.
 * Throws if it cannot unwrap the data keys.
 */
export async function readStoreContent(
  store: SnapshotSource,
  { keysFile, dataDir }: CaKeyLocation,
  signal: AbortSignal,
): Promise<SnapshotContent> {
  const own = dataDir === undefined ? [] : CA_KEYS.map((name) => join(dataDir, PKI_DIRECTORY, name)).filter(existsSync)
  const files = keysFile === undefined ? own : [keysFile]
  const authorityKeys = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const wrong = files.find((_, at) => !isPrivateKey(authorityKeys[at]))
  if (wrong !== undefined) throw new Error(`${wrong} is not a PEM private key`)
  return withSecretKeys(store, () => authorityKeys, { signal }).catch((error: unknown) => {
    if (!(error instanceof ForeignCaError)) throw error
    const tried = files.length === 0 ? '' : `, and ${files.join(' and ')} cannot decrypt them`
    const what = `the Secrets in this store are encrypted${tried}`
    throw new Error(`${what}: pass --keys FILE, the pki/ca.key of a server that uses this store`, { cause: error })
  })
}

function isPrivateKey(pem = ''): boolean {
  try {
    return createPrivateKey(pem).asymmetricKeyType === 'ec'
  } catch {
    return false
  }
}

/** Wraps a backup's data keys with the CA key that the data directory will have after the restore. */
export async function createKeyRewrapper(
  dataDir: string,
  files: readonly StoredFile[],
): Promise<(item: KeyValue) => KeyValue> {
  const restored = extractCaKeys(files)
  const authorityKeys = restored.length > 0 ? restored : (await openPki(dataDir)).authorityKeys()
  return (item) => {
    if (item.key !== KEY_RECORD) return item
    return { ...item, value: encodeWrappedRecord(withNewKey(readRecord(item.value, authorityKeys)), authorityKeys) }
  }
}
