/** Reads the repository's credentials from files and the environment, never from arguments, which `ps` would show. */
import { readFile } from 'node:fs/promises'
import {
  checkRepository,
  PROXY_VARIABLES,
  REST_VARIABLES,
  type Repository,
  S3_VARIABLES,
} from '../../../lib/domain/restic/repository.ts'
import { decodeText } from '../../../lib/encoding/text-encoding.ts'
import type { CommandContext } from '../client/session.ts'
import { describeFileError } from '../terminal/failure.ts'

export interface RepositoryFlags {
  readonly repository?: string
  readonly credentialsFile?: string
  readonly sshKey?: string
  readonly knownHosts?: string
  readonly cacert?: string
  readonly resticOption?: readonly string[]
}

type Context = Pick<CommandContext, 'env' | 'note'>
type Variables = Record<string, string | undefined>

interface Line {
  readonly number: number
  readonly text: string
  /** Undefined before the first `[PROFILE]`. */
  readonly profile: string | undefined
}

/** Undefined without `--repository`. The result has no password. */
export async function readRepositoryFlags(flags: RepositoryFlags, context: Context): Promise<Repository | undefined> {
  const { repository: url, credentialsFile, sshKey, knownHosts, cacert, resticOption } = flags
  if (url === undefined) {
    if (credentialsFile ?? sshKey ?? knownHosts ?? cacert ?? resticOption)
      throw new Error('new credentials need --repository URL')
    return undefined
  }
  const credentials = {
    ...selectVariables(url, (await readOptionalFile(credentialsFile)) ?? '', context),
    'ssh-privatekey': await readOptionalFile(sshKey),
    known_hosts: await readOptionalFile(knownHosts),
    'ca.crt': await readOptionalFile(cacert),
    options: resticOption?.join('\n'),
  }
  checkRepository({ url, credentials })
  return { url, credentials }
}

/** A proxy is taken only from the file, because the one in this shell may not suit the fleet's machines. */
function selectVariables(url: string, fileText: string, { env, note }: Context): Variables {
  const names = storageVariables(url)
  const lines = selectProfile(splitLines(fileText), { env, note })
  const inFile = parseVariables(lines, names.length > 0 ? [...names, ...PROXY_VARIABLES] : [], note)
  const inherited: Variables = Object.fromEntries(names.map((name) => [name, env[name]]))
  // A token is valid only with the access key that it was issued for.
  if (inFile.AWS_ACCESS_KEY_ID) inherited.AWS_SESSION_TOKEN = undefined
  return { ...inherited, ...inFile }
}

function storageVariables(url: string): readonly string[] {
  if (url.startsWith('s3:')) return S3_VARIABLES
  return url.startsWith('rest:') ? REST_VARIABLES : []
}

/** Omits comments and empty lines. */
function splitLines(fileText: string): Line[] {
  let profile: string | undefined
  return fileText.split('\n').flatMap((untrimmed, index) => {
    const text = untrimmed.trim()
    const header = /^\[([^\]]*)/.exec(text)?.[1]
    if (header !== undefined) profile = header.trim().replace(/^profile +/, '')
    return text === '' || /^[#;]/.test(text) ? [] : [{ number: index + 1, text, profile }]
  })
}

/** Chooses among several profiles as the AWS CLI does. */
function selectProfile(lines: readonly Line[], { env, note }: Context): readonly Line[] {
  const profiles = new Set(lines.flatMap(({ profile }) => profile ?? []))
  if (profiles.size <= 1) return lines
  const chosen = env.AWS_PROFILE || 'default'
  if (!profiles.has(chosen))
    throw new Error(
      `the credentials file has no profile [${chosen}]; set AWS_PROFILE to one of ${[...profiles].join(', ')}`,
    )
  note(`using the profile [${chosen}] of the credentials file; AWS_PROFILE selects another`)
  return lines.filter(({ profile = chosen }) => profile === chosen)
}

/** Accepts shell assignments, and a profile of an AWS credentials file. */
function parseVariables(lines: readonly Line[], supported: readonly string[], note: Context['note']): Variables {
  const variables: Variables = {}
  const ignored: string[] = []
  for (const { number, text } of lines) {
    if (text.startsWith('[')) continue
    const [left = '', ...right] = text.replace(/^export /, '').split('=')
    const name = left.trim() === 'region' ? 'AWS_DEFAULT_REGION' : left.trim().toUpperCase()
    const value = right.join('=').trim()
    // A line that is not an assignment may be a secret.
    const isAssignment = /^[\w.-]{1,40}$/.test(name) && /[^=]/.test(value)
    if (name in variables) note(`warning: the credentials file sets ${name} again; using line ${number}`)
    if (supported.includes(name)) variables[name] = value.replace(/^(["'])(.*)\1$/, '$2')
    else ignored.push(isAssignment ? left.trim() : `line ${number}`)
  }
  if (ignored.length > 0)
    note(
      `warning: ignored ${ignored.join(', ')} in the credentials file; this kind of storage takes ${supported.join(', ') || 'no variables'}`,
    )
  return variables
}

async function readOptionalFile(path: string | undefined): Promise<string | undefined> {
  if (path === undefined) return undefined
  const bytes = await readFile(path).catch((cause: unknown) => {
    throw new Error(`cannot read ${path}: ${describeFileError(cause)}`, { cause })
  })
  return decodeText(bytes).replaceAll('\r\n', '\n')
}
