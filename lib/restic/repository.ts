/** The location and credentials of the backup repository, and how they reach restic without appearing in arguments. */
import { createHash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  BackupRepository,
  checkRepositoryUrl,
  parseSftpUrl,
  REPOSITORY_NAME,
  REPOSITORY_SECRET,
  type RepositoryTask,
} from '../../crds/backup/backup-repository.ts'
import { Secret } from '../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../client/api-error.ts'
import type { ApiReader } from '../client/client.ts'
import { toolEnv } from '../os/command.ts'
import { errorMessage } from '../util/errors.ts'

/** The variables of restic that may be set in the Secret. */
export const CREDENTIAL_VARIABLES = [
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY',
  'AWS_DEFAULT_REGION',
  'RESTIC_REST_USERNAME',
  'RESTIC_REST_PASSWORD',
] as const
export const CREDENTIAL_FILES = ['ssh-privatekey', 'known_hosts', 'ca.crt'] as const
type CredentialName = (typeof CREDENTIAL_VARIABLES)[number] | (typeof CREDENTIAL_FILES)[number] | 'RESTIC_PASSWORD'

export interface Repository {
  readonly url: string
  readonly credentials: Readonly<Partial<Record<CredentialName, string | undefined>>>
  /** If true, every command that would write to the repository, even a lock, is refused. */
  readonly isReadOnly?: boolean | undefined
}

/** POST takes a `Repository` without its password, enables backups, and returns `{ key }`. */
export const REPOSITORY_PATH = '/flotilla.dev/backup-repository'
export const NOT_ENABLED = 'backups are not enabled; run "flotilla volume enable-backups --repository URL"'
export const READ_ONLY =
  'this fleet was restored from a backup and does not write to the repository; if the original fleet is gone, run "flotilla volume enable-backups"'

/** A hash of the fleet's backup key. Machines get the password, but cannot decrypt the servers' backups with it. */
export function repositoryPassword(backupKey: Uint8Array): string {
  return createHash('sha256').update('restic:').update(backupKey).digest('hex')
}

/** Throws if either object is missing. */
export function repositoryOf(object: unknown, secret: unknown): Repository {
  if (!object || !secret) throw new Error(NOT_ENABLED)
  const entries = Object.entries((secret as Secret).data ?? {})
  const credentials = Object.fromEntries(
    entries.map(([name, value]) => [name, Buffer.from(value, 'base64').toString()]),
  )
  return { url: (object as BackupRepository).spec.url, credentials }
}

export async function loadRepository(client: ApiReader, signal: AbortSignal): Promise<Repository> {
  const { name, namespace } = REPOSITORY_SECRET
  const object = await client.get(BackupRepository, REPOSITORY_NAME, { signal }).catch(ignoreApiError(404))
  return repositoryOf(object, await client.get(Secret, name, { namespace, signal }).catch(ignoreApiError(404)))
}

/** Throws unless the URL is valid and has the credentials that its kind of storage needs. */
export function checkRepository({ url, credentials }: Repository): void {
  const invalid = checkRepositoryUrl(url)
  if (invalid) throw new Error(`the repository URL ${invalid}`)
  // Without a key, restic would query the cloud's metadata service.
  if (url.startsWith('s3:') && !(credentials.AWS_ACCESS_KEY_ID && credentials.AWS_SECRET_ACCESS_KEY))
    throw new Error('S3 needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use --credentials-file')
  if (url.startsWith('sftp:') && !(credentials['ssh-privatekey'] && credentials.known_hosts))
    throw new Error('SFTP needs --ssh-key, and --known-hosts with the verified output of ssh-keyscan')
}

/** Returns restic's environment and options. Writes keys into `directory`, which must be private. */
export async function prepareInvocation(repository: Repository, directory: string) {
  checkRepository(repository)
  const { url, credentials } = repository
  const env: NodeJS.ProcessEnv = { ...toolEnv, PATH: `${process.env.PATH ?? '/usr/bin'}:${toolEnv.PATH}` }
  for (const name of [...CREDENTIAL_VARIABLES, 'RESTIC_PASSWORD'] as const) env[name] = credentials[name]
  for (const name of CREDENTIAL_FILES)
    if (credentials[name]) await writeFile(join(directory, name), `${credentials[name].trim()}\n`, { mode: 0o600 })
  // restic 0.14 reads the login of a REST server only from the URL.
  const { RESTIC_REST_USERNAME: user, RESTIC_REST_PASSWORD: password = '' } = credentials
  const login = user && url.startsWith('rest:') ? `${encodeURIComponent(user)}:${encodeURIComponent(password)}@` : ''
  env.RESTIC_REPOSITORY = url.replace('://', `://${login}`)
  const options = credentials['ca.crt'] ? ['--cacert', join(directory, 'ca.crt')] : []
  const sftp = parseSftpUrl(url)
  if (sftp) {
    const files = `-F none -i ${directory}/ssh-privatekey -o UserKnownHostsFile=${directory}/known_hosts`
    const settings = '-o BatchMode=yes -o IdentitiesOnly=yes -o ConnectTimeout=20 -o ServerAliveInterval=10'
    options.push('-o', `sftp.command=ssh ${files} ${settings} -p ${sftp.port} ${sftp.destination} -s sftp`)
  }
  return { env, options }
}

/** Removes the credentials from restic's output. */
export function redact(text: string, { credentials }: Repository): string {
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, RESTIC_REST_PASSWORD, RESTIC_PASSWORD } = credentials
  return [AWS_SECRET_ACCESS_KEY, AWS_ACCESS_KEY_ID, RESTIC_REST_PASSWORD, RESTIC_PASSWORD].reduce<string>(
    // Replacing a very short value would garble the message, and thereby reveal the value.
    (rest, secret) => (secret && secret.length > 5 ? rest.replaceAll(secret, '***') : rest),
    text.replace(/\/\/[^\s/@]{1,512}@/g, '//'),
  )
}

/** Runs `work`, and passes a merge patch with its outcome to `patchStatus`. Returns whether it succeeded. */
export async function recordTask(
  name: RepositoryTask,
  signal: AbortSignal,
  work: () => Promise<unknown>,
  patchStatus: (body: object) => Promise<unknown>,
): Promise<boolean> {
  const lastAttemptTime = new Date().toISOString()
  const error = await work().then(() => null, errorMessage)
  signal.throwIfAborted()
  await patchStatus({
    status: { [name]: { lastAttemptTime, error, ...(!error && { lastSuccessTime: lastAttemptTime }) } },
  })
  return !error
}
