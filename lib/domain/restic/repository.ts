/** The location and credentials of the backup repository, and how they reach restic without appearing in arguments. */
import { createHash } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  BackupRepository,
  checkRepositoryUrl,
  parseSftpUrl,
  REPOSITORY_NAME,
  REPOSITORY_SECRET,
  type RepositoryTask,
} from '../../../crds/backup/backup-repository.ts'
import { Secret } from '../../../crds/kubernetes/index.ts'
import { ignoreApiError } from '../../client/api-error.ts'
import type { ApiReader } from '../../client/client.ts'
import { LeaderPausedError } from '../../controller/leader-gate.ts'
import { userToolEnv } from '../../os/command.ts'
import { errorMessage } from '../../util/errors.ts'

export const S3_VARIABLES = [
  'AWS_ACCESS_KEY_ID',
  'AWS_SECRET_ACCESS_KEY',
  'AWS_SESSION_TOKEN',
  'AWS_DEFAULT_REGION',
] as const
export const REST_VARIABLES = ['RESTIC_REST_USERNAME', 'RESTIC_REST_PASSWORD'] as const
export const PROXY_VARIABLES = ['HTTP_PROXY', 'HTTPS_PROXY', 'NO_PROXY'] as const
const CREDENTIAL_VARIABLES = [...S3_VARIABLES, ...REST_VARIABLES, ...PROXY_VARIABLES] as const
const CREDENTIAL_FILES = ['ssh-privatekey', 'known_hosts', 'ca.crt'] as const
/** The keys of the Secret that the operator provides. `options` has one extended option of restic per line. */
export const CREDENTIAL_NAMES = [...CREDENTIAL_VARIABLES, ...CREDENTIAL_FILES, 'options'] as const
type CredentialName = (typeof CREDENTIAL_NAMES)[number] | 'RESTIC_PASSWORD'

/** Excludes `sftp.command` and `sftp.args`, which would run a program on every machine. */
const EXTENDED_OPTION = /^(?:(?:s3|rest)\.[a-z0-9-]+|sftp\.connections)=[\w.-]+$/

export interface Repository {
  readonly url: string
  readonly credentials: Readonly<Partial<Record<CredentialName, string | undefined>>>
  /** If true, every command that would write to the repository, even a lock, is refused. */
  readonly isReadOnly?: boolean | undefined
}

/** The response of the three paths below. */
export interface KeyResponse {
  readonly key: string
  /** The key is not a line of text, and was encoded. */
  readonly isBase64?: boolean
  readonly warning?: string | undefined
}

/** POST takes a `Repository` without its password and enables backups. With `resume: false`, it only stores it. */
export const REPOSITORY_PATH = '/flotilla.dev/backup-repository'
/** POST begins a rotation, and returns the new key. */
export const NEXT_KEY_PATH = `${REPOSITORY_PATH}/next-key`
/** GET returns the backup key. POST replaces it with the next one. */
export const KEY_PATH = `${REPOSITORY_PATH}/key`
export const NOT_ENABLED =
  'backups are not enabled; as an administrator, run "flotilla backups enable --repository URL"'
export const READ_ONLY =
  'this fleet was restored from a backup and does not write to the repository; if the original fleet is gone, run "flotilla backups enable" as an administrator'

/** Why no backup can be taken; undefined if one can. */
export function findBackupRefusal(repository: Readonly<BackupRepository> | undefined): string | undefined {
  if (repository === undefined) return NOT_ENABLED
  return repository.spec.readOnly ? READ_ONLY : undefined
}

/** A hash of the fleet's backup key. Machines get the password, but cannot decrypt the servers' backups with it. */
export function repositoryPassword(backupKey: Uint8Array): string {
  return createHash('sha256').update('restic:').update(backupKey).digest('hex')
}

export function withKey(repository: Repository, backupKey: Uint8Array): Repository {
  return { ...repository, credentials: { ...repository.credentials, RESTIC_PASSWORD: repositoryPassword(backupKey) } }
}

/** The `data` of the repository's Secret. */
export function encodeCredentials({ credentials }: Repository): Record<string, string> {
  const data: Record<string, string> = {}
  for (const [name, value] of Object.entries(credentials)) if (value) data[name] = Buffer.from(value).toString('base64')
  return data
}

