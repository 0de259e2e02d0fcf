/** The credentials of the DNS providers and of the external account binding. No error quotes them. Pure. */

/** Has one entry per zone, named after the zone, and `EAB_KEY`. */
export const CREDENTIALS = { namespace: 'kube-system', name: 'flotilla-acme-credentials' } as const
export const EAB_KEY = 'EAB_KEY'

export interface TsigKey {
  readonly algorithm: string
  readonly name: string
  readonly secret: Buffer
}

/** Reads the output of BIND's `tsig-keygen` or Knot's `keymgr -t`, or `ALGORITHM:NAME:SECRET`. */
export function parseTsigKey(text: string): TsigKey {
  const uncommented = text.replace(/#.*/g, '')
  const isConfig = /\balgorithm\b/.test(uncommented)
  const words = (isConfig ? uncommented : text).split(/[\s"';:{}#]+/).filter((word) => word !== '')
  const after = (keyword: string) => (words.includes(keyword) ? words[words.indexOf(keyword) + 1] : undefined)
  const [algorithm = '', name = '', secret = ''] = isConfig
    ? [after('algorithm'), after('id') ?? after('key'), after('secret')]
    : words
  if (isConfig && words.indexOf('secret') !== words.lastIndexOf('secret'))
    throw new Error('the file must contain only one TSIG key')
  if (!/^hmac-sha(1|224|256|384|512)$/i.test(algorithm) || !/^[\w.-]{1,253}$/.test(name) || !/^[\w+/]+=*$/.test(secret))
    throw new Error('expected an HMAC-SHA key from "tsig-keygen" or "keymgr -t", or hmac-sha256:NAME:SECRET')
  return { algorithm: algorithm.toLowerCase(), name: name.toLowerCase(), secret: Buffer.from(secret, 'base64') }
}

/** An API token or a base64url key. */
export function parseToken(text: string): string {
  if (!/^[\w+/=.~-]+$/.test(text.trim())) throw new Error('expected only the token or key, on one line')
  return text.trim()
}
