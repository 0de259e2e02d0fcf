/** Parsing of pasted join commands and URLs, whether intact, altered or truncated. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import {
  formatJoinCommand,
  formatJoinUrl,
  isJoinUrl,
  type JoinArguments,
  parseJoinCredentials,
} from '../../../../../lib/domain/join/credentials.ts'

const test = suite('join credentials')
const TOKEN = 'abc123.0123456789abcdef'
const HASH = `sha256:${'0123456789abcdef'.repeat(4)}`
const WHOLE = { server: new URL('https://10.0.0.1:6443'), token: TOKEN, caHash: HASH, asServer: false }
const URL_OF_IT = `https://10.0.0.1:6443/#machine:${TOKEN}:${HASH}`
const words = (server: string, more: Partial<JoinArguments> = {}) => ({ server, token: TOKEN, caHash: HASH, ...more })

test('the join command and the join URL carry the same credentials', () => {
  for (const [address, asServer] of [
    ['https://10.0.0.1:6443', false],
    ['https://fleet.example.com:443', true],
    ['https://[2001:db8::1]:6443', false],
  ] as const) {
    const invitation = { ...WHOLE, server: new URL(address), asServer }
    assert.equal(parseJoinCredentials({ server: formatJoinUrl(invitation) }), invitation)
    assert.ok(formatJoinUrl(invitation).startsWith(`${address}/#`))
    const [, , server = '', , token, , caHash, flag] = formatJoinCommand(invitation).split(' ')
    assert.equal(parseJoinCredentials({ server, token, caHash, asServer: flag !== undefined }), invitation)
  }
  assert.is(formatJoinUrl(WHOLE), URL_OF_IT)
})

test('the URL needs no quotes in a cloud-config, and requests omit its secret', () => {
  for (const version of ['1.1', '1.2'] as const) {
    const text = `#cloud-config\ncoreos:\n  etcd2:\n    discovery: ${URL_OF_IT}\n    name: a\n`
    assert.equal(parse(text, { version }).coreos.etcd2, { discovery: URL_OF_IT, name: 'a' })
  }
  const { pathname, search } = new URL(URL_OF_IT)
  assert.is(pathname + search, '/')
  assert.ok(isJoinUrl(URL_OF_IT))
  assert.not.ok(isJoinUrl('https://discovery.etcd.io/3e86b59982e49066c5d813af1c2e2579cbf573de'))
})

const ACCEPTED: readonly (readonly [string, JoinArguments])[] = [
  ['quotes around', words(`"https://10.0.0.1:6443"`, { token: `'${TOKEN}'`, caHash: `“${HASH}”` })],
  ['whitespace', { server: ` ${URL_OF_IT.slice(0, 40)}\n  ${URL_OF_IT.slice(40)}\r\n` }],
  ['angle brackets from an email', { server: `<${URL_OF_IT}>` }],
  ['an escaped #', { server: URL_OF_IT.replace('#', '%23') }],
  ['a slash at the end', words('https://10.0.0.1:6443/')],
  ['no port', words('https://10.0.0.1')],
  ['no https://', words('10.0.0.1')],
  ['an uppercase hash without its algorithm', words('10.0.0.1', { caHash: HASH.slice(7).toUpperCase() })],
]

for (const [what, given] of ACCEPTED)
  test(`${what} is tolerated`, () => assert.equal(parseJoinCredentials(given), WHOLE))

const REFUSED: readonly (readonly [string, JoinArguments, RegExp])[] = [
  ['nothing', {}, /^the server's address is missing: copy the whole command/],
  ['http://', words('http://10.0.0.1:6443'), /^the server requires TLS: use https:\/\/10\.0\.0\.1:6443, not http:/],
  ['no address', words('https://'), /^"https:\/\/" is not a server address, such as/],
  ['an invalid port', words('10.0.0.1:99999'), /^"10\.0\.0\.1:99999" is not a server address/],
  ['a link-local address', words('https://[fe80::1%eth0]:6443'), /is a link-local address: .* --advertise-host/],
  [
    'a discovery URL',
    words('https://discovery.etcd.io/3e86b5'),
    /is not a join URL: use the output of "flotilla token/,
  ],
  ['no token', { server: '10.0.0.1', caHash: HASH }, /^the token is missing: copy the whole command/],
  [
    'a truncated token',
    words('10.0.0.1', { token: 'abc123' }),
    /^"abc123…" is not a valid token: copy the whole command/,
  ],
  ['no hash', { server: '10.0.0.1', token: TOKEN }, /^the CA hash .* is missing: copy the whole command/],
  ['a truncated hash', { server: URL_OF_IT.slice(0, -10) }, /^the hash has 54 digits, not 64: copy the whole command/],
  [
    'a long dash',
    words('10.0.0.1', { extraArgument: '—token' }),
    /^unexpected argument "—token": the command was probably altered/,
  ],
]

for (const [what, given, output] of REFUSED)
  test(`${what} is reported`, () => assert.throws(() => parseJoinCredentials(given), output))

test.run()
