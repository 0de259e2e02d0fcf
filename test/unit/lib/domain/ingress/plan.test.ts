import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { MachineSources } from '../../../../../api-server/auth/machine-sources.ts'
import { defaultChange } from '../../../../../controllers/ingress/plan.ts'
import { AUTOMATIC_DEFAULT, HOST_CLAIMS, INGRESS_CONTROLLER } from '../../../../../crds/keys/ingress.ts'
import { INACTIVE } from '../../../../../crds/keys/server.ts'
import { readAnnotations } from '../../../../../lib/domain/ingress/annotations.ts'
import { writeClaims } from '../../../../../lib/domain/ingress/claims.ts'
import { type Ingress, type IngressClass, IS_DEFAULT } from '../../../../../lib/domain/ingress/class.ts'
import { planIngresses } from '../../../../../lib/domain/ingress/plan.ts'
import { readUsers } from '../../../../../lib/domain/ingress/secrets.ts'
import { pathTo, ruleOf } from '../../../../support/ingress/objects.ts'

const test = suite('which Ingresses are served')
const NGINX = 'nginx.ingress.kubernetes.io'
const MACHINE = { user: 'machine:m1', groups: ['flotilla:machines'] }
const AUTOMATIC = { [IS_DEFAULT]: 'true', [AUTOMATIC_DEFAULT]: 'true' }

const classOf = (name: string, controller: string, annotations = {}) =>
  ({ metadata: { name, annotations }, spec: { controller } }) as IngressClass
const OWN = classOf('flotilla', INGRESS_CONTROLLER, AUTOMATIC)

/** `claimedAtMs` orders the claims. */
function ingressOf(key: string, host: string, claimedAtMs: number, annotations = {}, more = {}): Ingress {
  const [namespace, name] = key.split('/')
  const spec = { rules: [ruleOf(host, pathTo('web'))], tls: [{ hosts: [host], secretName: name }], ...more }
  const claims = writeClaims({ spec } as Ingress, undefined, new Date(claimedAtMs))
  return {
    metadata: { namespace, name, annotations: { ...annotations, [HOST_CLAIMS]: claims } },
    spec,
  } as unknown as Ingress
}

const statesOf = (ingresses: Ingress[], classes = [OWN]) => {
  const { verdicts } = planIngresses(ingresses, classes)
  return ingresses.map(({ metadata }) => verdicts.get(`${metadata.namespace}/${metadata.name}`)?.state)
}

test('an Ingress without a class is served only while no other IngressClass exists', () => {
  const ingresses = [
    ingressOf('a/none', 'a.example', 1),
    ingressOf('a/named', 'b.example', 1, {}, { ingressClassName: 'flotilla' }),
    ingressOf('a/legacy', 'c.example', 1, { 'kubernetes.io/ingress.class': 'traefik' }),
    ingressOf('a/old', 'd.example', 1, { [INACTIVE]: 'true' }),
  ]
  assert.equal(statesOf(ingresses), ['Served', 'Served', 'OtherClass', 'Inactive'])
  const classes = [OWN, classOf('traefik', 'traefik.io/ingress-controller')]
  assert.equal(statesOf(ingresses, classes), ['OtherClass', 'Served', 'OtherClass', 'OtherClass'])
})

test('the built-in IngressClass stops being the default when another appears, unless the user chose it', () => {
  const change = (annotations: object, hasOthers: boolean) =>
    defaultChange(classOf('flotilla', INGRESS_CONTROLLER, annotations), hasOthers)
  assert.equal(change(AUTOMATIC, true), { [IS_DEFAULT]: null, [AUTOMATIC_DEFAULT]: null })
  assert.equal(change({}, false), AUTOMATIC)
  assert.is(change({ [IS_DEFAULT]: 'true' }, true), undefined)
  assert.is(change({ [IS_DEFAULT]: 'false' }, false), undefined)
})