/** Throws if either object is missing. */
export function parseRepository(object: unknown, secret: unknown): Repository {
  if (!object || !secret) throw new Error(NOT_ENABLED)
  const entries = Object.entries((secret as Secret).data ?? {})
  const credentials = Object.fromEntries(
    entries.map(([name, value]) => [name, Buffer.from(value, 'base64').toString()]),
  )
  const { url, readOnly } = (object as BackupRepository).spec
  return { url, credentials, isReadOnly: readOnly }
}

export async function loadRepository(client: ApiReader, signal: AbortSignal): Promise<Repository> {
  const { name, namespace } = REPOSITORY_SECRET
  const object = await client.get(BackupRepository, REPOSITORY_NAME, { signal }).catch(ignoreApiError(404))
  return parseRepository(object, await client.get(Secret, name, { namespace, signal }).catch(ignoreApiError(404)))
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
  const [storage] = url.split(':')
  for (const option of extendedOptions(credentials))
    if (!EXTENDED_OPTION.test(option) || !option.startsWith(`${storage}.`))
      throw new Error(`the restic option "${option}" is not supported here; expected one like ${storage}.connections=2`)
}

function extendedOptions({ options = '' }: Repository['credentials']): string[] {
  return options.split('\n').filter((line) => line !== '')
}

/** Passes a private directory to `use`, and removes it afterwards. */
export async function withScratchDirectory<T>(use: (directory: string) => Promise<T>): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-restic-'))
  return await use(directory).finally(() => rm(directory, { recursive: true, force: true }))
}

/** Returns restic's environment and options. Writes keys into `directory`, which must be private. */
export async function prepareInvocation(
  repository: Repository,
  directory: string,
): Promise<{ env: NodeJS.ProcessEnv; options: string[] }> {
  checkRepository(repository)
  const { url, credentials } = repository
  const env = userToolEnv()
  for (const name of [...CREDENTIAL_VARIABLES, 'RESTIC_PASSWORD'] as const) env[name] = credentials[name]
  for (const name of CREDENTIAL_FILES)
    if (credentials[name]) await writeFile(join(directory, name), `${credentials[name].trim()}\n`, { mode: 0o600 })
  // restic 0.14 reads the login of a REST server only from the URL.
  const { RESTIC_REST_USERNAME: user, RESTIC_REST_PASSWORD: password = '' } = credentials
  const login = user && url.startsWith('rest:') ? `${encodeURIComponent(user)}:${encodeURIComponent(password)}@` : ''
  env.RESTIC_REPOSITORY = url.replace('://', `://${login}`)
  const options = credentials['ca.crt'] ? ['--cacert', join(directory, 'ca.crt')] : []
  for (const option of extendedOptions(credentials)) options.push('-o', option)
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
  const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN, RESTIC_REST_PASSWORD, RESTIC_PASSWORD } =
    credentials
  const secrets = [AWS_SESSION_TOKEN, AWS_SECRET_ACCESS_KEY, AWS_ACCESS_KEY_ID, RESTIC_REST_PASSWORD, RESTIC_PASSWORD]
  return secrets.reduce<string>(
    // Replacing a very short value would garble the message, and thereby reveal the value.
    (rest, secret) => (secret && secret.length > 5 ? rest.replaceAll(secret, '***') : rest),
    text.replace(/\/\/[^\s/@]{1,512}@/g, '//'),
  )
}

/**
 * Runs `work`, and passes a merge patch with its outcome, and the cause of a failure, to `patchStatus`. Returns whether
 * it succeeded. Rejects without a patch if it was aborted or its leader was paused.
 */
export async function recordTask(
  name: RepositoryTask,
  signal: AbortSignal,
  work: () => Promise<unknown>,
  patchStatus: (body: { status: Record<string, object> }, cause: unknown) => Promise<unknown>,
): Promise<boolean> {
  const lastAttemptTime = new Date().toISOString()
  const toFailure = (cause: unknown): { message: string; cause: unknown } => {
    if (cause instanceof LeaderPausedError) throw cause
    return { message: errorMessage(cause), cause }
  }
  const failure = await work().then(() => undefined, toFailure)
  signal.throwIfAborted()
  const error = failure?.message ?? null
  const outcome = { lastAttemptTime, error, ...(!error && { lastSuccessTime: lastAttemptTime }) }
  await patchStatus({ status: { [name]: outcome } }, failure?.cause)
  return !error
}
