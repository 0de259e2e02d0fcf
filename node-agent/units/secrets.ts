/**
 * Watches the Secrets that units reference and stores them encrypted. Plaintext exists only in this process and, while
 * a service runs, in its memory-backed $CREDENTIALS_DIRECTORY.
 *
 * Encryption uses the host key (/var/lib/systemd/credential.secret), which systemd creates on first use. The TPM is not
 * used, because a firmware update must not prevent services from starting.
 */
import { createHash } from 'node:crypto'
import { Secret } from '../../crds/kubernetes/index.ts'
import { limiter } from '../../lib/async/limiter.ts'
import { isProgramMissing, run } from '../../lib/os/command.ts'
import { type ObjectWatcherOptions, valueAt, watchObjectsByName } from '../object-watcher.ts'
import { TEXT } from '../records/formats.ts'
import { openRecords } from '../records/store.ts'
import type { Sources } from './render.ts'

interface SecretsOptions extends Omit<ObjectWatcherOptions<typeof Secret>, 'kind' | 'onReceive'> {
  readonly blobs: CredentialBlobs
  readonly encrypt: Encrypt
}

export interface Secrets {
  /** Watches exactly these Secrets and deletes the blobs of all others. */
  retainOnly(uses: ReadonlyMap<string, readonly SecretUse[]>): void
  /** When `online`, waits for the server's response; otherwise uses the stored blob. */
  key(use: SecretUse, online: boolean): ReturnType<Sources['secretKey']>
}

const MAX_CONCURRENCY = 4

export function watchSecrets(options: SecretsOptions): Secrets {
  const { blobs, log } = options
  const encrypted = encryptedSecrets(options)
  let wanted: ReadonlyMap<string, readonly SecretUse[]> = new Map()
  const following = watchObjectsByName({
    ...options,
    kind: Secret,
    onReceive: async (name, object) => {
      if (object !== undefined)
        await Promise.all((wanted.get(name) ?? []).map((use) => encrypted.onReceive(use, object)))
    },
  })
  return {
    retainOnly(uses) {
      wanted = uses
      following.retainOnly(new Set(uses.keys()))
      for (const name of uses.keys()) following.reprocess(name)
      encrypted
        .retainOnly([...uses.values()].flat())
        .catch((error) => log.warn({ err: error }, 'failed to remove unused credential'))
    },
    key(use, online) {
      const known = following.get(use.secret)
      const path = { blobPath: blobs.pathOf(use) }
      if (!known.isSynced) {
        if (blobs.has(use) && (!online || known.error !== undefined)) return path
        const failure = encrypted.failure(use)
        if (failure !== undefined) return { absent: 'not-encrypted', why: failure }
        return { absent: 'unknown', ...(known.error === undefined ? {} : { why: known.error }) }
      }
      if (known.object === undefined) return { absent: 'no-object' }
      if (valueAt(known.object.data, use.key) === undefined) return { absent: 'no-key' }
      return encrypted.holds(use, known.object) ? path : { absent: 'unknown' }
    },
  }
}

/** Encrypts each use once per version and agent run: nothing on disk may reveal whether a value is unchanged. */
function encryptedSecrets({ blobs, encrypt, signal }: SecretsOptions) {
  const limit = limiter(MAX_CONCURRENCY)
  const versions = new Map<string, string>()
  const failures = new Map<string, string>()
  const holds = (use: SecretUse, object: Readonly<Secret>) => versions.get(useId(use)) === versionOf(object)
  return {
    holds,
    /** The last encryption error. */
    failure: (use: SecretUse) => failures.get(useId(use)),
    async onReceive(use: SecretUse, object: Readonly<Secret>): Promise<void> {
      const value = valueAt(object.data, use.key)
      if (value === undefined || holds(use, object)) return
      try {
        await blobs.put(use, await limit(() => encrypt(use.credential, Buffer.from(value, 'base64'), signal)))
      } catch (error) {
        failures.set(useId(use), (error as Error).message)
        throw error
      }
      failures.delete(useId(use))
      versions.set(useId(use), versionOf(object))
    },
    async retainOnly(uses: readonly SecretUse[]): Promise<void> {
      const ids = new Set(uses.map(useId))
      for (const byUse of [versions, failures]) for (const id of byUse.keys()) if (!ids.has(id)) byUse.delete(id)
      await blobs.retainOnly(uses)
    },
  }
}

function versionOf({ metadata }: Readonly<Secret>): string {
  return `${metadata.uid} ${metadata.resourceVersion}`
}

/** A key of a Secret, and the credential name under which a service reads it. */
export interface SecretUse {
  readonly secret: string
  readonly key: string
  readonly credential: string
}

export function useId({ secret, key, credential }: SecretUse): string {
  return JSON.stringify([secret, key, credential])
}

/**
 * One encrypted file per Secret key and credential name, in `agent/credentials`. The path does not depend on the value,
 * so a service picks up a new value at its next start without a reload. A file is durable before it is used.
 */
interface CredentialBlobs {
  pathOf(use: SecretUse): string
  has(use: SecretUse): boolean
  /** Resolves once the file is durable. */
  put(use: SecretUse, blob: string): Promise<void>
  /** Removes all others. */
  retainOnly(uses: readonly SecretUse[]): Promise<void>
}

/** An unreadable directory counts as empty. The units that need a credential then report why it cannot be stored. */
export async function openCredentialBlobs(dataDir: string): Promise<CredentialBlobs> {
  const blobs = openRecords(dataDir, 'credential', TEXT)
  const present = new Set(await blobs.listNames())
  const nameOf = (use: SecretUse): string => createHash('sha256').update(useId(use)).digest('hex').slice(0, 32)
  const oneByOne = limiter(1)
  return {
    pathOf: (use) => blobs.file(nameOf(use)).path,
    has: (use) => present.has(nameOf(use)),
    put: (use, blob) =>
      oneByOne(async () => {
        await blobs.writeAll(new Map([[nameOf(use), blob]]))
        present.add(nameOf(use))
      }),
    retainOnly: (uses) =>
      oneByOne(async () => {
        const kept = new Set(uses.map(nameOf))
        const strays = [...present].filter((name) => !kept.has(name))
        await Promise.all(strays.map((name) => blobs.file(name).remove()))
        for (const name of strays) present.delete(name)
      }),
  }
}

/** Returns the blob for the named credential. Rejects with the output of systemd-creds, never with the value. */
export type Encrypt = (credential: string, plain: Uint8Array, signal: AbortSignal) => Promise<string>

const DEADLINE_MS = 10_000

export const encryptForHost: Encrypt = async (credential, plain, signal) => {
  const args = ['encrypt', '--with-key=host', `--name=${credential}`, '-', '-']
  const options = { input: plain, env: process.env, timeoutMs: DEADLINE_MS, signal }
  const { code, stdout, stderr } = await run('systemd-creds', args, options).catch((error: unknown) => {
    throw isProgramMissing(error)
      ? new Error('systemd-creds is not installed; it requires systemd 250 or later')
      : error
  })
  if (code !== 0) throw new Error(`systemd-creds: ${stderr.trim() || `exit status ${code}`}`)
  return stdout
}
