import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readAnnotations } from '../../../../../lib/domain/ingress/annotations.ts'
import type { Ingress } from '../../../../../lib/domain/ingress/class.ts'

const test = suite('snippets of an Ingress')
const SERVER_SNIPPET = 'nginx.ingress.kubernetes.io/server-snippet'
const UPGRADE = 'proxy_set_header Upgrade $http_upgrade;'

function read(snippet: string, key = SERVER_SNIPPET) {
  return readAnnotations({ metadata: { name: 'web', annotations: { [key]: snippet } } } as Ingress)
}

for (const snippet of [
  '',
  `location / {\r\n  proxy_http_version 1.1;\r\n  ${UPGRADE}\r\n}\r\n`,
  `location ~* /(ws|socket\\.io)/ { ${UPGRADE} }`,
  `# deny all;\nproxy_set_header  Connection 'Upgrade'; # it's for "WebSockets"`,
  'proxy_set_header Connection "";proxy_buffering off;',
  'proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;',
])
  test(`${JSON.stringify(snippet)} is served without a warning or a setting`, () => {
    assert.equal(read(snippet), { settings: {}, problems: [], isBlocked: false })
  })

for (const snippet of [
  `${UPGRADE} deny all;`,
  `location /admin { ${UPGRADE} return 403; }`,
  'location /admin { }',
  `location / { location /admin { # hidden\n } }`,
  `if ($http_x_secret) { ${UPGRADE} }`,
  `limit_except GET { ${UPGRADE} }`,
  'proxy_set_header Authorization "";',
  'proxy_set_header X-Forwarded-Proto https;',
  'proxy_set_header Host internal.example;',
  'proxy_set_header Upgrade $http_upgrade deny;',
  'proxy_set_header constructor $host;',
  'proxy_buffering off#; deny all;\n;',
  'location /a#b { deny all; }\n{ gzip off; }',
  'location "/a\\" { gzip off; } #" { deny all; }',
  'location /a\\ #b { deny all; }\n{ gzip off; }',
  'location /a"{ deny all; } location /b" { gzip off; }',
  `${UPGRADE} }`,
  `location / { ${UPGRADE}`,
  'proxy_set_header Upgrade $http_upgrade',
  UPGRADE.repeat(1_000),
])
  test(`${JSON.stringify(snippet.slice(0, 60))} blocks the Ingress`, () => {
    assert.ok(read(snippet).isBlocked)
  })

test('the warning names the directive', () => {
  const [problem] = read(`${UPGRADE}\nallow 10.0.0.0/8;`).problems
  assert.is(problem?.reason, 'AccessRestrictionNotEnforced')
  assert.match(problem?.message ?? '', 'the unsupported directive "allow 10.0.0.0/8"')
})

test('the warning names an annotation that works instead, or says that there is none', () => {
  for (const [snippet, value] of Object.entries({
    'proxy_connect_timeout 5;': '5',
    'proxy_read_timeout 3600;': '3600',
    'proxy_send_timeout 3600;': '3600',
    'proxy_buffer_size 64k;': '64k',
    'client_max_body_size 8m;': '8m',
    'allow 10.0.0.0/8;': '10.0.0.0/8',
    'rewrite ^/old /new;': '/new',
  })) {
    const [, key = ''] = /replace it with the annotation (\S+)$/.exec(read(snippet).problems[0]?.message ?? '') ?? []
    const { settings, problems } = read(value, key)
    assert.equal([Object.keys(settings).length, problems], [1, []], snippet)
  }
  assert.match(read('add_header Cache-Control no-cache;').problems[0]?.message ?? '', 'in the application')
})

test('only snippets for requests are read', () => {
  for (const name of ['configuration-snippet', 'server-snippets'])
    assert.not(read(UPGRADE, `nginx.ingress.kubernetes.io/${name}`).isBlocked)
  for (const name of ['auth-snippet', 'modsecurity-snippet', 'stream-snippet'])
    assert.ok(read(UPGRADE, `nginx.ingress.kubernetes.io/${name}`).isBlocked)
})

test.run()
