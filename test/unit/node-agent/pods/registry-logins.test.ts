/** Selecting the credentials for an image from pull secrets. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Secret } from '../../../../crds/kubernetes/index.ts'
import { findRegistryLogin } from '../../../../node-agent/pods/registry-logins.ts'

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

const ROWS: readonly [image: string, username: string | undefined][] = [
  ['busybox', 'hub'],
  ['team/web:2', 'hub'],
  ['docker.io/library/busybox', 'hub'],
  ['r.example:5000/web', 'whole'],
  ['r.example:5000/team/web@sha256:0', 'team'],
  ['r.example:5000/teams/web', 'whole'],
  ['r.example/web', undefined],
  ['a.corp.example/web', 'corp'],
  ['a.b.corp.example/web', undefined],
  ['old.example/web', 'old'],
  ['localhost/web', undefined],
]

for (const [image, username] of ROWS)
  test(`${image}: ${username ?? 'anonymous'}`, () => {
    assert.is(findRegistryLogin(image, ALL)?.username, username)
  })

test('a password may contain colons, and an entry with invalid JSON is skipped', () => {
  assert.equal(findRegistryLogin('busybox', [secret({ '.dockercfg': 'bm8=' }), ...ALL]), {
    serveraddress: 'https://index.docker.io/v1/',
    username: 'hub',
    password: 'a:b',
  })
})

test.run()
