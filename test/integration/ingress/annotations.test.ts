// deadline: 90 s
/** The annotations of ingress-nginx, through a real HAProxy. */
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { join } from 'node:path'
import fc from 'fast-check'
import * as assert from 'uvu/assert'
import { Namespace } from '../../../crds/kubernetes/index.ts'
import { IngressClass } from '../../../crds/kubernetes/network.ts'
import { pathMatches } from '../../../lib/domain/ingress/features/rewrite.ts'
import { compilePattern } from '../../../lib/domain/ingress/pattern.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { driveStage, outcome } from '../../support/ingress/drive.ts'
import { echo, listen, received, selfSigned } from '../../support/ingress/echo.ts'
import { pathTo, ruleOf, send } from '../../support/ingress/objects.ts'
import { ADDRESS, STAGE_REQUIREMENTS, type Stage, startStage } from '../../support/ingress/stage.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('ingress annotations', { needs: STAGE_REQUIREMENTS })
const [A, B, C] = ['10.77.0.11', '10.77.0.12', '10.77.0.13']
const REGEX = { 'use-regex': 'true' }
const LOGIN = { 'auth-type': 'basic', 'auth-secret': 'users' }
let stage: Stage
let port: number
let created = 0
const { create, createSecret, eventually, routes, warning } = driveStage(() => stage)

test.before(async () => {
  stage = await startStage()
  port = await listen(createServer(echo))
  await stage.admin.create(Namespace, { metadata: { name: 'other' } })
  await stage.expose('a', port, [A])
  await stage.expose('b', port, [B])
  await stage.expose('c', port, [C], 'other')
  await createSecret('users', { username: 'alice', password: 'secret' }, 'kubernetes.io/basic-auth')
  await until(() => stage.admin.get(IngressClass, 'flotilla'), { what: 'the class' })
})
test.after(async () => await stage?.[Symbol.asyncDispose]())

/** Routes `HOST/PATH` to a Service, and returns the name of the Ingress. Short annotation names are those of ingress-nginx. */
async function route(
  url: string,
  service: string,
  annotations: Record<string, string> = {},
  pathType = 'ImplementationSpecific',
) {
  const [name, at] = [`i${++created}`, url.indexOf('/')]
  const named = Object.entries(annotations).map(([key, value]) => [
    key.includes('/') ? key : `nginx.ingress.kubernetes.io/${key}`,
    value,
  ])
  const rules = [ruleOf(url.slice(0, at), pathTo(service, url.slice(at), pathType))]
  await create(name, { rules }, Object.fromEntries(named), service === 'c' ? 'other' : 'default')
  return name
}

const at = (host: string, expected: Record<string, string | number>) =>
  routes(Object.fromEntries(Object.entries(expected).map(([path, value]) => [`http://${host}${path}`, value])))
const redirectOf = async (url: string) =>
  send(ADDRESS, url).then(({ status, headers }) => `${status} ${headers.location}`)
const endpointsOf = async (url: string, count: number, headers = {}) => {
  const responses: string[] = []
  while (responses.length < count) responses.push(String(await outcome(url, { headers })).split(' ')[0] ?? '')
  return responses
}
const distinct = async (...call: Parameters<typeof endpointsOf>) => [...new Set(await endpointsOf(...call))].sort()

test('regular expressions ignore case, apply to the whole host and are tried longest first', async () => {
  await route('re/foo/bar', 'a')
  await route('re/foo/bar/[A-Z0-9]{3}$', 'b', REGEX)
  await route('re/foo/bar/bar', 'a')
  await route('re/only', 'b', {}, 'Exact')
  await route('re/(?!api)v\\d+', 'b')
  const invalid = await route('re/(a', 'a', REGEX)
  const literal = await route('plain/api/.*', 'a')
  await route('plain/str', 'b', { 'ingress.flotilla.dev/string-prefixes': 'true' })
  await at('plain', { '/string': `${B} /string`, '/api/x': 404 })
  await at('re', {
    '/FOO/barn': `${A} /FOO/barn`,
    '/foo/bar/bar': `${B} /foo/bar/bar`,
    '/only': `${B} /only`,
    '/only/x': 404,
    '/v12': `${B} /v12`,
    '/x/foo/bar': 404,
  })
  assert.match(await warning(invalid, 'InvalidPath'), 'is not served')
  assert.match(await warning(literal, 'PathNotRegex'), 'use-regex')
})

