/** Long-lived ServiceAccount tokens in Secrets, and the discovery of their issuer. */
import { createLocalJWKSet, jwtVerify } from 'jose'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { generatePrivateKey, signCaCertificate, validity } from '../../../lib/pki/certificates.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { until } from '../../support/until.ts'

const test = suite('ServiceAccount token Secrets')
const SECRETS = '/api/v1/namespaces/default/secrets'
const ACCOUNTS = '/api/v1/namespaces/default/serviceaccounts'
let api: TestServer

test.before(async () => {
  api = await startTestServer()
})
test.after(async () => api[Symbol.asyncDispose]())

const createAccount = (name: string, server = api) => server.request('POST', ACCOUNTS, { body: { metadata: { name } } })

function createSecret(name: string, more = {}, server = api) {
  const metadata = { name, annotations: { 'kubernetes.io/service-account.name': name } }
  return server.request('POST', SECRETS, { body: { metadata, type: 'kubernetes.io/service-account-token', ...more } })
}

async function dataOf(name: string, server = api): Promise<Record<string, string>> {
  const read = async () => {
    const { data = {} } = (await server.request('GET', `${SECRETS}/${name}`)).body
    const entries = Object.entries<string>(data).map(([key, value]) => [key, Buffer.from(value, 'base64').toString()])
    return data.namespace && Object.fromEntries(entries)
  }
  return until(read, { what: `${name} to be filled` })
}

const requestWith = (token: string | undefined, path: string, server = api) =>
  server.request('GET', path, { as: server.anonymous, headers: { authorization: `Bearer ${token}` } })

test('a Secret is filled once its ServiceAccount exists, and deleting it revokes the token', async () => {
  await createSecret('deployer')
  await createAccount('deployer')
  const { token, ...others } = await dataOf('deployer')
  assert.equal(others, { 'ca.crt': api.pki.caCertificate, namespace: 'default' })
  assert.match(
    (await requestWith(token, SECRETS)).body.message,
    'User "system:serviceaccount:default:deployer" cannot list',
  )
  await api.request('DELETE', `${SECRETS}/deployer`)
  assert.is((await requestWith(token, '/api')).code, 401)
})

test('deleting the ServiceAccount deletes the Secret', async () => {
  await createAccount('brief')
  await createSecret('brief')
  await dataOf('brief')
  await api.request('DELETE', `${ACCOUNTS}/brief`)
  await until(async () => (await api.request('GET', `${SECRETS}/brief`)).code === 404, {
    what: 'the Secret to be deleted',
  })
})

test('a token that the user supplied is kept', async () => {
  await createAccount('own')
  await createSecret('own', { stringData: { token: 'mine' } })
  assert.is((await dataOf('own')).token, 'mine')
})

test('the published keys verify a token, and only ServiceAccounts may read them by default', async () => {
  await createAccount('verified')
  await createSecret('verified')
  const { token = '' } = await dataOf('verified')
  const { issuer, jwks_uri: url } = (await requestWith(token, '/.well-known/openid-configuration')).body
  const keys = JSON.parse((await requestWith(token, new URL(url).pathname)).text)
  const { payload } = await jwtVerify(token, createLocalJWKSet(keys), { issuer })
  assert.equal(
    [payload.sub, payload.exp, keys.keys[0].d],
    ['system:serviceaccount:default:verified', undefined, undefined],
  )
  assert.is((await api.request('GET', '/openid/v1/jwks', { as: api.anonymous })).code, 401)
})

test('a CA rotation replaces the token and the front-proxy CA', async () => {
  await using own = await startTestServer()
  await createAccount('kept', own)
  await createSecret('kept', {}, own)
  const before = await dataOf('kept', own)
  const { registry, pki } = own
  const stored = (plural: string, key: string) => {
    const kind = registry.feed.kinds.find('', 'v1', plural)
    return JSON.parse(String(kind && registry.feed.cache(kind).entries.get(key)?.bytes)).data
  }
  const proxyCa = () =>
    stored('configmaps', 'kube-system/extension-apiserver-authentication')['requestheader-client-ca-file']
  const oldProxyCa = proxyCa()
  const issuer = { subject: { commonName: 'flotilla-ca' }, key: await generatePrivateKey() }
  const { notBefore, notAfter } = validity(3_650, Date.now())
  const next = { key: issuer.key, certificate: await signCaCertificate(issuer, notBefore, notAfter) }
  await pki.applyRotationStep({ next, signs: 'everything', dropsOldCa: true })
  const token = () => Buffer.from(stored('secrets', 'default/kept').token, 'base64').toString()
  await until(() => token() !== before.token && !proxyCa().includes(oldProxyCa), {
    what: 'new keys',
    timeoutMs: 20_000,
  })
  assert.is(Buffer.from(stored('secrets', 'default/kept')['ca.crt'], 'base64').toString(), pki.caCertificate)
})

test.run()
