// deadline: 240 s
/** Rollouts: the server finishes or reverts an atomic apply, in the name of its creator. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openApi } from '../../../bin/cli/client/api.ts'
import { Rollout } from '../../../crds/index.ts'
import { formatRolloutUser, isFinished } from '../../../lib/domain/rollouts/state.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { recentKubectl } from '../../support/clients/kubectl.ts'
import { startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { commandsFor, config, core, pending, SLEEP, unit, workload } from './atomic-manifests.ts'

const test = suite('Rollouts')
const BUNDLE = join(import.meta.dirname, '../../../dist/flotilla.js')
const API = '/apis/flotilla.dev/v1'
let fleet: ControlPlane
const { apply, startApply, flotilla, read } = commandsFor(() => fleet)

test.before(async () => {
  fleet = await startControlPlane({ store: 'embedded' })
  await fleet.startMachine('m1')
})
test.after(() => fleet[Symbol.asyncDispose]())

function saveFile(text: string): string {
  const path = join(tempDir(), 'file.yaml')
  writeFileSync(path, text)
  return path
}
const saveObjects = (...objects: object[]) => saveFile(objects.map((each) => JSON.stringify(each)).join('\n---\n'))
const kubectl = (line: string, kubeconfig = fleet.kubeconfig) => recentKubectl().run(line.split(' '), { kubeconfig })

/** A release that never becomes healthy. */
const stuck = (namespace: string) => ({ ...workload('Deployment', 'web'), metadata: { name: 'web', namespace } })
const rollout = (name: string, namespace: string, spec: object) => ({
  ...core('Rollout', name, { spec }, namespace),
  apiVersion: 'flotilla.dev/v1',
})
const oneStep = (...objects: object[]) => [{ name: 'all', apply: objects }]

async function createTenant(name: string, namespace: string, role = 'edit'): Promise<string> {
  await apply(0, '', core('Namespace', namespace))
  const { code, stdout, stderr } = await flotilla(`user create ${name} --role ${role} -n ${namespace}`)
  assert.is(code, 0, stderr)
  return saveFile(stdout)
}

function waitForRollout(namespace: string, isWanted: (each: Rollout) => unknown): Promise<Rollout> {
  const find = async () => (await fleet.admin.list(Rollout, { namespace })).items.find(isWanted)
  return until(find, { what: `a Rollout in ${namespace}`, timeoutMs: 60_000 })
}
const waitForEnd = (namespace: string, name: string) =>
  waitForRollout(namespace, (each) => each.metadata.name === name && isFinished(each))
const isWaiting = (each: Rollout) => each.status?.deadline

test('a bad release is reverted after its command was killed, and is a problem until the next success', async () => {
  const release = (script: string) => [config('killed', { script }), unit('killed', script)]
  await apply(0, '--atomic --min-ready 0', ...release(SLEEP))
  const file = saveObjects(...release('echo no database; sleep 2; exit 3'))
  const args = ['apply', '-f', file, '--atomic', '--kubeconfig', fleet.kubeconfig]
  const command = await startProcess([process.execPath, BUNDLE, ...args])
  await command.waitForLine(/killed.service configured/)
  await command.stop('SIGKILL')

  const { metadata } = await waitForRollout('default', ({ status }) => status?.phase === 'Reverted')
  assert.is((await read('configmap/killed')).data.script, SLEEP)
  assert.match((await read('unit/killed.service')).spec.content, SLEEP)
  const report = (await flotilla('status')).stdout
  assert.match(report, new RegExp(`${metadata.name}: .*the changes were reverted[\\s\\S]*no database`), report)
  const attached = await flotilla(`apply --attach ${metadata.name}`)
  assert.is(attached.code, 1)
  assert.match(attached.stderr, /no database[\s\S]*the apply failed and was reverted/)
  await apply(0, '--atomic --min-ready 0', ...release(SLEEP))
  assert.not.match((await flotilla('status')).stdout, metadata.name)
})

test('a good release is completed after the controllers have restarted, and a command follows it throughout', async () => {
  const command = startApply('--atomic --min-ready 2s', [unit('restarted', SLEEP)])
  await command.waitForOutput(/restarted.service created/)
  await fleet.stopControllers()
  fleet.startControllers()
  const { code, stdout, stderr } = await command.ended
  assert.is(code, 0, stderr)
  assert.is(stdout, 'unit.flotilla.dev/restarted.service created\n')
  assert.not.match(stderr, 'nothing reverts')
})

