/** The stored form of the fleet's backup keys: a record that no API serves, wrapped with the CA key. */
import * as z from 'zod'
import { derivedBytes } from '../../lib/pki/derived-key.ts'
import { decrypt, encrypt, KEY_BYTES } from '../store/encryption/value.ts'

export const FLEET_KEY_RECORD = '/backup/key'
const PURPOSE = 'flotilla backup key'

export interface FleetKeys {
  /** Encrypts new backups. */
  readonly current: Buffer
  /** The new key of an unfinished rotation. It equals `current` during the last steps. */
  readonly next?: Buffer | undefined
  /** Replaced keys, newest first. They decrypt older backups. */
  readonly retired: readonly Buffer[]
}

/** One wrapped copy of a key per CA, in base64. */
const Copies = z.array(z.string())
const KeyRecord = z.object({ copies: Copies, next: Copies.optional(), retired: z.array(Copies).optional() })

export function wrapKeys({ current, next, retired }: FleetKeys, authorityKeys: readonly string[]): Buffer {
  const wrap = (key: Buffer): string[] =>
    authorityKeys.map((authorityKey) => encrypt(wrappingKey(authorityKey), key, FLEET_KEY_RECORD).toString('base64'))
  return Buffer.from(JSON.stringify({ copies: wrap(current), next: next && wrap(next), retired: retired.map(wrap) }))
}

/** Undefined if the record is absent, is damaged or belongs to another CA. */
export function unwrapKeys(value: Uint8Array | undefined, authorityKeys: readonly string[]): FleetKeys | undefined {
  const { copies, next = [], retired = [] } = parseRecord(value)
  const unwrap = (wrapped: readonly string[]): Buffer | undefined => openCopies(wrapped, authorityKeys)[0]
  const current = unwrap(copies)
  return current && { current, next: unwrap(next), retired: retired.map(unwrap).filter((key) => key !== undefined) }
}

/** Whether exactly these CAs can unwrap the record. */
export function isWrappedFor(value: Uint8Array | undefined, authorityKeys: readonly string[]): boolean {
  const { copies } = parseRecord(value)
  return copies.length === authorityKeys.length && openCopies(copies, authorityKeys).length === copies.length
}

/** Makes `key` the current key, and retires the previous one. */
export function withCurrentKey(keys: FleetKeys, key: Buffer): FleetKeys {
  return { ...keys, current: key, retired: [keys.current, ...keys.retired].filter((other) => !other.equals(key)) }
}

function wrappingKey(authorityKey: string): Buffer {
  return derivedBytes(authorityKey, PURPOSE, KEY_BYTES)
}

function openCopies(copies: readonly string[], authorityKeys: readonly string[]): Buffer[] {
  return authorityKeys.flatMap((authorityKey) =>
    copies.flatMap((copy) => decrypt(wrappingKey(authorityKey), Buffer.from(copy, 'base64'), FLEET_KEY_RECORD) ?? []),
  )
}

function parseRecord(value: Uint8Array | undefined): z.output<typeof KeyRecord> {
  try {
    return KeyRecord.parse(JSON.parse(Buffer.from(value ?? []).toString()))
  } catch {
    return { copies: [] } // an absent or damaged record is written again
  }
}
