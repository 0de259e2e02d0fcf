/** The machine's WireGuard key. The private key exists only in a file that root can read, and in the device. */
import { createPrivateKey, createPublicKey, randomBytes } from 'node:crypto'
import { mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { removeDurable, writeDurable } from '../../../lib/os/durable-file.ts'
import { digestOf } from '../listing.ts'

export interface Key {
  readonly privateKeyFile: string
  readonly publicKey: string
}

const KEY_BYTES = 32
/** The PKCS #8 header of an X25519 key. */
const DER_PREFIX = Buffer.from('302e020100300506032b656e04220420', 'hex')

const directoryOf = (dataDir: string): string => join(dataDir, 'agent', 'wireguard')

/** The device keeps this key while the disk can neither read nor replace its file. */
let current: Key | undefined

/** The file is named after `identity`, so the key is replaced when that changes: by a rotation, or on a cloned disk. */
export async function ensureKey(dataDir: string, identity: readonly unknown[]): Promise<Key> {
  const privateKeyFile = join(directoryOf(dataDir), `${digestOf(JSON.stringify(identity))}.key`)
  current = await readOrCreateKey(dataDir, privateKeyFile).catch((error: unknown) => {
    if (current?.privateKeyFile !== privateKeyFile) throw error
    return current
  })
  return current
}

async function readOrCreateKey(dataDir: string, privateKeyFile: string): Promise<Key> {
  let secret = Buffer.from(await readFile(privateKeyFile, 'utf8').catch(() => ''), 'base64')
  if (secret.length !== KEY_BYTES) {
    secret = randomBytes(KEY_BYTES)
    await removeKeys(dataDir)
    await mkdir(directoryOf(dataDir), { recursive: true, mode: 0o700 })
    await writeDurable(privateKeyFile, `${secret.toString('base64')}\n`, 0o600)
  }
  const privateKey = createPrivateKey({ key: Buffer.concat([DER_PREFIX, secret]), format: 'der', type: 'pkcs8' })
  const der = createPublicKey(privateKey).export({ format: 'der', type: 'spki' })
  return { privateKeyFile, publicKey: der.subarray(-KEY_BYTES).toString('base64') }
}

export function removeKeys(dataDir: string): Promise<void> {
  return removeDurable(directoryOf(dataDir))
}
