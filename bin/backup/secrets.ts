/**
 * Keys around a backup: those of the control plane, which it may hold, and the one that it is locked with.
 *
 * The control plane's keys and certificates (`<data-dir>/pki`) let another machine take over: agents and kubeconfigs go on as
 * they are. They never travel through the API: whoever has the authority's key can be anybody, so only who can read them on
 * the server's own disk can take them along.
 */
import { createPrivateKey } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, mkdir, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { openPki } from '../../api-server/auth/pki.ts'
import {
  ForeignAuthorityError,
  lockedRecord,
  RECORD,
  readRecord,
  succeeded,
} from '../../api-server/store/sealed/record.ts'
import { withSecretKeys } from '../../api-server/store/sealed/sealed.ts'
import type { KeyValue, SnapshotContent, SnapshotSource, StoredFile } from '../../api-server/store/store.ts'
import { writeDurable } from '../../lib/durable-file.ts'

const FOLDER = 'pki'
const AUTHORITY = 'ca.key'
/** While the authority is being replaced there are two. */
const AUTHORITIES = [AUTHORITY, 'old-ca.key']
const NAME = /^[\w.-]+\.(?:key|crt)$/

/** Throws a sentence where there are none, or none that may be read. */
export async function readPki(dataDir: string): Promise<StoredFile[]> {
  const folder = join(dataDir, FOLDER)
  try {
    const names = (await readdir(folder)).filter((name) => NAME.test(name)).sort()
    if (!names.includes(AUTHORITY)) throw new Error(`${join(folder, AUTHORITY)} is not there`)
    return await Promise.all(
      names.map(async (name) => ({ path: `${FOLDER}/${name}`, content: await readFile(join(folder, name)) })),
    )
  } catch (error) {
    throw new Error(
      `the keys of the control plane cannot be read (${messageOf(error)}): --with-pki works on the server's own machine, as its user, with its --data-dir`,
      { cause: error },
    )
  }
}

/** The CA keys among the files, PEM, the newest first. */
export function authorityKeysIn(files: readonly StoredFile[]): string[] {
  const found = AUTHORITIES.flatMap((name) => files.find(({ path }) => path === `${FOLDER}/${name}`) ?? [])
  return found.map(({ content }) => Buffer.from(content).toString())
}

/** Throws where other keys are there already, which agents and kubeconfigs may rely on, unless they may be replaced. */
export async function checkPki(files: readonly StoredFile[], dataDir: string, force: boolean): Promise<void> {
  const authority = files.find(({ path }) => path === `${FOLDER}/${AUTHORITY}`)
  const present = join(dataDir, FOLDER, AUTHORITY)
  if (authority === undefined || force || !existsSync(present)) return
  if (!(await readFile(present)).equals(authority.content))
    throw new Error(
      `${join(dataDir, FOLDER)} holds the keys of another control plane: restore into another --data-dir, or give --force to replace them`,
    )
}

export async function writePki(files: readonly StoredFile[], dataDir: string): Promise<void> {
  const folder = join(dataDir, FOLDER)
  if (files.length === 0) return
  await mkdir(folder, { recursive: true, mode: 0o700 })
  await chmod(folder, 0o700)
  // The authority comes last: with it the rest is believed.
  const ordered = files.toSorted((a, b) => Number(a.path.endsWith(AUTHORITY)) - Number(b.path.endsWith(AUTHORITY)))
  for (const { path, content } of ordered) {
    const name = path.slice(FOLDER.length + 1)
    if (!path.startsWith(`${FOLDER}/`) || !NAME.test(name))
      throw new Error(`the backup holds a file that none should: ${path}`)
    await writeDurable(join(folder, name), Buffer.from(content).toString(), 0o600)
  }
}

// The keys that Secrets are encrypted with lie in the store, locked with the authority's key; in a backup they lie open.

/**
 * Everything in a store that is read without its server. `keysFile` is the authority's key, which is looked for in the data
 * directory unless given. Throws a sentence where it is needed and is not the right one.
 */
export async function everythingOf(
  store: SnapshotSource,
  { keys: keysFile, dataDir }: { readonly keys?: string; readonly dataDir?: string },
  signal: AbortSignal,
): Promise<SnapshotContent> {
  const own = dataDir === undefined ? [] : AUTHORITIES.map((name) => join(dataDir, FOLDER, name)).filter(existsSync)
  const files = keysFile === undefined ? own : [keysFile]
  const authorityKeys = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const wrong = files.find((_, at) => !isPrivateKey(authorityKeys[at]))
  if (wrong !== undefined) throw new Error(`${wrong} is no private key in PEM`)
  return withSecretKeys(store, () => authorityKeys, { signal }).catch((error: unknown) => {
    if (!(error instanceof ForeignAuthorityError)) throw error
    const tried = files.length === 0 ? '' : `, and ${files.join(' and ')} cannot open them`
    const what = `the Secrets in this store are encrypted${tried}`
    throw new Error(`${what}: give --keys FILE, the pki/ca.key of a server that uses this store`, { cause: error })
  })
}

function isPrivateKey(pem = ''): boolean {
  try {
    return createPrivateKey(pem).asymmetricKeyType === 'ec'
  } catch {
    return false // the question was whether it is one
  }
}

/** Locks the keys in a backup for the authority that the data directory has, or will have by the backup's own files. */
export async function relocking(dataDir: string, files: readonly StoredFile[]): Promise<(item: KeyValue) => KeyValue> {
  const restored = authorityKeysIn(files)
  const authorityKeys = restored.length > 0 ? restored : (await openPki(dataDir)).authorityKeys()
  return (item) => {
    if (item.key !== RECORD) return item
    return { ...item, value: lockedRecord(succeeded(readRecord(item.value, authorityKeys)), authorityKeys) }
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

// What backups are locked with: a file's bytes, or a passphrase from the environment (never an argument, which `ps` shows).

export const PASSPHRASE_VARIABLE = 'FLOTILLA_BACKUP_PASSPHRASE'

const MIN_BYTES = 12

/** Undefined where there is neither. Throws a sentence for a key that protects nothing. */
export async function secretOf(
  keyFile: string | undefined,
  env: Readonly<Record<string, string | undefined>>,
): Promise<Uint8Array | undefined> {
  const passphrase = env[PASSPHRASE_VARIABLE]
  if (keyFile === undefined && !passphrase) return undefined
  const bytes = keyFile === undefined ? Buffer.from(passphrase ?? '') : await readFile(keyFile)
  const secret = withoutLineEnd(bytes)
  if (secret.length >= MIN_BYTES) return secret
  throw new Error(
    `${keyFile ?? PASSPHRASE_VARIABLE} is too short for a key (${secret.length} of at least ${MIN_BYTES} bytes): openssl rand -base64 32 > key makes a good one`,
  )
}

/** So that `echo` and an editor make the same key as the variable. */
function withoutLineEnd(bytes: Buffer): Buffer {
  const end = bytes.at(-1) === 0x0a ? (bytes.at(-2) === 0x0d ? 2 : 1) : 0
  return bytes.subarray(0, bytes.length - end)
}
