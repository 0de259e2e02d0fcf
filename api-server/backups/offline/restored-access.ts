/** Finds the credentials in a backup, which a restore makes valid again even if they were revoked since. */
import { createPublicKey } from 'node:crypto'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { Secret } from '../../../crds/kubernetes/index.ts'
import { hasExpired, readTokenSecret, TOKEN_NAMESPACE } from '../../../lib/domain/access/bootstrap-token.ts'
import { holderOf } from '../../../lib/domain/access/user-token.ts'
import { keyHash } from '../../../lib/pki/certificates.ts'
import { ACCOUNT_TOKEN_TYPE } from '../../auth/account-tokens.ts'
import { kindPrefix } from '../../registry/entry.ts'
import { KEY_RECORD, readRecord, type SecretKey } from '../../store/encryption/record.ts'
import { decrypt, parseEncryptedValue } from '../../store/encryption/value.ts'
import type { KeyValue, StoredFile } from '../../store/store.ts'
import { extractCaKeys } from '../key-files.ts'

export interface RestoredAccess {
  readonly users: readonly string[]
  /** The IDs of those that have not expired. */
  readonly joinTokens: readonly string[]
  /** Their Secrets, as `NAMESPACE/NAME`. */
  readonly serviceAccountTokens: readonly string[]
  /** Key hashes, as in a join command. */
  readonly certificateAuthorities: readonly string[]
}

export class AccessCollector {
  readonly #users = new Set<string>()
  readonly #joinTokens = new Set<string>()
  readonly #accountTokens = new Set<string>()
  #secretKeys: readonly SecretKey[] = []

  /** Must be given the items in their order, in which the keys of the Secrets precede the Secrets. */
  add(item: KeyValue): void {
    if (item.key === KEY_RECORD) this.#secretKeys = readRecord(item.value, []).keys
    const secret = item.key.startsWith(kindPrefix(Secret)) ? this.#readSecret(item) : undefined
    if (secret === undefined || secret.metadata.deletionTimestamp !== undefined) return
    const { namespace, name } = secret.metadata
    if (secret.type === ACCOUNT_TOKEN_TYPE) this.#accountTokens.add(`${namespace}/${name}`)
    const holder = holderOf(secret)
    if (holder) this.#users.add(holder.user)
    const joinToken = namespace === TOKEN_NAMESPACE ? readTokenSecret(secret) : undefined
    if (joinToken && !hasExpired(joinToken, Date.now())) this.#joinTokens.add(joinToken.id)
  }

  summarize(restoredFiles: readonly StoredFile[]): RestoredAccess {
    return {
      users: [...this.#users].sort(),
      joinTokens: [...this.#joinTokens],
      serviceAccountTokens: [...this.#accountTokens],
      certificateAuthorities: extractCaKeys(restoredFiles).map((key) => keyHash(createPublicKey(key))),
    }
  }

  /** Undefined if it cannot be decrypted, in which case it grants nothing. */
  #readSecret(item: KeyValue): ApiObject | undefined {
    const encrypted = parseEncryptedValue(item.value)
    const key = this.#secretKeys.find(({ name }) => name === encrypted?.name)?.key
    const plaintext = encrypted ? key && decrypt(key, encrypted.sealed, item.key) : item.value
    return plaintext && JSON.parse(Buffer.from(plaintext).toString())
  }
}