test('rewrites use captures, keep the query and the encoding, and set the forwarded prefix', async () => {
  await route('rw/(app)(/|$)(.*)', 'a', {
    'rewrite-target': '/$3',
    'x-forwarded-prefix': '/$1',
    'upstream-vhost': '$service_name.$namespace.svc',
  })
  await route('rw/all', 'a', { 'rewrite-target': '/' })
  await route('rw/q/(.*)', 'a', { 'rewrite-target': '/index.php?page=$1' })
  await route('rw/drop(/.*)', 'a', { 'rewrite-target': '$1?' })
  await route('rw/out/(.*)', 'a', { 'rewrite-target': 'https://elsewhere.example/$1' })
  await route('rw/odd', 'a', { 'rewrite-target': `/"'{}\\%25[src]` })
  await at('rw', {
    '/app': `${A} /`,
    '/APP/x/y?z=1&a=%20': `${A} /x/y?z=1&a=%20`,
    '/app/a%20b%3F%252e': `${A} /a%20b%3F%252e`,
    '/%61pp/a%20b/c%3F': `${A} /a%20b/c%3F`,
    '/app/a%0d%0aX:%20y': 400,
    '/all/x?y': `${A} /?y`,
    '/q/a/b&c?d=e': `${A} /index.php?page=a/b%26c&d=e`,
    '/drop/x?y': `${A} /x`,
    '/odd': `${A} /"'{}\\%25[src]`,
  })
  assert.is(await redirectOf('http://rw/out/x?y'), '302 https://elsewhere.example/x?y')
  const headers = await received('http://rw/app/x')
  assert.equal(
    [headers['x-forwarded-prefix'], headers.host, headers['x-forwarded-host']],
    ['/app', 'a.default.svc', 'rw'],
  )
})

test("neither an expression nor a rewrite avoids another path's authentication or takes another namespace's path", async () => {
  await route('guard/admin/', 'a', { ...LOGIN, 'ingress.flotilla.dev/share-hosts-with': 'other' }, 'Prefix')
  await route('guard/shop', 'b')
  await route('guard/(adm.*|nothing)', 'a', REGEX)
  await route('guard/admin/public/.*', 'a', REGEX)
  await route('guard/pub/?(.*)', 'a', { 'rewrite-target': '/$1' })
  await route('guard/files(.*)', 'a', { 'rewrite-target': '/static/$1' })
  await route('guard/(sh.*|guest)', 'c', REGEX)
  await route('locked/', 'a', LOGIN)
  await route('locked/(.*)', 'a', REGEX)
  await route('locked/.*\\.css$', 'a', REGEX)
  await at('locked', { '/a.css': `${A} /a.css`, '/': 401, '/x': 401 })
  await at('guard', {
    '/admin': 401,
    '/ADMIN/x': 401,
    '/admire': `${A} /admire`,
    '/admin/public/x': `${A} /admin/public/x`,
    '/pub/x': `${A} /x`,
    '/pub/admin': 403,
    '/pub%61dmin/x': 403,
    '/files../admin': 400,
    '/files%2e%2e/admin': 400,
    '/shop': `${B} /shop`,
    '/guest': `${C} /guest`,
  })
})

test('an expression that backtracks without end is cut off, and its request reaches no other route', async () => {
  await route('slow/(a+)+(b+)+$', 'a', { ...REGEX, ...LOGIN })
  await route('slow/(.*)/x/(.*)', 'a')
  await route('slow/', 'b')
  const long = `/c/x/${'c'.repeat(4_000)}`
  await at('slow', {
    '/ab': 401,
    [`/${'a'.repeat(60)}b!`]: 400,
    [long]: `${A} ${long}`,
    [`/${'c'.repeat(5_000)}`]: 414,
  })
})

