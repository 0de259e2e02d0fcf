/** The `--oidc-…` flags, as in kube-apiserver. */
import { readFile } from 'node:fs/promises'
import { createSecureContext } from 'node:tls'
import { InvalidArgumentError, Option } from 'commander'
import type { ApiServerOptions } from '../../api-server/main.ts'
import { isSystemName } from '../../crds/access/identity.ts'
import { describeFileError } from '../cli/terminal/failure.ts'

export interface OidcFlags {
  readonly oidcIssuerUrl?: string
  readonly oidcClientId?: string
  readonly oidcUsernameClaim: string
  readonly oidcUsernamePrefix?: string
  readonly oidcGroupsClaim?: string
  readonly oidcGroupsPrefix?: string
  readonly oidcCaFile?: string
  readonly oidcRequiredClaim?: Readonly<Record<string, string>>
  readonly oidcSigningAlgs?: readonly string[]
}

const ALGORITHMS = ['RS256', 'RS384', 'RS512', 'ES256', 'ES384', 'ES512', 'PS256', 'PS384', 'PS512']

export const oidcOptions = () => [
  new Option('--oidc-issuer-url <url>', 'HTTPS URL of the OpenID Connect provider that issues ID tokens')
    .env('FLOTILLA_OIDC_ISSUER_URL')
    .argParser(parseIssuerUrl),
  new Option('--oidc-client-id <id>', 'client ID that tokens must be issued for').env('FLOTILLA_OIDC_CLIENT_ID'),
  new Option('--oidc-username-claim <claim>', 'claim to use as the user name')
    .env('FLOTILLA_OIDC_USERNAME_CLAIM')
    .default('sub'),
  new Option(
    '--oidc-username-prefix <prefix>',
    'prefix for user names; "-" for none (default: the issuer URL and "#"; none for the email claim)',
  )
    .env('FLOTILLA_OIDC_USERNAME_PREFIX')
    .argParser(parsePrefix),
  new Option('--oidc-groups-claim <claim>', "claim to use as the user's groups").env('FLOTILLA_OIDC_GROUPS_CLAIM'),
  new Option('--oidc-groups-prefix <prefix>', 'prefix for group names')
    .env('FLOTILLA_OIDC_GROUPS_PREFIX')
    .argParser(parsePrefix),
  new Option('--oidc-ca-file <file>', 'CA certificate for verifying the provider (default: the public CAs)').env(
    'FLOTILLA_OIDC_CA_FILE',
  ),
  new Option('--oidc-required-claim <key=value>', 'claim that tokens must contain (repeatable)')
    .env('FLOTILLA_OIDC_REQUIRED_CLAIM')
    .argParser(parseRequiredClaims),
  new Option('--oidc-signing-algs <names>', 'comma-separated accepted signing algorithms (default: RS256)')
    .env('FLOTILLA_OIDC_SIGNING_ALGS')
    .argParser(parseAlgorithms),
]

/** Rejects if a required flag is missing or the CA file is invalid. */
export async function resolveOidcFlags(flags: OidcFlags): Promise<Pick<ApiServerOptions, 'oidc'>> {
  const { oidcIssuerUrl: issuerUrl, oidcClientId: clientId, oidcUsernameClaim: usernameClaim } = flags
  if (issuerUrl === undefined || clientId === undefined) {
    const others = Object.entries(flags).filter(([name]) => name.startsWith('oidc') && name !== 'oidcUsernameClaim')
    if (others.every(([, value]) => value === undefined) && usernameClaim === 'sub') return {}
    throw new Error('OpenID Connect requires both --oidc-issuer-url and --oidc-client-id')
  }
  const byDefault = usernameClaim === 'email' ? '' : `${issuerUrl}#`
  return {
    oidc: {
      issuerUrl,
      clientId,
      usernameClaim,
      usernamePrefix: flags.oidcUsernamePrefix === '-' ? '' : flags.oidcUsernamePrefix || byDefault,
      groupsClaim: flags.oidcGroupsClaim,
      groupsPrefix: flags.oidcGroupsPrefix ?? '',
      requiredClaims: flags.oidcRequiredClaim ?? {},
      signingAlgs: flags.oidcSigningAlgs ?? ['RS256'],
      ca: flags.oidcCaFile === undefined ? undefined : await readCaFile(flags.oidcCaFile),
    },
  }
}

async function readCaFile(file: string): Promise<string> {
  const ca = await readFile(file, 'utf8').catch((cause: unknown) => {
    throw new Error(`--oidc-ca-file ${file} cannot be read: ${describeFileError(cause)}`, { cause })
  })
  try {
    if (!ca.includes('-----BEGIN CERTIFICATE-----')) throw new Error('the file contains none')
    createSecureContext({ ca })
    return ca
  } catch (cause) {
    throw new Error(`--oidc-ca-file ${file} needs a certificate (PEM): ${(cause as Error).message}`, { cause })
  }
}

function parseIssuerUrl(text: string): string {
  const { protocol, username, password, search, hash } = URL.canParse(text) ? new URL(text) : {}
  if (protocol === 'https:' && !username && !password && !search && !hash) return text
  throw new InvalidArgumentError("Expected the provider's https issuer URL, without user, query or fragment.")
}

function parsePrefix(text: string): string {
  if (!isSystemName(text)) return text
  throw new InvalidArgumentError('This prefix is reserved for system components.')
}

/** Parses `a=b`, or a comma-separated list as given in the environment. */
function parseRequiredClaims(text: string, before: Readonly<Record<string, string>> = {}): Record<string, string> {
  const pairs = text.split(/,(?=[^,=]+=)/).map((pair) => /^([^=]+)=(.*)$/s.exec(pair))
  if (pairs.includes(null)) throw new InvalidArgumentError('Expected CLAIM=VALUE, such as hd=example.com')
  return { ...before, ...Object.fromEntries(pairs.map((pair) => [pair?.[1]?.trim(), pair?.[2]])) }
}

function parseAlgorithms(text: string, before: readonly string[] = []): string[] {
  const names = text.split(',').map((name) => name.trim())
  if (names.every((name) => ALGORITHMS.includes(name))) return [...before, ...names]
  throw new InvalidArgumentError(`Supported algorithms: ${ALGORITHMS.join(', ')}.`)
}

export const isRepeatable = ({ parseArg }: Option): boolean =>
  parseArg === parseRequiredClaims || parseArg === parseAlgorithms
