/** Selecting the credentials for an image from pull secrets. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Secret } from '../../../../../crds/kubernetes/index.ts'
import { findRegistryLogins } from '../../../../../lib/domain/images/registry-logins.ts'

const test = suite('pods: registry credentials')

const encoded = (value: unknown) => Buffer.from(JSON.stringify(value)).toString('base64')
const auth = (text: string) => ({ auth: Buffer.from(text).toString('base64') })
const secret = (data: Record<string, string>) => ({ metadata: { name: 's' }, data }) as unknown as Secret
const now = (auths: object) => secret({ '.dockerconfigjson': encoded({ auths }) })

const ALL = [
  now({ 'https://index.docker.io/v1/': auth('hub:a:b'), 'r.example:5000': { username: 'whole', password: 'x' } }),
  now({ 'r.example:5000/team': auth('team:x'), '*.corp.example': auth('corp:x') }),
  secret({ '.dockercfg': encoded({ 'old.example': auth('old:x') }) }),
]

const ROWS: readonly [image: string, usernames: string][] = [
  ['busybox', 'hub'],
  ['team/web:2', 'hub'],
  ['docker.io/library/busybox', 'hub'],
  ['r.example:5000/web', 'whole'],
  ['r.example:5000/team/web@sha256:0', 'team whole'],
  ['r.example:5000/team:1.0', 'team whole'],
  ['r.example/web', ''],
  ['a.corp.example/web', 'corp'],
  ['a.corp.example:5000/web', ''],
  ['a.b.corp.example/web', ''],
  ['old.example/web', 'old'],
  ['localhost/web', ''],
]

const usernames = (image: string, secrets: Secret[]) =>
  findRegistryLogins(image, secrets)
    .map(({ username }) => username)
    .join(' ')

for (const [image, expected] of ROWS)
  test(`${image}: ${expected || 'anonymous'}`, () => {
    assert.is(usernames(image, ALL), expected)
  })

const KEYS: readonly [key: string, image: string, serveraddress: string | undefined][] = [
  ['*-docker.example', 'eu-docker.example/a', 'eu-docker.example'],
  ['*-docker.example', 'eu.example/a', undefined],
  ['12*.0.0.1:5000', '127.0.0.1:5000/a', '127.0.0.1:5000'],
  ['r.*', 'r.example:5000/a', undefined],
  ['https://R.example/v2/team/', 'r.example/team/a', 'r.example'],
  ['r.example/team/app', 'r.example/other/app', undefined],
  ['[::1]:5000', '[::1]:5000/a', '[::1]:5000'],
  ['docker.io/library/busybox', 'docker.io/busybox:1', 'https://index.docker.io/v1/'],
  ['[*', 'r/a', undefined],
  ['[*.example', 'r.example/a', undefined],
]

for (const [key, image, serveraddress] of KEYS)
  test(`the key ${key} ${serveraddress ? 'matches' : 'does not match'} ${image}`, () => {
    assert.is(findRegistryLogins(image, [now({ [key]: auth('a:b') })])[0]?.serveraddress, serveraddress)
  })

test('each distinct login is tried once, in the order of the Secrets', () => {
  const entries = [
    auth('old:x'),
    { ...auth('new:x'), username: 'new', password: 'x' },
    auth('old:x'),
    { ...auth('a:x'), username: 'b' },
  ]
  assert.is(
    usernames(
      'r.example/a',
      entries.map((entry) => now({ 'r.example': entry })),
    ),
    'old new a b',
  )
})

test('a password may contain colons, and malformed entries do no harm', () => {
  const malformed = [secret({ '.dockercfg': 'bm8=' }), now({ 'docker.io': { auth: 5 } })]
  assert.equal(findRegistryLogins('busybox', [...malformed, ...ALL]).at(-1), {
    serveraddress: 'https://index.docker.io/v1/',
    username: 'hub',
    password: 'a:b',
  })
})

test.run()