test('HAProxy compiles every expression that is accepted', async () => {
  const pieces =
    String.raw`a z - . : = ! , 9 ' " # ü / ^ $ | * + ? ( ) ( ) (?: (?! (?i) (?< (* [ ] [ ] [^ { } {2} {0,9} {,3} \ \d \w \b \1 \Q \] \-`.split(
      ' ',
    )
  const texts = fc
    .sample(fc.array(fc.constantFrom(...pieces), { maxLength: 9, size: 'max' }), { numRuns: 30_000, seed: 1 })
    .map((each) => each.join(''))
  const large = [
    '[ab]'.repeat(512),
    '([ab]?[cd]*){0,99}',
    `${'('.repeat(50)}a${')+'.repeat(50)}`,
    `(${'[ab]'.repeat(250)}){4}`,
  ]
  const accepted = [...texts, ...large].flatMap((text) => compilePattern(text) ?? [])
  assert.ok(accepted.length > 5_000)
  const file = join(tempDir(), 'haproxy.cfg')
  writeFileSync(
    file,
    `frontend f\n mode http\n bind :1\n${accepted.map(({ source }, at) => ` acl a${at % 50} ${pathMatches(source)}\n`).join('')}`,
  )
  await runOrThrow('haproxy', ['-c', '-f', file])
})

test('redirects need no Service, and an alias takes no host of another namespace', async () => {
  await route('old/', 'missing', {
    'permanent-redirect': 'https://new.example$request_uri',
    'permanent-redirect-code': '308',
  })
  await route('old/docs/(.*)', 'missing', { ...REGEX, 'temporal-redirect': 'https://docs.example/%20$1' })
  await route('start/app(.*)', 'a', { ...REGEX, 'app-root': '/app/start' })
  await route('www.theirs.example/', 'c')
  const taken = await route('theirs.example/', 'a', { 'from-to-www-redirect': 'true' })
  await route('www.shop.example/', 'a', {
    'from-to-www-redirect': 'true',
    'server-alias': 'store.example',
    'proxy-redirect-from': 'http://internal:8080/',
    'proxy-redirect-to': 'https://$host/',
  })
  await eventually(
    () =>
      Promise.all(
        ['old/a?b', 'old/docs/x', 'start/', 'shop.example/a?b', 'store.example/away'].map((url) =>
          redirectOf(`http://${url}`),
        ),
      ),
    [
      '308 https://new.example/a?b',
      '302 https://docs.example/%20x',
      '302 http://start/app/start',
      '308 http://www.shop.example/a?b',
      '200 https://store.example/next',
    ],
  )
  assert.is(await outcome('http://www.theirs.example/'), `${C} /`)
  assert.match(await warning(taken, 'HostTaken'), 'alias')
})

test('a canary never serves alone, and is selected by header, then cookie, then weight', async () => {
  const canary = { canary: 'true', 'canary-by-header': 'X-Canary', 'canary-by-cookie': 'beta' }
  assert.match(
    await warning(await route('canary/', 'b', { ...canary, 'canary-weight': '30' }), 'CanaryNotApplied'),
    'same host',
  )
  assert.is(await outcome('http://canary/'), 404)
  await route('canary/', 'a')
  await route('value/v/(.*)', 'a', { 'rewrite-target': '/$1', ...LOGIN })
  await route('value/v/(.*)', 'b', { ...canary, 'canary-by-header-value': 'a "b"' })
  await route('pattern/', 'a')
  await route('pattern/', 'b', { ...canary, 'canary-by-header-pattern': '^eu-|beta$' })
  await stage.expose('empty', port, [])
  await route('idle/', 'empty', { canary: 'true', 'canary-weight': '100' })
  await route('idle/', 'a')
  await at('idle', { '/': `${A} /` })
  const share = (await endpointsOf('http://canary/', 200)).filter((address) => address === B).length
  assert.ok(share > 25 && share < 100, `${share} of 200`)
  assert.equal(await distinct('http://canary/', 20, { 'x-canary': 'always', cookie: 'beta=never' }), [B])
  assert.equal(await distinct('http://canary/', 20, { 'x-canary': 'never', cookie: 'beta=always' }), [A])
  assert.equal(await distinct('http://canary/', 20, { 'x-canary': 'other', cookie: 'a=b; beta=always' }), [B])
  const request = (url: string, value: string, auth = 'alice:secret') =>
    outcome(url, { auth, headers: { 'x-canary': value } })
  assert.equal(
    await Promise.all([
      request('http://value/v/x', 'a "b"'),
      request('http://value/v/x', 'always'),
      request('http://value/v/x', 'a "b"', 'a:b'),
    ]),
    [`${B} /x`, `${A} /x`, 401],
  )
  assert.equal(await Promise.all(['eu-1', 'my-beta', 'us-eu-'].map((value) => request('http://pattern/', value))), [
    `${B} /`,
    `${B} /`,
    `${A} /`,
  ])
})

