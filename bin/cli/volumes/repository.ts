/** The commands that configure the backup repository and its key, or access it directly. */
// biome-ignore lint/style/noRestrictedImports: the user's restic command is interactive
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { DEFAULT_POLICY } from '../../../crds/backup/backup-policy.ts'
import { REPOSITORY_NAME, REPOSITORY_SECRET } from '../../../crds/backup/backup-repository.ts'
import { DEFAULT_POLICY_OFFERED } from '../../../crds/keys/backups.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { BACKUP_POLICIES, BACKUP_REPOSITORIES, SECRETS } from '../../../lib/client/resources.ts'
import { explainOldServer } from '../../../lib/domain/operations/client/fleet-info.ts'
import {
  callRoute,
  createObject,
  listObjects,
  patchWithRetry,
  type Route,
  readObject,
  readObjectIfExists,
} from '../../../lib/domain/operations/client/objects.ts'
import { type Permission, requirePermissions } from '../../../lib/domain/operations/client/permissions.ts'
import {
  KEY_PATH,
  type KeyResponse,
  NEXT_KEY_PATH,
  parseRepository,
  prepareInvocation,
  READ_ONLY,
  REPOSITORY_PATH,
  type Repository,
  withScratchDirectory,
} from '../../../lib/domain/restic/repository.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { type RepositoryFlags, readRepositoryFlags } from './credentials.ts'

interface EnableFlags extends RepositoryFlags {
  readonly resume: boolean
  readonly defaultPolicy: boolean
}

/** The body is a location with credentials. With `resume: false`, the repository's suspension is unchanged. */
const SET_REPOSITORY: Route<KeyResponse, object> = { method: 'POST', path: REPOSITORY_PATH }
const READ_KEY: Route<KeyResponse> = { method: 'GET', path: KEY_PATH }
const START_ROTATION: Route<KeyResponse, object> = { method: 'POST', path: NEXT_KEY_PATH }
const FINISH_ROTATION: Route<KeyResponse, object> = { method: 'POST', path: KEY_PATH }
const REQUEST_TIMEOUT_MS = 600_000
/** The restic commands that write nothing when they are given `--no-lock`. */
const READING_COMMANDS = 'cat check diff dump find help list ls mount restore snapshots stats version'.split(' ')

export async function enableBackups(session: Session, flags: EnableFlags): Promise<void> {
  const { io, out } = session
  const given = await readRepositoryFlags(flags, { env: io.env, note: (text) => out.note(text) })
  const { url, credentials } = given ?? (await readStoredRepository(session))
  const location = { url, credentials: { ...credentials, RESTIC_PASSWORD: undefined } }
  if (credentials.AWS_SESSION_TOKEN)
    out.note('warning: AWS_SESSION_TOKEN is not renewed; run this command with a new one before it expires')
  if (!flags.resume) {
    await requestKey(session, SET_REPOSITORY, { ...location, resume: false })
    await out.line(`The fleet uses ${url} now. If it was suspended or read-only, it still is.`)
    return
  }
  await requirePermissions(session, listSetupPermissions(flags))
  out.note(`checking ${url} and uploading a backup of the server`)
  const response = await requestKey(session, SET_REPOSITORY, location)
  await out.line(`Backups go to ${url}, which has a backup of the server now.`)
  if (flags.defaultPolicy) await ensureDefaultPolicy(session)
  const patch = { metadata: { annotations: { [DEFAULT_POLICY_OFFERED]: 'true' } } }
  await patchWithRetry(session, BACKUP_REPOSITORIES, REPOSITORY_NAME, () => ({ patch }))
  await out.line(
    'Keep this key outside the fleet, with the URL and its credentials. Nothing can be restored without it:\n',
  )
  await printKey(session, response)
}

/** For the writes that follow the change of the repository, and precede the output of the key. */
function listSetupPermissions({ defaultPolicy }: EnableFlags): Permission[] {
  const { group } = BACKUP_REPOSITORIES
  const repository = { group, resource: BACKUP_REPOSITORIES.plural, name: REPOSITORY_NAME }
  const policyVerbs = defaultPolicy ? ['list', 'create'] : []
  return [
    ...['get', 'patch'].map((verb) => ({ ...repository, verb })),
    ...policyVerbs.map((verb) => ({ group, resource: BACKUP_POLICIES.plural, verb })),
  ]
}

