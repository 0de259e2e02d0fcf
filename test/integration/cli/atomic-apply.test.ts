// deadline: 180 s
/** `apply --atomic` and `--wait` with real processes as units. Pods are covered by test/faults/workloads. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  ConfigMap,
  Deployment,
  Namespace,
  PersistentVolumeClaim,
  Secret,
  StatefulSet,
} from '../../../crds/kubernetes/index.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isActive } from '../../../lib/domain/workloads/unit-state.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'
import { commandsFor, config, core, pending, SLEEP, unit } from './atomic-manifests.ts'
import { openBreakableEndpoint } from './breakable-endpoint.ts'

const test = suite('flotilla apply --atomic')
const IN_DEFAULT = { namespace: 'default' }
let fleet: ControlPlane

test.before(async () => {
  fleet = await startControlPlane()
  await fleet.startMachine('m1')
})
test.after(() => fleet[Symbol.asyncDispose]())

const { apply, startApply } = commandsFor(() => fleet)
const exists = async (...words: string[]): Promise<boolean> =>
  (await runCommand(['get', ...words], { kubeconfig: fleet.kubeconfig })).code === 0
const dataOf = async (name: string) => (await fleet.admin.get(ConfigMap, name, IN_DEFAULT)).data

test('one invalid object keeps all others from being applied', async () => {
  const { stderr } = await apply(1, '--atomic', config('valid', {}), unit('invalid', SLEEP, { contents: '' }))
  assert.match(stderr, /unknown field[\s\S]*nothing was changed/)
  assert.not(await exists('configmap', 'valid'))
  assert.match((await apply(1, '--timeout 1s', config('valid', {}))).stderr, /only work with --atomic or --wait/)
})

test('a syntax error in a Secret is reported by position only', async () => {
  const stdin = 'apiVersion: v1\nkind: Secret\nstringData:\n  password: hunter2: x\n'
  const { stderr } = await runCommand(['apply', '--atomic', '-f', '-'], { kubeconfig: fleet.kubeconfig, stdin })
  assert.match(stderr, /at line 4, column \d+\nerror: nothing was applied/)
  assert.not.match(stderr, 'hunter2')
})

test('a unit that crashes after starting is reverted with its configuration, and no secret is printed', async () => {
  const secret = (password: string) => core('Secret', 'web', { stringData: { password } })
  const good = [config('web', { a: '1' }), secret('first-password'), unit('web', SLEEP)]
  const first = await apply(0, '--atomic --min-ready 0 -o yaml', ...good)
  const bad = [config('web', { b: '2' }), secret('second-password'), unit('web', 'echo no database; sleep 1; exit 3')]
  const { stdout, stderr } = await apply(1, '--atomic', ...bad, unit('extra', SLEEP))
  assert.match(stderr, /no database[\s\S]*unit\/web.service restored[\s\S]*the previous versions are healthy again/)
  assert.not.match(first.stdout + stdout + stderr, /-password|Zmlyc3Qt|c2Vjb25k/)
  assert.ok(isActive(await fleet.admin.get(Unit, 'web.service')))
  assert.equal(await dataOf('web'), { a: '1' })
  assert.is((await fleet.admin.get(Secret, 'web', IN_DEFAULT)).data?.password, btoa('first-password'))
  assert.not(await exists('unit', 'extra.service'))
  assert.not.match((await apply(0, '', ...good)).stdout, /configured|created/)
})

test('an atomic apply fails if a service that was running exits, even with status 0', async () => {
  await apply(0, '--wait --min-ready 0', unit('exits', SLEEP))
  const { stderr } = await apply(1, '--wait', unit('exits', 'true'))
  assert.match(stderr, 'unit/exits.service ran before, but has now exited')
})

test('--wait fails without reverting', async () => {
  const { stderr } = await apply(1, '--wait --timeout 500ms', pending('waits'))
  assert.match(stderr, /error: timed out[\s\S]*the changes remain applied/)
  assert.ok(await exists('unit', 'waits.service'))
})

test("Ctrl-C reverts across a lost connection, and keeps other clients' changes", async () => {
  await apply(0, '', config('same', { a: '1' }), config('other', { a: '1' }))
  const endpoint = await openBreakableEndpoint(fleet.kubeconfig)
  const objects = [config('same', { a: '2' }), config('other', { a: '2' }), config('new', {}), pending('blocks')]
  const command = startApply('--atomic', objects, endpoint.kubeconfig)
  await command.waitForOutput(/ {2}unit\/blocks.service /)
  for (const [name, data] of Object.entries({ same: { a: '3' }, other: { b: '3' }, new: { b: '3' } }))
    await fleet.admin.patch(ConfigMap, name, { ...IN_DEFAULT, type: 'merge', body: { data } })
  const ended = command.interrupt()
  endpoint.refuse(true)
  await command.waitForOutput(/retrying/)
  endpoint.refuse(false)
  const { code, stderr } = await ended
  await endpoint.close()
  assert.is(code, 130)
  assert.match(stderr, 'configmap/default/same kept: another client has since changed data.a')
  assert.equal(await Promise.all(['same', 'other', 'new'].map(dataOf)), [{ a: '3' }, { a: '1', b: '3' }, { b: '3' }])
  assert.not(await exists('unit', 'blocks.service'))
})

test('after an API outage, a unit that restarted with the new value is restarted with the reverted one', async () => {
  const environment = [{ name: 'WORD', configMapKeyRef: { name: 'word', key: 'a' } }]
  const reader = unit('reader', `printenv WORD; ${SLEEP}`, { environment })
  await apply(0, '--wait --min-ready 0', config('word', { a: 'old' }), reader)
  const flotilla = (line: string) => runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig })
  const prints = (word: string) =>
    until(async () => (await flotilla('logs reader -o cat')).stdout.match(/^(old|new)$/gm)?.at(-1) === word, {
      what: `reader to print ${word}`,
    })
  const endpoint = await openBreakableEndpoint(fleet.kubeconfig)
  const command = startApply('--atomic', [config('word', { a: 'new' }), pending('holds')], endpoint.kubeconfig)
  await command.waitForOutput(/ {2}unit\/holds.service /)
  endpoint.refuse(true)
  await command.waitForOutput(/retrying/)
  endpoint.refuse(false)
  await flotilla('restart reader')
  await prints('new')
  await flotilla('delete unit holds.service')
  const { code, stderr } = await command.ended
  await endpoint.close()
  assert.is(code, 1)
  assert.match(stderr, 'restarting unit/reader.service, because it started with the reverted configuration')
  await prints('old')
})

test("an autoscaler's replicas survive the revert, and a new admission policy does not block it", async () => {
  const labels = { app: 'scaled' }
  const deployment = (image: string, replicas: number) => ({
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name: 'scaled' },
    spec: {
      replicas,
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { nodeSelector: { no: 'where' }, containers: [{ name: 'c', image }] } },
    },
  })
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'scaled' }
  const autoscaler = { ...core('HorizontalPodAutoscaler', 'scaled'), apiVersion: 'autoscaling/v2' }
  await apply(0, '', deployment('a:1', 3), { ...autoscaler, spec: { scaleTargetRef, minReplicas: 3, maxReplicas: 4 } })
  const admission = (kind: string, spec: object) => ({
    ...core(kind, 'new'),
    apiVersion: 'admissionregistration.k8s.io/v1',
    spec,
  })
  const rule = { apiGroups: ['apps'], apiVersions: ['v1'], operations: ['UPDATE'], resources: ['deployments'] }
  const command = startApply('--atomic', [
    deployment('a:2', 1),
    admission('ValidatingAdmissionPolicy', {
      matchConstraints: { resourceRules: [rule] },
      validations: [{ expression: "object.spec.template.spec.containers[0].image == 'a:2'" }],
    }),
    admission('ValidatingAdmissionPolicyBinding', { policyName: 'new', validationActions: ['Deny'] }),
  ])
  await command.waitForOutput(/ {2}deployment\/default\/scaled /)
  const read = async () => (await fleet.admin.get(Deployment, 'scaled', IN_DEFAULT)).spec
  await until(async () => (await read()).replicas === 3, { what: 'the autoscaler to act', timeoutMs: 30_000 })
  await fleet.admin.patch(Deployment, 'scaled', { ...IN_DEFAULT, type: 'merge', body: { spec: { replicas: 4 } } })
  assert.match((await command.interrupt()).stderr, 'deployment/default/scaled restored')
  const { replicas, template } = await read()
  assert.equal([replicas, template.spec?.containers[0]?.image], [4, 'a:1'])
})

test('a reverted server-side apply leaves no field ownership behind', async () => {
  await apply(0, '--server-side', config('owned', { a: '1' }))
  await apply(1, '--server-side --atomic --timeout 1ms', config('owned', { a: '2' }), pending('owned'))
  assert.equal(await dataOf('owned'), { a: '1' })
  await apply(0, '--server-side', config('owned', { a: '3' }))
})

const DEFINITION = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'gadgets.example.org' },
  spec: {
    group: 'example.org',
    scope: 'Namespaced',
    names: { kind: 'Gadget', plural: 'gadgets' },
    versions: [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }],
  },
}
const GADGET = { apiVersion: 'example.org/v1', kind: 'Gadget', metadata: { name: 'one', namespace: 'fresh' } }

test('objects may depend on a Namespace and a CRD in the same apply', async () => {
  const objects = [GADGET, config('inner', {}, 'fresh'), core('Namespace', 'fresh'), DEFINITION]
  const { stdout } = await apply(1, '--atomic', ...objects, { ...GADGET, unknown: 1 })
  assert.not.match(stdout, /configmap/)
  assert.not(await exists('namespace', 'fresh'))
  assert.not(await exists('crd', DEFINITION.metadata.name))
  const pod = core(
    'Pod',
    'early',
    { spec: { serviceAccountName: 'app', nodeSelector: { no: 'where' }, containers: [{ name: 'c', image: 'a' }] } },
    'fresh',
  )
  const withPod = await apply(1, '--atomic --timeout 1ms', pod, core('ServiceAccount', 'app', {}, 'fresh'), ...objects)
  assert.match(withPod.stdout, 'pod/early created')
  await apply(0, '--atomic --min-ready 0', ...objects)
  assert.ok(await exists('gadget', 'one', '-n', 'fresh'))
})

test('the claims of a new StatefulSet survive the revert, and so does their Namespace', async () => {
  const labels = { app: 'db' }
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } }
  const spec = {
    selector: { matchLabels: labels },
    persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
    volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: claim }],
    template: {
      metadata: { labels },
      spec: { nodeSelector: { no: 'where' }, containers: [{ name: 'c', image: 'a' }] },
    },
  }
  const set = { apiVersion: 'apps/v1', kind: 'StatefulSet', metadata: { name: 'db', namespace: 'data' }, spec }
  const command = startApply('--atomic', [core('Namespace', 'data'), set])
  const owners = async () =>
    (await fleet.admin.get(PersistentVolumeClaim, 'data-db-0', { namespace: 'data' })).metadata.ownerReferences ?? []
  await until(async () => (await owners()).length === 1, { what: 'the set to own its claim' })
  const { stderr } = await command.interrupt()
  assert.match(stderr, 'namespace/data kept: it contains persistentvolumeclaim/data/data-db-0')
  assert.equal((await fleet.admin.list(StatefulSet, { namespace: 'data' })).items, [])
  assert.equal(await owners(), [])
  assert.not((await fleet.admin.get(Namespace, 'data')).metadata.deletionTimestamp)
})

test.run()
