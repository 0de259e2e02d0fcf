/** The encryption key of `flotilla backup` and `flotilla restore`. */
import { parseKey, readKeyFile } from '../../../api-server/backups/key-files.ts'

export const PASSPHRASE_VARIABLE = 'FLOTILLA_BACKUP_PASSPHRASE'

/**
 * The backup key comes from a file or the environment, never from an argument, which `ps` would show. Undefined if
 * neither is set. Throws if the key is too short.
 */
export async function readBackupKey(
  keyFile: string | undefined,
  env: Readonly<Record<string, string | undefined>>,
): Promise<Uint8Array | undefined> {
  if (keyFile !== undefined) return readKeyFile(keyFile)
  const passphrase = env[PASSPHRASE_VARIABLE]
  return passphrase ? parseKey(Buffer.from(passphrase), PASSPHRASE_VARIABLE) : undefined
}
