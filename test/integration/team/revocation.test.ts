/** The server ends a user's access, whichever client deletes their token. */
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { AdmissionPlugin } from '../../../api-server/registry/admission.ts'
import { ClusterRoleBinding, Machine, Namespace, RoleBinding, Secret, ServiceAccount } from '../../../crds/index.ts'
import { FORCE_FINISH_ANNOTATION } from '../../../crds/keys/access.ts'
import type { Kind } from '../../../crds/kind/kind.ts'
import {
  CA_ROTATION_SECRET,
  encodeCaRotation,
  readCaRotation,
  type Stage,
} from '../../../lib/domain/access/ca-rotation.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { recentKubectl } from '../../support/clients/kubectl.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { within } from '../../support/within.ts'
import { findToken, isAccepted } from './credentials.ts'

const test = suiteOf('revocation', { needs: ['kubectl 1.34'] })
const IN_SHOP = { namespace: 'shop' }
const IN_SYSTEM = { namespace: 'kube-system' }
let server: TestServer

interface Client {
  readonly kubeconfig: string
}

test.before(async () => {
  server = await startTestServer()
  await server.admin.create(Namespace, { metadata: { name: 'shop', labels: { [ENFORCE_LABEL]: 'baseline' } } })
  await server.admin.create(ServiceAccount, { metadata: { name: 'robot', ...IN_SHOP } })
  await server.admin.create(Secret, { metadata: { name: 'password', ...IN_SHOP } })
  await kubectl('-n shop create rolebinding robot --clusterrole=edit --serviceaccount=shop:robot')
})
test.after(() => server[Symbol.asyncDispose]())

async function kubectl(command: string, { kubeconfig }: Client = server, input = '') {
  const result = await recentKubectl().run(command.split(' '), { kubeconfig, input })
  assert.is(result.code, 0, result.stderr)
  return result
}

async function flotilla(command: string, client: Client = server) {
  const result = await runCommand(command.split(' '), client)
  assert.is(result.code, 0, result.stderr)
  return result
}

/** Runs a command that prints a kubeconfig. */
async function issue(command: string, client: Client = server) {
  const { stdout, stderr } = await flotilla(command, client)
  const kubeconfig = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfig, stdout)
  const token = findToken(stdout)
  return { kubeconfig, token, secretName: `user-token-${token.split('.')[0]}`, stderr }
}

async function requestToken(client: Client, ...flags: readonly string[]): Promise<string> {
  return (await kubectl(['-n shop create token robot', ...flags].join(' '), client)).stdout.trim()
}

function accepted(...tokens: readonly string[]): Promise<boolean[]> {
  return Promise.all(tokens.map((token) => isAccepted(server, token)))
}

test('deleting the Secret removes the user from all bindings, and names what stays', async () => {
  const anna = await issue('user create anna --role edit -n shop')
  await kubectl('create clusterrolebinding anna-views --clusterrole=view --user=anna')
  await kubectl('-n shop create rolebinding team --clusterrole=view --user=anna --user=other --group=anna')
  await kubectl(`-n kube-system delete secret ${anna.secretName} --dry-run=server`)
  assert.ok(await isAccepted(server, anna.token))

  const { stderr } = await kubectl(`-n kube-system delete secret ${anna.secretName}`)
  assert.match(stderr, 'clusterrolebinding/anna-views (view), rolebinding/team (view in shop)')
  assert.match(stderr, /Secrets that anna could read.*: shop\/password\n/)
  assert.match(stderr, /ServiceAccount tokens .*shop\/robot/)
  assert.not.match(stderr, 'root')
  const { items } = await server.admin.list(RoleBinding, IN_SHOP)
  assert.equal(
    items.map(({ metadata }) => metadata.name),
    ['robot', 'team'],
  )
  assert.equal(items[1]?.subjects?.map(({ kind, name }) => `${kind}/${name}`).sort(), ['Group/anna', 'User/other'])
  assert.not.match(JSON.stringify(await server.admin.list(ClusterRoleBinding)), 'anna')
})

test('requested tokens and their watches end with the user, also if the name is used again', async () => {
  const bert = await issue('user create bert --role edit -n shop')
  const direct = await requestToken(bert)
  const impersonated = await requestToken(bert, '--as=system:serviceaccount:shop:robot')
  const chained = await requestToken(bert, `--token=${direct}`)
  const unrelated = await requestToken(server)
  assert.equal(await accepted(direct, impersonated, chained), [true, true, true])
  await using watch = await recentKubectl().start(['get', 'secrets', '--watch', `--token=${chained}`], bert)
  await watch.waitForLine(/^password/)

  await flotilla('user remove bert')
  await within(20_000, watch.exited, 'the end of the watch')
  await issue('user create bert --role edit -n shop')
  assert.equal(await accepted(direct, impersonated, chained, unrelated), [false, false, false, true])
})

test('"user rotate" keeps the bindings, and replaces the token in a Secret that the user created', async () => {
  const before = await issue('user create cleo --role edit -n shop')
  const metadata = { name: 'robot', annotations: { 'kubernetes.io/service-account.name': 'robot' } }
  const manifest = JSON.stringify({
    apiVersion: 'v1',
    kind: 'Secret',
    type: 'kubernetes.io/service-account-token',
    metadata,
  })
  const readToken = async () => atob((await server.admin.get(Secret, 'robot', IN_SHOP)).data?.token ?? '')
  await kubectl('create -f -', before, manifest)
  await until(readToken, { what: 'the first token' })
  // This drops the token, and would drop the record of its creator.
  await kubectl('replace -f -', before, manifest)
  const token = await until(readToken, { what: 'the second token' })

  const after = await issue('user rotate cleo')
  await until(async () => (await readToken()) !== token, { what: 'a new token' })
  assert.equal(await accepted(before.token, token, await readToken()), [false, false, true])
  await kubectl('get secret password', after)
})