test('a cookie keeps a client on its endpoint or canary, also for endpoints that were added later', async () => {
  await stage.expose('pair', port, [A])
  await route('sticky/', 'pair', { affinity: 'cookie', 'session-cookie-samesite': 'lax' })
  await route('hashed/', 'pair', { 'upstream-hash-by': '$arg_user' })
  await route('split/', 'a', { affinity: 'cookie' })
  await route('split/', 'b', { canary: 'true', 'canary-weight': '50' })
  await eventually(() => distinct('http://split/', 20), [A, B])
  await stage.setEndpoints('pair', [A, B])
  await eventually(() => distinct('http://sticky/', 4), [A, B])
  const cookies = new Map<string, string | undefined>()
  for (const url of ['http://sticky/', 'http://split/', 'http://sticky/', 'http://split/']) {
    const { body, headers } = await send(ADDRESS, url)
    assert.match(String(headers['set-cookie']), /^INGRESSCOOKIE=[\w-]+; Path=\/; HttpOnly(; SameSite=Lax)?$/)
    const cookie = headers['set-cookie']?.[0]?.split(';')[0]
    assert.equal(await distinct(url, 10, { cookie }), [body.split(' ')[0]])
    assert.is((await send(ADDRESS, url, { headers: { cookie } })).headers['set-cookie'], undefined)
    cookies.set(url + body, cookie)
  }
  const users = await Promise.all(Array.from({ length: 20 }, (_, user) => distinct(`http://hashed/?user=${user}`, 3)))
  assert.equal([...new Set(users.map(String))].sort(), [A, B])
  await stage.setEndpoints('pair', [B])
  const moved = () => send(ADDRESS, 'http://sticky/', { headers: { cookie: cookies.get(`http://sticky/${A} /`) } })
  await eventually(
    async () => (await moved()).headers['set-cookie']?.[0]?.split(';')[0],
    cookies.get(`http://sticky/${B} /`),
  )
})

test('CORS answers preflights before authentication, and only for the listed origins', async () => {
  await route('cors/', 'a', {
    ...LOGIN,
    'enable-cors': 'true',
    'cors-allow-origin': 'https://a.example, https://*.b.example:8443',
    'cors-allow-methods': 'GET, PUT',
    'cors-expose-headers': 'X-Id',
  })
  await at('cors', { '/': 401 })
  const request = async (origin: string, method = 'OPTIONS') => {
    const { status, headers } = await send(ADDRESS, 'http://cors/', { method, headers: { origin } })
    return [
      status,
      ...['allow-origin', 'allow-methods', 'allow-credentials', 'expose-headers'].flatMap(
        (name) => headers[`access-control-${name}`] ?? [],
      ),
    ]
  }
  assert.equal(await request('https://x.b.example:8443'), [204, 'https://x.b.example:8443', 'GET, PUT', 'true', 'X-Id'])
  assert.equal(await request('https://a.example', 'GET'), [401, 'https://a.example', 'GET, PUT', 'true', 'X-Id'])
  for (const origin of ['https://a.example.evil', 'https://aXexample', 'https://x.y.b.example:8443'])
    assert.equal(await request(origin), [401])
})