test('the first claim owns a host, and a wildcard owns the hosts that are claimed after it', () => {
  const ingresses = [
    ingressOf('a/late', 'shop.example', 3),
    ingressOf('z/first', 'shop.example', 1),
    ingressOf('w/wild', '*.example', 2),
    ingressOf('a/below', 'blog.example', 4),
    ingressOf('w/own', 'docs.example', 5),
  ]
  assert.equal(statesOf(ingresses), ['Blocked', 'Served', 'Served', 'Blocked', 'Served'])
})

test('namespaces can use copies of one wildcard certificate', () => {
  const tls = [{ hosts: ['*.example'], secretName: 'wild' }]
  const ingresses = [ingressOf('a/i', 'a.example', 1, {}, { tls }), ingressOf('b/i', 'b.example', 2, {}, { tls })]
  const hosts = planIngresses(ingresses, [OWN]).certificates.map((each) => each.hosts)
  assert.equal(hosts, [['a.example'], ['b.example']])
})

for (const [key, value, expected] of [
  [`${NGINX}/auth-url`, 'https://sso.example', 'blocks'],
  [`${NGINX}/auth-type`, 'digest', 'blocks'],
  [`${NGINX}/auth-type`, 'basic', 'blocks'],
  [`${NGINX}/auth-secret`, 'kube-system/users', 'blocks'],
  [`${NGINX}/auth-tls-verify-client`, 'on', 'blocks'],
  [`${NGINX}/server-snippet`, 'deny all;', 'blocks'],
  [`${NGINX}/whitelist-source-range`, '10.0.0.0/33', 'blocks'],
  ['traefik.ingress.kubernetes.io/router.middlewares', 'default-login@kubernetescrd', 'blocks'],
  ['traefik.ingress.kubernetes.io/router.entrypoints', 'intranet', 'blocks'],
  ['haproxy.org/allow-list', '10.0.0.0/8', 'blocks'],
  ['alb.ingress.kubernetes.io/inbound-cidrs', '10.0.0.0/8', 'blocks'],
  ['ingress.kubernetes.io/auth-type', 'basic', 'blocks'],
  ['ingress.flotilla.dev/basic-auth', 'users', 'blocks'],
  ['traefik.ingress.kubernetes.io/router.entrypoints', 'web,websecure', 'warns'],
  [`${NGINX}/rewrite-target`, '/a b', 'blocks'],
  [`${NGINX}/rewrite-target`, '/$http_x_path', 'blocks'],
  [`${NGINX}/permanent-redirect`, 'https://a.example/\r\nSet-Cookie: a=b', 'blocks'],
  [`${NGINX}/upstream-vhost`, '$unknown', 'blocks'],
  [`${NGINX}/canary-weight`, '5', 'blocks'],
  [`${NGINX}/ssl-passthrough`, 'true', 'blocks'],
  [`${NGINX}/mirror-target`, 'https://copy.example', 'blocks'],
  [`${NGINX}/backend-protocol`, 'FCGI', 'blocks'],
  ['ingress.kubernetes.io/rewrite-target', '/', 'blocks'],
  ['haproxy.org/path-rewrite', '/', 'blocks'],
  ['konghq.com/strip-path', 'true', 'blocks'],
  ['alb.ingress.kubernetes.io/ssl-redirect', '443', 'warns'],
  [`${NGINX}/cors-allow-origin`, 'shop.example', 'warns'],
  [`${NGINX}/custom-headers`, 'headers', 'warns'],
  [`${NGINX}/proxy-buffering`, 'off', 'is silent'],
  [`${NGINX}/proxy-http-version`, '1.1', 'is silent'],
  ['ingress.flotilla.dev/rewrite-target', '/$2', 'is silent'],
  [`${NGINX}/proxy-body-size`, 'big', 'warns'],
  [`${NGINX}/proxy-body-size`, '0', 'is silent'],
  [`${NGINX}/whitelist-source-range`, '0.0.0.0/0,::/0', 'is silent'],
  ['cert-manager.io/cluster-issuer', 'ca', 'is silent'],
  ['meta.helm.sh/release-name', 'auth', 'is silent'],
] as const)
  test(`${key}: ${value} ${expected}`, () => {
    const { isBlocked, problems } = readAnnotations(
      ingressOf('shop/web', 'a.example', 1, { [key]: value }, { rules: [ruleOf('a.example', pathTo('web', '/app'))] }),
    )
    assert.is(isBlocked ? 'blocks' : problems.length > 0 ? 'warns' : 'is silent', expected)
  })

