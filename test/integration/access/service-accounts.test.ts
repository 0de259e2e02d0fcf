/** ServiceAccount tokens with a real kubectl, from creation to revocation. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type BoundKubectl, bindKubectl } from '../../support/clients/expect-kubectl.ts'
import { type Kubectl, kubectls } from '../../support/clients/kubectl.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('service accounts', { needs: ['kubectl 1.34'] })

let server: TestServer
let client: Kubectl
let admin: BoundKubectl

const dataDir = tempDir()
const start = () => startTestServer({ dataDir, store: 'embedded' })

test.before(async () => {
  server = await start()
  const recent = (await kubectls()).find(({ version }) => version === '1.34')
  if (recent === undefined) throw new Error('the kubectl that was there is gone')
  client = recent
  admin = bindKubectl(client, () => server.kubeconfigPath)
})

test.after(() => server?.close())

/** A kubectl that presents this token and no certificate. */
function showing(token: string): BoundKubectl {
  const kubeconfig = join(tempDir(), 'program.kubeconfig')
  const { url, pki } = server
  writeFileSync(kubeconfig, renderKubeconfig({ server: url, caCertificate: pki.caCertificate, user: 'program', token }))
  return bindKubectl(client, () => kubeconfig)
}

test('a token has the permissions of its ServiceAccount until that is deleted', async () => {
  await admin('create', 'serviceaccount', 'robot')
  await admin('create', 'rolebinding', 'robot-edits', '--clusterrole=edit', '--serviceaccount=default:robot')
  const robot = showing(await admin('create', 'token', 'robot', '--duration=1h'))
  assert.match(await robot('auth', 'whoami'), /Username +system:serviceaccount:default:robot\n/)
  assert.match(await robot('create', 'configmap', 'its'), 'configmap/its created')
  assert.match((await robot.ends('get', 'nodes')).stderr, 'User "system:serviceaccount:default:robot" cannot list')
  await admin('delete', 'serviceaccount', 'robot')
  const { code, stderr } = await robot.ends('get', 'configmaps')
  assert.is(code, 1)
  assert.match(stderr, /must be logged in|ServiceAccount default\/robot .* was deleted/)
})

test('a token bound to a Secret can be reviewed and is revoked with the Secret', async () => {
  await admin('create', 'serviceaccount', 'guest')
  await admin('create', 'secret', 'generic', 'door')
  const bound = ['--bound-object-kind=Secret', '--bound-object-name=door', '--audience=vault'] as const
  const token = await admin('create', 'token', 'guest', ...bound)
  const review = async () => {
    const body = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview', spec: { token, audiences: ['vault'] } }
    const path = '/apis/authentication.k8s.io/v1/tokenreviews'
    return JSON.parse(await admin.given(JSON.stringify(body), 'create', '--raw', path, '-f', '-')).status
  }
  const { authenticated, user, audiences } = await review()
  assert.equal([authenticated, user.username, audiences], [true, 'system:serviceaccount:default:guest', ['vault']])
  assert.is((await showing(token).ends('get', 'configmaps')).code, 1, 'it is for the vault alone')
  await admin('delete', 'secret', 'door')
  assert.match((await review()).error, 'the Secret default/door that the token belongs to was deleted')
})

test('a token outlives a restart of the server', async () => {
  const token = await admin('create', 'token', 'default')
  await server.close()
  server = await start()
  assert.match(await showing(token)('auth', 'whoami'), 'system:serviceaccount:default:default')
})

test('a token is bound only to a Pod that runs as the account', async () => {
  await admin('create', 'serviceaccount', 'other')
  await admin('run', 'web', '--image=nginx')
  const toPod = ['--bound-object-kind=Pod', '--bound-object-name=web'] as const
  const { stderr } = await admin.ends('create', 'token', 'other', ...toPod)
  assert.match(
    stderr,
    'cannot bind token for serviceaccount "other" to pod running with different serviceaccount name.',
  )
  const program = showing(await admin('create', 'token', 'default', ...toPod))
  assert.match(await program('auth', 'whoami'), /pod-name\s+\[web\]/)
  await admin('delete', 'pod', 'web', '--now')
  assert.is((await program.ends('auth', 'whoami')).code, 1)
})

test('invalid token requests get the errors of kube-apiserver', async () => {
  const refused = async (...args: readonly string[]) => (await admin.ends('create', 'token', ...args)).stderr
  assert.match(await refused('nobody'), 'serviceaccounts "nobody" not found')
  assert.match(
    await refused('default', '--duration=9m'),
    'spec.expirationSeconds: Invalid value: 540: may not specify a duration less than 10 minutes',
  )
  const to = (kind: string, name: string) => [`--bound-object-kind=${kind}`, `--bound-object-name=${name}`]
  assert.match(await refused('default', ...to('Secret', 'none')), 'secrets "none" not found')
  await admin('create', 'secret', 'generic', 'key')
  const stale = await refused('default', ...to('Secret', 'key'), '--bound-object-uid=old')
  assert.match(stale, 'the UID in the bound object reference (old) does not match the UID in record')
})

test.run()
