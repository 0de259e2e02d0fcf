/**
 * What admits a host, in the two forms that people paste: the words of `flotilla join …`, and one URL that says the same.
 * The URL has token and hash behind its #, which no HTTP client sends and no proxy writes down.
 */
import { parseToken } from '../crds/bootstrap-token.ts'

export interface Invitation {
  /** https://HOST:PORT */
  readonly server: URL
  readonly token: string
  /** sha256:… of the fleet's authority, by which the server is known. */
  readonly caHash: string
  /** The host becomes one more server, not a machine. */
  readonly asServer: boolean
}

export interface InvitationWords {
  /** Address of a server, or the URL that says all. */
  readonly server?: string | undefined
  readonly token?: string | undefined
  readonly caHash?: string | undefined
  readonly asServer?: boolean | undefined
  /** A word that belongs to nothing. */
  readonly stray?: string | undefined
}

const DEFAULT_PORT = '6443'
const HASH_DIGITS = 64
const AGAIN = 'copy the whole line that flotilla token create printed'
const ROLES = { machine: false, server: true } as const
const IN_URL = /#(machine|server):([^:]*):(.*)$/s

export function lineOf({ server, token, caHash, asServer }: Invitation): string {
  return `flotilla join ${withPort(server)} --token ${token} --ca-hash ${caHash}${asServer ? ' --server' : ''}`
}

/** Of characters that neither shells nor YAML take for their own. */
export function urlOf({ server, token, caHash, asServer }: Invitation): string {
  return `${withPort(server)}/#${asServer ? 'server' : 'machine'}:${token}:${caHash}`
}

/** Said even where it is 443: without it people mean 6443. */
function withPort({ hostname, port }: URL): string {
  return `https://${hostname}:${port || 443}`
}

/** Whether a text is such a URL, whole or damaged, and not the address of a server or of a discovery service. */
export function isInvitationUrl(text: string): boolean {
  return IN_URL.test(unpacked(text))
}

/** Throws a sentence that names what is wrong. Harmless traces of pasting are taken off: quotes around, blanks and breaks inside. */
export function readInvitation(words: InvitationWords): Invitation {
  if (words.stray !== undefined)
    throw new Error(
      `"${words.stray}" does not belong here: the line was changed on its way, by a blank or one long dash for two. Copy it again, or take the URL of flotilla token create --url`,
    )
  const text = unpacked(words.server ?? '')
  if (text === '') throw new Error(`the server's address is missing: ${AGAIN}`)
  const [found, role, inToken, inHash] = IN_URL.exec(text) ?? []
  const server = addressOf(found === undefined ? text : text.slice(0, -found.length))
  const token = unpacked(words.token ?? inToken ?? '')
  if (token === '') throw new Error(`the token is missing: ${AGAIN}`)
  if (parseToken(token) === undefined) throw new Error(`"${token.slice(0, 6)}…" is no token: ${AGAIN}`)
  const caHash = hashOf(unpacked(words.caHash ?? inHash ?? ''))
  return { server, token, caHash, asServer: words.asServer ?? (role !== undefined && ROLES[role as 'machine']) }
}

/** What of it nobody else may read. */
export const secretOf = ({ token }: Pick<Invitation, 'token'>): string => token.slice(token.indexOf('.') + 1)

function unpacked(text: string): string {
  return text
    .replaceAll(/[\s\u200b\ufeff]+/g, '')
    .replaceAll(/^["'`<“”‘’]+|(?<!["'`>“”‘’])["'`>“”‘’]+$/g, '')
    .replaceAll(/%(?:23|3A)/gi, (code) => (code === '%23' ? '#' : ':'))
}

function hashOf(text: string): string {
  const digits = text.toLowerCase().replace(/^sha256:/, '')
  if (digits === '') throw new Error(`the hash of the fleet's authority (--ca-hash) is missing: ${AGAIN}`)
  if (!/^[0-9a-f]*$/.test(digits)) throw new Error(`"${text}" is no hash of an authority: ${AGAIN}`)
  if (digits.length !== HASH_DIGITS)
    throw new Error(`the hash has ${digits.length} digits, not ${HASH_DIGITS}: ${AGAIN}`)
  return `sha256:${digits}`
}

function addressOf(given: string): URL {
  const text = given.includes('://') ? given : `https://${given}`
  if (/^https?:\/\/\[fe[89ab][0-9a-f]:/i.test(text))
    throw new Error(
      `"${given}" holds on one cable only (link-local): start the server with --advertise-host and another of its addresses`,
    )
  if (!URL.canParse(text))
    throw new Error(`"${given}" is no address of a server: give for example https://10.0.0.1:6443`)
  const url = new URL(text)
  if (url.protocol === 'http:') throw new Error(`servers speak TLS alone: write https://${url.host}, not ${text}`)
  if (url.protocol !== 'https:' || url.hostname === '' || url.username !== '')
    throw new Error(`"${given}" is no address of a server: give for example https://10.0.0.1:6443`)
  if (url.pathname !== '/' || url.search !== '')
    throw new Error(
      `${text} admits no machine: join with what "flotilla token create" prints; a discovery URL is for servers that begin together`,
    )
  if (url.port === '' && !/:0*443\/?$/.test(text)) url.port = DEFAULT_PORT
  return new URL(url.origin)
}
