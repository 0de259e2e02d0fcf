/** OIDC users run kubectl through a login plugin, until their ID token expires. */
import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type OpenId, startOpenId } from '../../support/auth/openid.ts'
import { runProcess } from '../../support/processes/process.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('OIDC users')
const directory = tempDir()
const caFile = join(directory, 'provider.pem')
let openId: OpenId
let server: Product

test.before(async () => {
  openId = await startOpenId({
    anna: { email: 'anna@example.com', email_verified: true, groups: ['ops', 'system:masters'] },
    bob: { email: 'bob@example.com', email_verified: false, groups: ['ops'] },
  })
  writeFileSync(caFile, openId.ca)
  openId.away = true
  const flags = ['--oidc-issuer-url', openId.issuerUrl, '--oidc-client-id=flotilla', `--oidc-ca-file=${caFile}`]
  const names = ['--oidc-username-claim=email', '--oidc-groups-claim=groups', '--oidc-groups-prefix=oidc:']
  server = await startProduct(['server', '--store', 'memory', ...flags, ...names])
})
test.after(async () => {
  await server?.stop()
  await openId[Symbol.asyncDispose]()
})

const kubectl = (kubeconfig: string, ...args: readonly string[]) =>
  runProcess(['kubectl', '--kubeconfig', kubeconfig, ...args], { timeoutMs: 20_000 })

/** A kubeconfig whose plugin prints what a login helper prints. */
function loggedIn(name: string, token: string): string {
  const plugin = join(directory, `${name}-login`)
  const credential = { apiVersion: 'client.authentication.k8s.io/v1', kind: 'ExecCredential', status: { token } }
  writeFileSync(plugin, `#!/bin/sh\necho '${JSON.stringify(credential)}'\n`)
  chmodSync(plugin, 0o700)
  const kubeconfig = join(directory, name)
  const exec = { apiVersion: credential.apiVersion, command: plugin, interactiveMode: 'Never' }
  const cluster = { server: server.endpoints.api, 'certificate-authority': join(server.dataDir, 'pki/ca.crt') }
  const content = {
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name: 'fleet', cluster }],
    users: [{ name, user: { exec } }],
    contexts: [{ name: 'fleet', context: { cluster: 'fleet', user: name } }],
    'current-context': 'fleet',
  }
  writeFileSync(kubeconfig, JSON.stringify(content))
  return kubeconfig
}

test('a provider outage is reported and does not affect other users', async () => {
  const { code, stdout } = await kubectl(server.kubeconfig, 'get', '--raw', '/readyz?verbose')
  assert.is(code, 0)
  assert.match(stdout, /^\[\+\]oidc ok, but https:\S+openid-configuration: /m)
})

test('a user has the permissions of their groups, but never system:masters', async () => {
  openId.away = false
  const anna = loggedIn('anna', await openId.login('anna'))
  const bind = ['create', 'clusterrolebinding', 'ops', '--clusterrole=edit', '--group=oidc:ops']
  assert.is((await kubectl(server.kubeconfig, ...bind)).code, 0)
  const create = async () => (await kubectl(anna, 'create', 'configmap', 'hers')).code === 0
  await until(create, { what: 'the server to ask the provider again' })
  assert.match((await kubectl(anna, 'get', 'clusterrolebindings')).stderr, /User "anna@example.com" cannot list/)
  const bob = loggedIn('bob', await openId.login('bob'))
  assert.match((await kubectl(bob, 'get', 'configmaps')).stderr, /has not verified the address|must be logged in/)
})

test('incomplete OIDC flags produce a clear error', async () => {
  const refused = async (...flags: readonly string[]) =>
    (await flotilla(['server', '--data-dir', tempDir(), '--listen', '127.0.0.1:0', ...flags], server)).stderr
  assert.match(await refused('--oidc-issuer-url=http://a.example'), /https issuer URL, without user/)
  assert.match(
    await refused('--oidc-issuer-url=https://a.example'),
    /requires both --oidc-issuer-url and --oidc-client-id/,
  )
  assert.match(await refused('--oidc-groups-prefix=system:'), /reserved for system components/)
  const whole = ['--oidc-issuer-url=https://a.example', '--oidc-client-id=a']
  assert.match(await refused(...whole, '--oidc-ca-file=/none'), /--oidc-ca-file \/none cannot be read: /)
  assert.match(await refused(...whole, '--oidc-signing-algs=HS256'), /Supported algorithms: RS256/)
})

test.run()