test('a rate limit admits a burst for each client, and then its rate', async () => {
  await route('minute/', 'a', { 'limit-rpm': '1', 'limit-burst-multiplier': '3', 'limit-whitelist': C })
  await route('second/', 'a', { 'limit-rps': '2', 'limit-burst-multiplier': '1', 'limit-req-status-code': '429' })
  await at('second', { '/': `${A} /` })
  const burst = async (host: string, localAddress: string, count: number) => {
    const statuses: number[] = []
    while (statuses.length < count) statuses.push((await send(ADDRESS, `http://${host}/`, { localAddress })).status)
    return statuses
  }
  for (const client of [A, B]) assert.equal(await burst('minute', client, 6), [200, 200, 200, 200, 503, 503])
  assert.equal(await burst('minute', C, 6), [200, 200, 200, 200, 200, 200])
  assert.ok((await burst('second', B, 30)).includes(429))
  await eventually(() => burst('second', B, 1), [200])
})

test('an HTTPS backend gets a server name, a default backend replaces an empty Service, and HSTS is sent only over HTTPS', async () => {
  const { 'tls.crt': cert, 'tls.key': key } = await selfSigned('backend')
  await stage.expose('tls', await listen(createHttpsServer({ cert, key }, echo)), [A])
  await stage.expose('down', port, [])
  await route('sni/named', 'tls', { 'backend-protocol': 'HTTPS', 'proxy-ssl-name': 'internal.example' })
  await route('sni/', 'tls', {
    'backend-protocol': 'HTTPS',
    'proxy-ssl-server-name': 'on',
    'hsts-max-age': '60',
    'hsts-preload': 'true',
  })
  await route('sni/down', 'down', { 'default-backend': 'b' })
  await at('sni', { '/down': `${B} /down` })
  await stage.setEndpoints('tls', [B])
  await at('sni', { '/': `${B} /` })
  assert.equal(
    [(await received('http://sni/named')).sni, (await received('http://sni/')).sni],
    ['internal.example', 'sni'],
  )
  const policyOf = async (url: string) => (await send(ADDRESS, url)).headers['strict-transport-security']
  assert.equal(
    [await policyOf('https://sni/'), await policyOf('http://sni/')],
    ['max-age=60; includeSubDomains; preload', undefined],
  )
})

/** Makes the check of the machine's HAProxy fail at each line that contains the word "unsupported". */
const INSTALL_STRICT_HAPROXY = `set -e
real=$(command -v haproxy)
cp "$real" /run/haproxy-real
cat >/run/haproxy-strict <<'SCRIPT'
#!/bin/sh
[ "$1" != -c ] || sed -i '/unsupported/s/http-request/no-such-keyword/' "$3"
exec /run/haproxy-real "$@"
SCRIPT
chmod +x /run/haproxy-strict
mount --bind /run/haproxy-strict "$real"`

test('a route that HAProxy rejects returns 503, and later routes are served', async () => {
  await runOrThrow('nsenter', ['--mount', `--target=${stage.machine.pid}`, 'sh', '-c', INSTALL_STRICT_HAPROXY])
  const rejected = await route('strict/admin', 'a', { ...LOGIN, 'auth-realm': 'unsupported' })
  await route('strict/', 'b')
  await at('strict', { '/admin': 503, '/': `${B} /` })
  assert.match(await warning(rejected, 'RulesRejected'), 'strict/admin')
})

test('a pattern or canary that HAProxy rejects in the frontend stops only itself', async () => {
  const pattern = await route('picky/admin/(unsupported|other)', 'a', REGEX)
  await route('picky/', 'b')
  await route('picky/private', 'b', { ...LOGIN, 'limit-rps': '1000' })
  const canary = await route('picky/', 'a', {
    canary: 'true',
    'canary-by-cookie': 'unsupported',
    'canary-weight': '100',
  })
  assert.match(await warning(pattern, 'RulesRejected'), 'paths that begin with /admin/ return 503')
  assert.match(await warning(canary, 'RulesRejected'), 'gets no requests')
  await route('picky/later', 'a')
  await at('picky', {
    '/later': `${A} /later`,
    '/admin/other': 503,
    '/ADMIN/other': 503,
    '/private': 401,
    '/': `${B} /`,
  })
})

test.run()
