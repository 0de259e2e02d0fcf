/** The API that reports and rotates the keys that encrypt Secrets. */

export const SECRET_KEYS_PATH = '/flotilla.dev/secret-keys'

export interface SecretsReport {
  /** Newest first, with the number of Secrets that each encrypts. */
  readonly keys: readonly { readonly name: string; readonly createdAt: string; readonly secrets: number }[]
  /** Secrets stored in plaintext. */
  readonly unencrypted: number
  readonly isRotating: boolean
  /** Why Secrets are not encrypted yet. */
  readonly obstacle?: string
}
