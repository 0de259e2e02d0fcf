/** A backup takes its keys from a directory and its objects from a server or store. Both must be of one fleet. */
import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { keyHash, splitPemCertificates } from '../../../lib/pki/certificates.ts'
import { caFingerprint } from '../../store/encryption/record.ts'
import type { KeyValue, SnapshotContent, StoredFile } from '../../store/store.ts'
import { extractCaKeys } from '../key-files.ts'

/** Servers publish their CA in every namespace. Tenants cannot write to this one. */
const PUBLISHED_CA = '/r/core/configmaps/kube-system/kube-root-ca.crt'

interface KeyOrigin {
  readonly files: readonly StoredFile[]
  readonly dataDir: string
  /** The source of the objects, for messages. */
  readonly from: string
  /** The objects are read from the files in `dataDir`. */
  readonly isSameDirectory: boolean
}

/**
 * `backup --with-pki` reads keys from a directory and objects from a server or store. Both must be of one fleet. Passes
 * the items through, and throws before their end unless the keys belong to the fleet's CA.
 */
export async function* verifyKeysMatch(items: SnapshotContent['items'], origin: KeyOrigin): AsyncGenerator<KeyValue> {
  const { files, dataDir, from, isSameDirectory } = origin
  // While the CA is being replaced, either side may have two.
  const own = extractCaKeys(files).map(caFingerprint)
  const keys = `the keys in ${join(dataDir, 'pki')}`
  let isVerified = false
  for await (const item of items) {
    const published = item.key === PUBLISHED_CA ? publishedAuthorities(item.value) : []
    if (published.length > 0 && !published.some((hash) => own.includes(hash)))
      throw new Error(
        `${keys} belong to another fleet: their CA is ${own[0]}, but ${from} uses ${published[0]}. No backup was written. Run this on a server of that fleet with its --data-dir, or omit --with-pki`,
      )
    isVerified ||= published.length > 0
    yield item
  }
  // A store that only older releases have served has no such ConfigMap.
  if (!isVerified && !isSameDirectory)
    throw new Error(
      `cannot verify that ${keys} belong to ${from}: ConfigMap kube-system/kube-root-ca.crt has no certificate. No backup was written. Start the server so that it publishes its CA, or omit --with-pki`,
    )
}

function publishedAuthorities(configMap: Uint8Array): string[] {
  const { data } = JSON.parse(Buffer.from(configMap).toString()) as { data?: Record<string, string> }
  return splitPemCertificates(data?.['ca.crt'] ?? '').map((pem) => keyHash(new X509Certificate(pem).publicKey))
}