test('another class of the built-in controller leaves the default as it is, and provides default annotations', () => {
  const classes = [OWN, classOf('nginx', INGRESS_CONTROLLER, { 'ingress.flotilla.dev/https-redirect': 'true' })]
  const named = { ingressClassName: 'nginx' }
  const { verdicts } = planIngresses(
    [
      ingressOf('a/none', 'a.example', 1),
      ingressOf('a/named', 'b.example', 1, {}, named),
      ingressOf('a/plain', 'c.example', 1, { [`${NGINX}/ssl-redirect`]: 'false' }, named),
    ],
    classes,
  )
  const redirects = ['a/none', 'a/named', 'a/plain'].map((key) => [
    verdicts.get(key)?.state,
    verdicts.get(key)?.settings.redirectsTlsHosts,
  ])
  assert.equal(redirects, [
    ['Served', undefined],
    ['Served', true],
    ['Served', false],
  ])
})

test('a password hash that would stall the proxy is refused', () => {
  const isUsable = (cost: string, count: number) =>
    'users' in readUsers({ data: { auth: btoa(`a:$2y$${cost}$${'x'.repeat(53)}\n`.repeat(count)) } })
  assert.equal(
    [isUsable('05', 1_000), isUsable('10', 1), isUsable('20', 1), isUsable('10', 100)],
    [true, true, false, false],
  )
})

test('a machine can read only the TLS and basic-auth Secrets of served Ingresses', () => {
  const sources = new MachineSources()
  sources.ingressSecrets.setClass('flotilla', OWN)
  for (const ingress of [
    ingressOf('a/served', 'a.example', 1, { [`${NGINX}/auth-secret`]: 'users' }),
    ingressOf('a/inactive', 'b.example', 1, { [INACTIVE]: 'true' }),
    ingressOf('a/theirs', 'c.example', 1, {}, { ingressClassName: 'nginx' }),
    ingressOf('b/taken', 'a.example', 2),
  ])
    sources.ingressSecrets.setIngress(ingress.metadata.name, ingress)
  const mayGet = (key: string) => {
    const [namespace, name] = key.split('/')
    return sources.allows(MACHINE, { verb: 'get', group: '', resource: 'secrets', namespace, name })
  }
  const keys = ['a/served', 'a/users', 'b/users', 'a/inactive', 'a/theirs', 'b/taken', 'a/']
  assert.equal(keys.filter(mayGet), ['a/served', 'a/users'])
  sources.ingressSecrets.setIngress('served', undefined)
  assert.equal(keys.filter(mayGet), ['b/taken'])
})

test('a conflict names the other Ingress only within the namespace', () => {
  const ingresses = [
    ingressOf('vault/first', 'a.example', 1, { 'ingress.flotilla.dev/share-hosts-with': 'guest' }),
    ingressOf('vault/second', 'a.example', 2),
    ingressOf('guest/web', 'a.example', 3),
    ingressOf('stranger/web', 'a.example', 4),
  ]
  const { verdicts } = planIngresses(ingresses, [OWN])
  const problem = (key: string) => Object.values(verdicts.get(key)?.problems[0] ?? {}).join(' ')
  assert.match(problem('vault/second'), /^PathTaken .* Ingress vault\/first already/)
  assert.match(problem('guest/web'), /^PathTaken .* an Ingress in another namespace already/)
  assert.match(problem('stranger/web'), /^HostTaken .* an Ingress in another namespace claimed/)
  assert.not.match(problem('guest/web') + problem('stranger/web'), 'vault')
})

test.run()