async function ensureDefaultPolicy({ api, out, signal }: Session): Promise<void> {
  const { items: policies } = await listObjects(api, BACKUP_POLICIES, { signal })
  if (policies.some(({ metadata }) => metadata.name === DEFAULT_POLICY)) return
  const repository = await readObject(api, BACKUP_REPOSITORIES, REPOSITORY_NAME, { signal })
  if (policies.length > 0 && repository.metadata.annotations?.[DEFAULT_POLICY_OFFERED]) {
    await out.line(
      'backuppolicy/default was removed and is not recreated; "flotilla status" lists data without a policy.',
    )
    return
  }
  const policy = { metadata: { name: DEFAULT_POLICY }, spec: { claims: {}, units: {} } }
  await createObject(api, BACKUP_POLICIES, policy, { signal }).catch(ignoreApiError(409))
  const covered = policies.length > 0 ? 'all claims and Units without another policy' : 'all claims and Units'
  await out.line(`Created backuppolicy/default: ${covered} are scheduled for a backup now and every 6 hours.`)
}

export async function disableBackups(session: Session): Promise<void> {
  await patchWithRetry(session, BACKUP_REPOSITORIES, REPOSITORY_NAME, () => ({ patch: { spec: { suspend: true } } }))
  await session.out.line('Scheduled backups and retention are suspended. Resume with "flotilla backups enable".')
}

export async function showKey(session: Session, { output }: OutputOptions): Promise<void> {
  const response = await requestKey(session, READ_KEY)
  if (output === 'json') await session.out.json({ isBase64: false, ...response })
  else await printKey(session, response)
}

/** Standard output has only the new key. It is printed first, in case the server is lost during the rotation. */
export async function rotateKey(session: Session): Promise<void> {
  const { api, out, signal } = session
  const repository = await readObjectIfExists(api, BACKUP_REPOSITORIES, REPOSITORY_NAME, { signal })
  const next = await requestKey(session, START_ROTATION, {})
  out.note('Keep this new key outside the fleet:')
  await printKey(session, next)
  const completed = await requestKey(session, FINISH_ROTATION, {}).catch((cause: unknown) => {
    throw new Error(`${errorMessage(cause)}\nThe rotation is unfinished. Keep both keys, and run this command again.`, {
      cause,
    })
  })
  if (completed.key !== next.key) throw new Error('another rotation has replaced this key; run "flotilla backups key"')
  out.note('The key is replaced. Backup files that were written before still need the old one.')
  if (repository === undefined) return
  out.note(
    "The old key no longer opens the repository, but anyone who has opened it may have kept restic's master key.\n" +
      'To protect future backups from them, run: flotilla backups enable --repository NEW-URL',
  )
}

export async function runRestic(
  session: Session,
  args: readonly string[],
  { allowWrites }: { readonly allowWrites?: boolean },
): Promise<number> {
  const repository = await readStoredRepository(session)
  const isReadOnly = repository.isReadOnly && !allowWrites
  const command = args.find((arg) => !arg.startsWith('-')) ?? 'help'
  if (isReadOnly && !READING_COMMANDS.includes(command))
    throw new Error(`${READ_ONLY}. To run only this command, use "flotilla backups restic --allow-writes ${command}"`)
  return await withScratchDirectory(async (directory) => {
    const { env, options } = await prepareInvocation(repository, directory)
    if (isReadOnly) options.push('--no-lock')
    const child = spawn('restic', ['--no-cache', ...options, ...args], { env, stdio: 'inherit' })
    const [code] = await once(child, 'exit').catch(() =>
      Promise.reject(new Error('restic is not installed on this host')),
    )
    return code ?? 1
  })
}

async function readStoredRepository({ api, signal }: Session): Promise<Repository> {
  const { name, namespace } = REPOSITORY_SECRET
  const object = await readObjectIfExists(api, BACKUP_REPOSITORIES, REPOSITORY_NAME, { signal })
  return parseRepository(object, await readObjectIfExists(api, SECRETS, name, { namespace, signal }))
}

async function requestKey<Body>(
  { api, signal }: Session,
  route: Route<KeyResponse, Body>,
  body?: Body,
): Promise<KeyResponse> {
  const options = { ...(body && { body }), timeoutMs: REQUEST_TIMEOUT_MS, signal }
  return await callRoute(api, route, options).catch(explainOldServer({ api, signal }))
}

async function printKey({ out }: Session, { key, isBase64, warning }: KeyResponse): Promise<void> {
  if (warning) out.note(`warning: ${warning}`)
  if (isBase64) out.note('warning: the key is not a line of text; decode it with "base64 -d" before you use it')
  await out.line(key)
}
