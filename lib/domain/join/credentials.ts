/**
 * Join credentials in their two forms: the arguments of `flotilla join`, and a single URL. The URL carries the token
 * and hash in its fragment, which HTTP clients never send and proxies cannot log.
 */
import { parseToken } from '../access/bootstrap-token.ts'
import { isBootstrapUrl } from './bootstrap-url.ts'

export interface JoinCredentials {
  /** https://HOST:PORT */
  readonly server: URL
  readonly token: string
  /** The sha256:… hash of the fleet's CA, used to verify the server. */
  readonly caHash: string
  /** Join as a server instead of a machine. */
  readonly asServer: boolean
}

export interface JoinArguments {
  /** A server address or a join URL. */
  readonly server?: string | undefined
  readonly token?: string | undefined
  readonly caHash?: string | undefined
  readonly asServer?: boolean | undefined
  /** An unexpected extra argument. */
  readonly extraArgument?: string | undefined
}

const DEFAULT_PORT = '6443'
const HASH_DIGITS = 64
const AGAIN = 'copy the whole command that flotilla token create printed'
const ROLES = { machine: false, server: true } as const
const IN_URL = /#(machine|server):([^:]*):(.*)$/s

export function formatJoinCommand({ server, token, caHash, asServer }: JoinCredentials): string {
  return `flotilla join ${withPort(server)} --token ${token} --ca-hash ${caHash}${asServer ? ' --server' : ''}`
}

/** The result needs no quoting in shells or YAML. */
export function formatJoinUrl({ server, token, caHash, asServer }: JoinCredentials): string {
  return `${withPort(server)}/#${asServer ? 'server' : 'machine'}:${token}:${caHash}`
}

/** Always includes the port, even 443, because a missing port means 6443. */
function withPort({ hostname, port }: URL): string {
  return `https://${hostname}:${port || 443}`
}

/** Whether the text is a join URL, even a damaged one, rather than a server or discovery address. */
export function isJoinUrl(text: string): boolean {
  return IN_URL.test(stripPasteArtifacts(text))
}

/** Parses join credentials, tolerating paste artifacts such as surrounding quotes and embedded whitespace. */
export function parseJoinCredentials(words: JoinArguments): JoinCredentials {
  if (words.extraArgument !== undefined)
    throw new Error(
      `unexpected argument "${words.extraArgument}": the command was probably altered by an extra space or a long dash in place of --. Copy it again, or use the URL from flotilla token create --url`,
    )
  const text = stripPasteArtifacts(words.server ?? '')
  if (text === '') throw new Error(`the server's address is missing: ${AGAIN}`)
  if (isBootstrapUrl(text)) throw new Error('this is a bootstrap URL: run "flotilla join URL" with it')
  const [found, role, inToken, inHash] = IN_URL.exec(text) ?? []
  const server = parseServerAddress(found === undefined ? text : text.slice(0, -found.length))
  const token = stripPasteArtifacts(words.token ?? inToken ?? '')
  if (token === '') throw new Error(`the token is missing: ${AGAIN}`)
  if (parseToken(token) === undefined) throw new Error(`"${token.slice(0, 6)}…" is not a valid token: ${AGAIN}`)
  const caHash = parseCaHash(stripPasteArtifacts(words.caHash ?? inHash ?? ''))
  return { server, token, caHash, asServer: words.asServer ?? (role !== undefined && ROLES[role as 'machine']) }
}

export const secretOf = ({ token }: Pick<JoinCredentials, 'token'>): string => token.slice(token.indexOf('.') + 1)

function stripPasteArtifacts(text: string): string {
  return text
    .replaceAll(/[\s\u200b\ufeff]+/g, '')
    .replaceAll(/^["'`<“”‘’]+|(?<!["'`>“”‘’])["'`>“”‘’]+$/g, '')
    .replaceAll(/%(?:23|3A)/gi, (code) => (code === '%23' ? '#' : ':'))
}

function parseCaHash(text: string): string {
  const digits = text.toLowerCase().replace(/^sha256:/, '')
  if (digits === '') throw new Error(`the CA hash (--ca-hash) is missing: ${AGAIN}`)
  if (!/^[0-9a-f]*$/.test(digits)) throw new Error(`"${text}" is not a valid CA hash: ${AGAIN}`)
  if (digits.length !== HASH_DIGITS)
    throw new Error(`the hash has ${digits.length} digits, not ${HASH_DIGITS}: ${AGAIN}`)
  return `sha256:${digits}`
}

function parseServerAddress(given: string): URL {
  const text = given.includes('://') ? given : `https://${given}`
  if (/^https?:\/\/\[fe[89ab][0-9a-f]:/i.test(text))
    throw new Error(
      `"${given}" is a link-local address: start the server with --advertise-host and another of its addresses`,
    )
  if (!URL.canParse(text)) throw new Error(`"${given}" is not a server address, such as https://10.0.0.1:6443`)
  const url = new URL(text)
  if (url.protocol === 'http:') throw new Error(`the server requires TLS: use https://${url.host}, not ${text}`)
  if (url.protocol !== 'https:' || url.hostname === '' || url.username !== '')
    throw new Error(`"${given}" is not a server address, such as https://10.0.0.1:6443`)
  if (url.pathname !== '/' || url.search !== '')
    throw new Error(
      `${text} is not a join URL: use the output of "flotilla token create"; discovery URLs only bootstrap servers`,
    )
  if (url.port === '' && !/:0*443\/?$/.test(text)) url.port = DEFAULT_PORT
  return new URL(url.origin)
}
