/**
 * The key of scheduled backups. It is random, so rotating the CA or the Secret keys does not change it. Each server has
 * it in `pki/backup.key`. Servers agree on it through a store record that no API serves, wrapped with the CA key.
 */
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import type { Logger } from 'pino'
import { writeDurable } from '../../lib/os/durable-file.ts'
import { KEY_BYTES } from '../store/encryption/value.ts'
import { prefixRange, type Revision, type Store } from '../store/store.ts'
import { fleetKeyFile, parseKey } from './key-files.ts'
import { FLEET_KEY_RECORD, type FleetKeys, isWrappedFor, unwrapKeys, wrapKeys } from './key-record.ts'

export interface FleetKeyDeps {
  readonly dataDir: string
  readonly store: Pick<Store, 'get' | 'txn' | 'watch'>
  readonly pki: { authorityKeys(): readonly string[] }
  readonly log: Logger
}

export function generateKey(): Buffer {
  return Buffer.from(randomBytes(KEY_BYTES).toString('base64'))
}

/** Returns the fleet's key, and creates it if neither the store nor this server has one. */
export async function ensureFleetKey(deps: FleetKeyDeps, signal: AbortSignal): Promise<Buffer> {
  const { current } = await updateFleetKeys(deps, signal, (keys) => keys)
  return current
}

/** Stores the result of `change`, which may run several times, and brings this server's key file up to date. */
export async function updateFleetKeys(
  deps: FleetKeyDeps,
  signal: AbortSignal,
  change: (keys: FleetKeys) => FleetKeys,
): Promise<FleetKeys> {
  const { store, pki, log } = deps
  const path = fleetKeyFile(deps.dataDir)
  for (;;) {
    const local = await readLocalKey(path)
    const { kv } = await store.get(FLEET_KEY_RECORD, { signal })
    const authorityKeys = pki.authorityKeys()
    const existing = unwrapKeys(kv?.value, authorityKeys) ?? (local && { current: local, retired: [] })
    const keys = change(existing ?? { current: generateKey(), retired: [] })
    if (keys !== existing || !isWrappedFor(kv?.value, authorityKeys)) {
      const compare = [{ key: FLEET_KEY_RECORD, modified: kv?.modified ?? 0n }]
      const operations = [{ do: 'put', key: FLEET_KEY_RECORD, value: wrapKeys(keys, authorityKeys) } as const]
      const result = await store.txn({ compare, operations }, { signal }).catch((err: unknown) => {
        // A store that refuses writes must still be backed up, but never with a key that other servers may not adopt.
        if (keys !== existing) throw err
        log.warn({ err }, 'failed to store the backup key for the other servers, will retry')
      })
      if (result?.ok === false) continue
    }
    if (!local?.equals(keys.current)) await saveKey(path, keys.current, local, log)
    return keys
  }
}

export async function readFleetKeys({ store, pki }: FleetKeyDeps, signal: AbortSignal): Promise<FleetKeys | undefined> {
  const { kv } = await store.get(FLEET_KEY_RECORD, { signal })
  return unwrapKeys(kv?.value, pki.authorityKeys())
}

/** Keeps an existing key wrapped for the current CAs, so that servers that join later can read it, and returns it. */
export async function rewrapFleetKey(deps: FleetKeyDeps, signal: AbortSignal): Promise<Buffer | undefined> {
  const exists = existsSync(fleetKeyFile(deps.dataDir)) || (await readFleetKeys(deps, signal)) !== undefined
  return exists ? ensureFleetKey(deps, signal) : undefined
}

/** Resolves when any server changes the keys after the revision, or when `signal` aborts. */
export async function waitForKeyChange({ store }: FleetKeyDeps, after: Revision, signal: AbortSignal): Promise<void> {
  for await (const events of store.watch(prefixRange(FLEET_KEY_RECORD), { after, signal }))
    if (events.length > 0) return
}

/** Undefined if the file is missing or holds no key. */
async function readLocalKey(path: string): Promise<Buffer | undefined> {
  if (!existsSync(path)) return undefined
  const bytes = await readFile(path)
  try {
    return parseKey(bytes, path)
  } catch {
    return undefined
  }
}

/** Keeps a different previous key, because older backups may need it. */
async function saveKey(path: string, key: Buffer, previous: Buffer | undefined, log: Logger): Promise<void> {
  const asFile = (bytes: Buffer) => Buffer.concat([bytes, Buffer.from('\n')])
  if (previous !== undefined) {
    const kept = `${path}.replaced-${Date.now()}`
    await writeDurable(kept, asFile(previous), 0o600)
    log.warn({ keyFile: path, previous: kept }, "replaced this server's backup key with the fleet's key")
  }
  await writeDurable(path, asFile(key), 0o600)
}