test('a second apply of the same object waits for the first, so both revert to the working value', async () => {
  const release = (word: string) => [config('queued', { word }), pending(`queued-${word}`)]
  await apply(0, '', config('queued', { word: 'good' }))
  const first = startApply('--atomic', release('one'))
  await first.waitForOutput(/queued-one.service created/)
  const second = startApply('--atomic --timeout 1s', release('two'))
  await second.waitForOutput(/waiting for rollout\/default\/apply-\w+, which changes the same objects/)
  assert.is((await read('configmap/queued')).data.word, 'one')
  await first.interrupt()
  assert.match((await second.ended).stderr, 'the apply failed and was reverted')
  assert.is((await read('configmap/queued')).data.word, 'good')
})

test('the command runs the apply itself if no controller accepts the Rollout', async () => {
  await apply(0, '', core('Namespace', 'alone'))
  await fleet.stopControllers()
  try {
    const { stderr } = await apply(0, '--atomic --min-ready 0', config('a', {}, 'alone'))
    assert.match(stderr, 'nothing reverts this apply if the command is killed, because no controller')
    const interrupted = startApply('--atomic', [config('b', {}, 'alone')])
    await waitForRollout('alone', () => true)
    assert.match((await interrupted.interrupt()).stderr, 'interrupted\nnothing was changed')
    assert.equal((await fleet.admin.list(Rollout, { namespace: 'alone' })).items, [])
  } finally {
    fleet.startControllers()
  }
})

test('kubectl applies a Rollout whose steps run in order, and its Secret is neither shown nor stored in plain text', async () => {
  const order = join(tempDir(), 'order')
  const secret = core('Secret', 'by-hand', { stringData: { password: 'hunter2-hunter2' } })
  const migration = `[Service]\nType=oneshot\nExecStart=/bin/sh -c "sleep 2; echo migrate >>${order}"\n`
  const steps = [
    { name: 'web', after: ['migrate'], apply: [secret, unit('second', `echo web >>${order}; ${SLEEP}`)] },
    { name: 'migrate', apply: [unit('first', '', { content: migration })] },
  ]
  const file = saveObjects(rollout('by-hand', 'default', { steps, minReady: '0' }))
  assert.is((await kubectl(`apply -f ${file}`)).stderr, '')
  const shown = await kubectl('get rollout/by-hand -o yaml')
  assert.is((await kubectl('wait rollout/by-hand --for=condition=Complete --timeout=60s')).code, 0)
  assert.is(readFileSync(order, 'utf8'), 'migrate\nweb\n')

  const plaintext = /hunter2|aHVudGVyMi1odW50ZXIy/
  assert.match(shown.stdout, 'sealedPlan')
  assert.not.match(shown.stdout, plaintext)
  const files = readdirSync(fleet.dataDir, { recursive: true, withFileTypes: true }).filter((each) => each.isFile())
  const contents = files.map(({ parentPath, name }) => readFileSync(join(parentPath, name), 'latin1'))
  assert.ok(contents.some((text) => text.includes('sealedPlan')))
  assert.not(contents.some((text) => plaintext.test(text)))

  await waitForRollout('default', ({ metadata, spec }) => metadata.name === 'by-hand' && !spec.sealedPlan)
  const repeated = await kubectl(`apply -f ${file}`)
  assert.is(repeated.code, 0, repeated.stderr)
  const changed = saveObjects(rollout('by-hand', 'default', { steps: oneStep(secret), minReady: '0' }))
  assert.match((await kubectl(`apply -f ${changed}`)).stderr, 'create a Rollout with another name')
})

test('nulls and 64-bit integers reach the objects as in a plain apply', async () => {
  await apply(0, '', core('Namespace', 'exact'))
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } }
  const versions = [{ name: 'v1', served: true, storage: true, schema }]
  const spec = { group: 'example.org', scope: 'Namespaced', names: { kind: 'Counter', plural: 'counters' }, versions }
  const definition = core('CustomResourceDefinition', 'counters.example.org', { spec })
  await apply(0, '', { ...definition, apiVersion: 'apiextensions.k8s.io/v1' })
  const counter = '{"apiVersion":"example.org/v1","kind":"Counter","metadata":{"name":"big"},"value":9007199254740993}'
  const file = saveFile(counter.replace(/}$/, ',"inner":{"empty":null}}'))
  const atomic = await flotilla(`apply -f ${file} -n exact --atomic --min-ready 0 -o json`)
  assert.is(atomic.code, 0, atomic.stderr)
  assert.equal((await read('counter/big -n exact')).inner, { empty: null })
  assert.match(atomic.stdout, '"value": 9007199254740993')
})

