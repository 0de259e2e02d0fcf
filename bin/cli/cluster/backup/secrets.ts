/**
 * Keys involved in a backup: the control plane's keys, which it may contain, and its encryption key.
 *
 * `<data-dir>/pki` lets another host take over without new credentials for agents and users. The CA key can impersonate
 * anyone, so it is read only from the server's disk, never through the API.
 */
import { createPrivateKey } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { openPki } from '../../../../api-server/auth/pki.ts'
import {
  encodeWrappedRecord,
  ForeignCaError,
  KEY_RECORD,
  readRecord,
  withNewKey,
} from '../../../../api-server/store/sealed/record.ts'
import { withSecretKeys } from '../../../../api-server/store/sealed/sealed.ts'
import type { KeyValue, SnapshotContent, SnapshotSource, StoredFile } from '../../../../api-server/store/store.ts'
import { writeDurable } from '../../../../lib/os/durable-file.ts'

const DIRECTORY = 'pki'
const AUTHORITY = 'ca.key'
/** There are two during a CA rotation. */
const AUTHORITIES = [AUTHORITY, 'old-ca.key']
const NAME = /^[\w.-]+\.(?:key|crt)$/

/** Throws if the keys are missing or unreadable. */
export async function readPki(dataDir: string): Promise<StoredFile[]> {
  const directory = join(dataDir, DIRECTORY)
  try {
    const names = (await readdir(directory)).filter((name) => NAME.test(name)).sort()
    if (!names.includes(AUTHORITY)) throw new Error(`${join(directory, AUTHORITY)} does not exist`)
    return await Promise.all(
      names.map(async (name) => ({ path: `${DIRECTORY}/${name}`, content: await readFile(join(directory, name)) })),
    )
  } catch (error) {
    throw new Error(
      `cannot read the control plane keys (${messageOf(error)}): run --with-pki on the server's host, as its user, with its --data-dir`,
      { cause: error },
    )
  }
}

/** The CA keys among the files, PEM, the newest first. */
export function authorityKeysIn(files: readonly StoredFile[]): string[] {
  const found = AUTHORITIES.flatMap((name) => files.find(({ path }) => path === `${DIRECTORY}/${name}`) ?? [])
  return found.map(({ content }) => Buffer.from(content).toString())
}

/** Refuses to replace different keys, which agents and kubeconfigs may rely on, unless forced. */
export async function checkPki(files: readonly StoredFile[], dataDir: string, force: boolean): Promise<void> {
  const authority = files.find(({ path }) => path === `${DIRECTORY}/${AUTHORITY}`)
  const present = join(dataDir, DIRECTORY, AUTHORITY)
  if (authority === undefined || force || !existsSync(present)) return
  if (!(await readFile(present)).equals(authority.content))
    throw new Error(
      `${join(dataDir, DIRECTORY)} contains the keys of another control plane: restore into another --data-dir, or pass --force to replace them`,
    )
}

export async function writePki(files: readonly StoredFile[], dataDir: string): Promise<void> {
  const directory = join(dataDir, DIRECTORY)
  if (files.length === 0) return
  await mkdir(directory, { recursive: true, mode: 0o700 })
  await chmod(directory, 0o700)
  // Write the CA key last, because its presence marks the directory as complete.
  const ordered = files.toSorted((a, b) => Number(a.path.endsWith(AUTHORITY)) - Number(b.path.endsWith(AUTHORITY)))
  for (const { path, content } of ordered) {
    const name = path.slice(DIRECTORY.length + 1)
    if (!path.startsWith(`${DIRECTORY}/`) || !NAME.test(name))
      throw new Error(`the backup contains an unexpected file: ${path}`)
    await writeDurable(join(directory, name), Buffer.from(content).toString(), 0o600)
  }
}

// The data keys for Secrets are wrapped with the CA key in the store, but unwrapped in a backup.

/**
 * Reads a whole store without its server. `keysFile` is the CA key and defaults to the one in the data directory.
 * Throws if it cannot unwrap the data keys.
 */
export async function readStoreContent(
  store: SnapshotSource,
  { keys: keysFile, dataDir }: { readonly keys?: string; readonly dataDir?: string },
  signal: AbortSignal,
): Promise<SnapshotContent> {
  const own = dataDir === undefined ? [] : AUTHORITIES.map((name) => join(dataDir, DIRECTORY, name)).filter(existsSync)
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
  const restored = authorityKeysIn(files)
  const authorityKeys = restored.length > 0 ? restored : (await openPki(dataDir)).authorityKeys()
  return (item) => {
    if (item.key !== KEY_RECORD) return item
    return { ...item, value: encodeWrappedRecord(withNewKey(readRecord(item.value, authorityKeys)), authorityKeys) }
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

// The backup key comes from a file or the environment, never from an argument, which `ps` would show.

export const PASSPHRASE_VARIABLE = 'FLOTILLA_BACKUP_PASSPHRASE'

const MIN_BYTES = 12

/** Undefined if neither is set. Throws if the key is too short. */
export async function readBackupKey(
  keyFile: string | undefined,
  env: Readonly<Record<string, string | undefined>>,
): Promise<Uint8Array | undefined> {
  const passphrase = env[PASSPHRASE_VARIABLE]
  if (keyFile === undefined && !passphrase) return undefined
  const bytes = keyFile === undefined ? Buffer.from(passphrase ?? '') : await readFile(keyFile)
  const secret = withoutLineEnd(bytes)
  if (secret.length >= MIN_BYTES) return secret
  throw new Error(
    `${keyFile ?? PASSPHRASE_VARIABLE} is too short for a key (${secret.length} of at least ${MIN_BYTES} bytes): generate one with openssl rand -base64 32 > key`,
  )
}

/** Makes a file written by `echo` or an editor equivalent to the variable. */
function withoutLineEnd(bytes: Buffer): Buffer {
  const end = bytes.at(-1) === 0x0a ? (bytes.at(-2) === 0x0d ? 2 : 1) : 0
  return bytes.subarray(0, bytes.length - end)
}