test("an administrator's join tokens end despite finalizers, and the users that they created are named", async () => {
  const dora = await issue('user create dora --role cluster-admin')
  const emil = await issue('user create emil --role view', dora)
  const own = findToken((await flotilla('token create', dora)).stdout)
  const unrelated = findToken((await flotilla('token create')).stdout)
  const body = { metadata: { finalizers: ['example.com/hold'] } }
  for (const name of [dora.secretName, `bootstrap-token-${own.split('.')[0]}`])
    await server.admin.patch(Secret, name, { type: 'merge', body, ...IN_SYSTEM })

  const { stderr } = await flotilla('user remove dora')
  assert.match(stderr, /kubeconfigs that dora issued.*: emil\n/)
  assert.is(stderr.match(/After a compromise/g)?.length, 1)
  assert.equal(await accepted(dora.token, own, unrelated, emil.token), [false, false, true, true])
})

test('a named administrator can replace all kubeconfigs, including their own', async () => {
  const finn = await issue('user create finn --role cluster-admin')
  const gina = await issue('user create gina --role view')
  const directory = join(tempDir(), 'new')
  const { stderr } = await flotilla(`user rotate --all --output-dir ${directory}`, finn)
  assert.match(stderr, `set KUBECONFIG to ${directory}/finn.kubeconfig`)
  const file = join(directory, 'gina.kubeconfig')
  assert.equal(await accepted(finn.token, gina.token, findToken(readFileSync(file, 'utf8'))), [false, false, true])
  assert.is(statSync(file).mode & 0o777, 0o600)
  await flotilla('user remove finn', { kubeconfig: join(directory, 'finn.kubeconfig') })
})

test('a refused write delays no other revocation, and a restarted server completes the rest', async () => {
  const options = { store: 'embedded', dataDir: tempDir() } as const
  const refusal: AdmissionPlugin = {
    handles: (_, { name }) => name === 'flotilla:user:jan',
    validateDelete: () => Promise.reject(new Error('refused')),
  }
  const bindsJan = async ({ admin }: TestServer, kind: Kind): Promise<boolean> =>
    JSON.stringify(await admin.list(kind)).includes('"jan"')
  let token: string
  {
    await using first = await startTestServer(options)
    const jan = await issue('user create jan --role view', first)
    token = jan.token
    await issue('user create kim --role view', first)
    await kubectl('create rolebinding extra --clusterrole=view --user=jan', first)
    assert.ok(await bindsJan(first, RoleBinding))
    first.registry.plugins = [...first.registry.plugins, refusal]
    await first.admin.delete(Secret, jan.secretName, IN_SYSTEM)
    await flotilla('user remove kim', first)
    await until(async () => !(await bindsJan(first, RoleBinding)), { what: 'the removal of the RoleBinding' })
    assert.ok(await bindsJan(first, ClusterRoleBinding))
  }
  await using restarted = await startTestServer(options)
  assert.not(await isAccepted(restarted, token))
  await until(async () => !(await bindsJan(restarted, ClusterRoleBinding)), { what: 'the rest of the revocation' })
  await flotilla('get units', await issue('user create jan --role view', restarted))
})

test('the server warns of inherited bindings, and of a RoleBinding that grants root', async () => {
  await kubectl('create clusterrolebinding left-over --clusterrole=edit --user=hugo')
  assert.match((await issue('user create hugo --role view')).stderr, 'clusterrolebinding/left-over (edit)')
  assert.match((await kubectl('create rolebinding edits --clusterrole=edit --user=hugo')).stderr, 'can become root')
  assert.is((await kubectl('create rolebinding views --clusterrole=view --user=hugo')).stderr, '')
})

test('kubectl cannot finish a CA rotation that locks out a machine, unless it is forced', async () => {
  await issue('user create ida --role view')
  await server.admin.create(Machine, { metadata: { name: 'offline' } })
  await flotilla('ca rotate')
  const rotation = readCaRotation(await server.admin.get(Secret, CA_ROTATION_SECRET, IN_SYSTEM))
  const advance = (stage: Stage, annotations = {}) => {
    const patch = JSON.stringify({ metadata: { annotations }, data: encodeCaRotation({ ...rotation, stage }) })
    return recentKubectl().run(
      ['-n', 'kube-system', 'patch', 'secret', CA_ROTATION_SECRET, '--dry-run=server', '-p', patch],
      server,
    )
  }
  assert.match((await advance('alone')).stderr, 'the servers advance a CA rotation')
  assert.match((await advance('serving')).stderr, /offline still uses a certificate .*force-finish=true/)
  assert.match((await runCommand(['ca', 'finish'], server)).stderr, /is forbidden: offline still uses a certificate/)
  const forced = await advance('serving', { [FORCE_FINISH_ANNOTATION]: 'true' })
  assert.is(forced.code, 0, forced.stderr)
  assert.match(forced.stderr, /user tokens stay valid.*\bida\b/)
})

test.run()