test('a plan that is too large, has a cycle or names an unknown kind changes nothing', async () => {
  await apply(0, '', core('Namespace', 'bad'))
  const refusal = async (steps: object[]) =>
    (await kubectl(`create -f ${saveObjects(rollout('bad', 'bad', { steps }))}`)).stderr
  const first = config('first', { password: 'hunter2' })
  const cycle = await refusal(['a', 'b'].map((name) => ({ name, after: ['a', 'b'], apply: [first] })))
  assert.match(cycle, 'has a cycle, so these steps never start: a, b')
  assert.not.match(cycle, 'hunter2')
  assert.match(await refusal(oneStep(config('large', { a: 'x'.repeat(2 ** 20) }))), 'the limit is 1048576')
  assert.match(await refusal(oneStep(...Array(501).fill(first))), '501 objects, and the limit is 500')
  assert.match(await refusal(oneStep({ kind: 'ConfigMap' })), 'must have apiVersion, kind and metadata.name')

  assert.is(await refusal([...oneStep(first), { name: 'later', apply: [core('Gadget', 'one')] }]), '')
  assert.is((await waitForEnd('bad', 'bad')).status?.phase, 'Rejected')
  assert.match((await flotilla('apply --attach bad -n bad')).stderr, /Gadget[\s\S]*nothing was changed/)
  assert.is(await read('configmap/first -n bad'), undefined)
})

test("a tenant's Rollout has only the tenant's permissions, and its writes are recorded as theirs", async () => {
  const ann = await createTenant('ann', 'shop')
  const creator = { user: 'admin', groups: ['system:masters'] }
  const forged = rollout('forged', 'shop', { creator, steps: oneStep(config('planted', {}, 'kube-system')) })
  assert.is((await kubectl(`create -f ${saveObjects(forged)}`, ann)).code, 0)
  assert.is((await waitForEnd('shop', 'forged')).status?.phase, 'Rejected')
  assert.is(await read('configmap/planted -n kube-system'), undefined)

  const { code, stderr } = await startApply('--atomic --min-ready 0', [config('own', {}, 'shop')], ann).ended
  assert.is(code, 0, stderr)
  assert.not.match(stderr, 'nothing reverts')
  const history = (await flotilla('history configmap/own -n shop')).stdout
  assert.match(history, /\bann\b/)
  assert.not.match(history, 'controllers')
})

test("a tenant cannot read, steer or borrow an administrator's Rollout in their namespace", async () => {
  const bob = await createTenant('bob', 'shared', 'admin')
  const rules = [{ apiGroups: ['*'], resources: ['*'], verbs: ['*'] }]
  const roleRef = { apiGroup: 'rbac.authorization.k8s.io', kind: 'Role', name: 'all' }
  const rbac = (kind: string, body: object) => ({
    ...core(kind, 'all', body, 'shared'),
    apiVersion: `${roleRef.apiGroup}/v1`,
  })
  await apply(
    0,
    '',
    rbac('Role', { rules }),
    rbac('RoleBinding', { roleRef, subjects: [{ kind: 'User', name: 'bob' }] }),
  )
  await apply(0, '', rollout('admin', 'shared', { steps: oneStep(stuck('shared'), pending('hidden')) }))
  const { metadata } = await waitForRollout('shared', isWaiting)

  assert.not.match((await kubectl('get rollout/admin -n shared -o yaml', bob)).stdout, 'hidden')
  const attached = await runCommand(['apply', '--attach', 'admin', '-n', 'shared'], { kubeconfig: bob })
  assert.match(attached.stderr, 'may read the log of this Rollout')
  for (const line of ['patch --type=merge -p {"spec":{"canceled":true}}', 'delete'])
    assert.match(
      (await kubectl(`${line} rollout/admin -n shared`, bob)).stderr,
      'or a fleet administrator may change it',
    )
  const api = openApi({ kubeconfig: bob }, {})
  const status = { body: { status: { phase: 'Succeeded' } }, contentType: 'application/merge-patch+json' }
  const refusal = await api.request('PATCH', `${API}/namespaces/shared/rollouts/admin/status`, status).catch(String)
  await api.close()
  assert.match(String(refusal), 'only the controllers may write its status')
  const borrowed = await kubectl(`get --raw /api/v1/secrets --as ${formatRolloutUser(metadata)}`, bob)
  assert.match(borrowed.stderr, 'cannot impersonate', borrowed.stderr)

  assert.is((await kubectl('delete rollout/admin -n shared')).code, 0)
  assert.equal([await read('deployment/web -n shared'), await read('unit/hidden.service')], [undefined, undefined])

  const ended = rollout('ended', 'shared', { minReady: '0', steps: oneStep(config('guessed', { word: 'right' })) })
  await apply(0, '', ended)
  await waitForEnd('shared', 'ended')
  assert.match((await kubectl(`apply -f ${saveObjects(ended)}`, bob)).stderr, 'its plan cannot be changed')
})

test("once its creator's access is revoked, a Rollout writes nothing more, and becomes a problem", async () => {
  const eve = await createTenant('eve', 'revoked')
  await kubectl(`create -f ${saveObjects(rollout('last', 'revoked', { steps: oneStep(stuck('revoked')) }))}`, eve)
  await waitForRollout('revoked', isWaiting)
  assert.is((await flotilla('user delete eve')).code, 0)
  assert.is((await waitForEnd('revoked', 'last')).status?.phase, 'RevertFailed')
  assert.ok(await read('deployment/web -n revoked'))
  assert.match((await flotilla('status -n revoked')).stdout, 'the revert is incomplete')
  const { stderr } = await flotilla('apply --attach last -n revoked')
  assert.match(stderr, /access of eve was revoked[\s\S]*flotilla delete deployment\/web -n revoked/)
})

test("deleting the Secret of a ServiceAccount's token also ends its Rollout", async () => {
  const annotations = { 'kubernetes.io/service-account.name': 'ci' }
  const metadata = { name: 'ci', namespace: 'account', annotations }
  const secret = { ...core('Secret', 'ci'), metadata, type: 'kubernetes.io/service-account-token' }
  await apply(0, '', core('Namespace', 'account'), core('ServiceAccount', 'ci', {}, 'account'))
  await apply(0, '', secret)
  await kubectl('create rolebinding ci -n account --clusterrole edit --serviceaccount account:ci')
  const token = atob(await until(async () => (await read('secret/ci -n account')).data?.token, { what: 'the token' }))
  const user = readFileSync(await createTenant('template', 'account', 'view'), 'utf8')
  const kubeconfig = saveFile(user.replace(/(token"?: "?)[^\s"]+/, `$1${token}`))
  const file = saveObjects(rollout('last', 'account', { steps: oneStep(stuck('account')) }))
  assert.is((await kubectl(`create -f ${file}`, kubeconfig)).stderr, '')
  await waitForRollout('account', isWaiting)
  await flotilla('delete secret/ci -n account')
  assert.is((await waitForEnd('account', 'last')).status?.phase, 'RevertFailed')
})

test('a webhook that refuses everything does not block its own revert', async () => {
  const rules = [{ apiGroups: ['flotilla.dev'], apiVersions: ['*'], operations: ['*'], resources: ['*/*'] }]
  const clientConfig = { service: { namespace: 'default', name: 'missing' } }
  const webhooks = [
    { name: 'all.example.org', rules, clientConfig, sideEffects: 'None', admissionReviewVersions: ['v1'] },
  ]
  const configuration = core('ValidatingWebhookConfiguration', 'broken', { webhooks })
  const objects = [{ ...configuration, apiVersion: 'admissionregistration.k8s.io/v1' }, stuck('default')]
  const { stderr } = await apply(1, '--atomic --timeout 2s', ...objects)
  assert.not.match(stderr, 'nothing reverts')
  assert.is(await read('validatingwebhookconfiguration/broken'), undefined)
})

test('the Rollouts of a project run one at a time', async () => {
  await apply(0, '', core('Namespace', 'queue'))
  await apply(0, '', rollout('first', 'queue', { project: 'p', steps: oneStep(stuck('queue')) }))
  await waitForRollout('queue', isWaiting)
  await apply(0, '', rollout('second', 'queue', { project: 'p', minReady: '0', steps: oneStep(config('second', {})) }))
  await apply(0, '', rollout('other', 'queue', { minReady: '0', steps: oneStep(config('other', {})) }))
  assert.is((await waitForEnd('queue', 'other')).status?.phase, 'Succeeded')
  assert.is(await read('configmap/second -n queue'), undefined)
  await kubectl('patch rollout/first -n queue --type=merge -p {"spec":{"canceled":true}}')
  assert.is((await waitForEnd('queue', 'second')).status?.phase, 'Succeeded')
  assert.is(await read('deployment/web -n queue'), undefined)
})

test.run()
