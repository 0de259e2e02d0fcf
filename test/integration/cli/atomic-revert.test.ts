// deadline: 180 s
/** `apply --atomic` restores exactly, says what it could not restore, or refuses beforehand. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import {
  commandsFor,
  config,
  core,
  db,
  definition,
  failingJob,
  job,
  POD,
  policy,
  version,
  workload,
} from './atomic-manifests.ts'

const test = suite('the revert of apply --atomic')
const RBAC = 'rbac.authorization.k8s.io'
let fleet: ControlPlane
const { apply, startApply, flotilla, read } = commandsFor(() => fleet)

test.before(async () => {
  fleet = await startControlPlane()
})
test.after(() => fleet[Symbol.asyncDispose]())

/** Runs `meanwhile` while the apply waits for a Job, and then fails that Job. Returns the apply's messages. */
async function failAfter(name: string, objects: readonly object[], meanwhile: () => Promise<unknown>, user?: string) {
  const command = startApply('--atomic', [...objects, job(name, {})], user)
  await command.waitForOutput(new RegExp(` {2}job/default/${name} `))
  await meanwhile()
  await flotilla(`delete job ${name}`)
  const { code, stderr } = await command.ended
  assert.is(code, 1, stderr)
  return stderr
}

const rbac = (kind: string, name: string, body: object) => ({ ...core(kind, name, body), apiVersion: `${RBAC}/v1` })
const binding = (name: string, role: string, subject: object) =>
  rbac('RoleBinding', name, { roleRef: { apiGroup: RBAC, kind: 'Role', name: role }, subjects: [subject] })

test('an irreversible change is refused before anything is written', async () => {
  const storage = { accessModes: ['ReadWriteOnce'], storageClassName: '' }
  const claim = (size: string) =>
    core('PersistentVolumeClaim', 'data', {
      spec: { ...storage, volumeName: 'data', resources: { requests: { storage: size } } },
    })
  const pod = (spec: object) => core('Pod', 'fixed', { spec: { ...POD, ...spec } })
  const [v1, v2] = [version('v1', 'size', true, [{ rule: 'self.size >= oldSelf.size' }]), version('v2', 'size')]
  await apply(
    0,
    '--wait --min-ready 0',
    definition('fixed.org', v1),
    ...policy('forward', 'object.data.a >= oldObject.data.a', ['UPDATE']),
  )
  const changes = [
    [config('frozen', { a: '1' }), { ...config('frozen', { a: '2' }), immutable: true }, /immutable/],
    [config('forward', { a: '1' }), config('forward', { a: '2' }), /ValidatingAdmissionPolicy 'forward'/],
    [claim('1Mi'), claim('2Mi'), /cannot shrink/],
    [pod({}), pod({ activeDeadlineSeconds: 999 }), /activeDeadlineSeconds/],
    [db('fixed.org/v1', 'grows', { size: 1 }), db('fixed.org/v1', 'grows', { size: 2 }), /oldSelf/],
    [definition('fixed.org', v1), definition('fixed.org', { ...v1, storage: false }, v2), /storedVersions/],
  ] as const
  for (const [before, after, reason] of changes) {
    await apply(0, '--server-side --force-conflicts', before)
    const { stdout, stderr } = await apply(1, '--atomic --server-side --force-conflicts', config('innocent', {}), after)
    assert.match(stderr, /would be irreversible[\s\S]*nothing was changed/)
    assert.match(stderr, reason)
    assert.is(stdout, '')
    await apply(0, '--server-side --force-conflicts', after)
  }
})

test('fields pruned by a changed CRD are restored, even in objects outside the manifests', async () => {
  const [main, other] = [db('pruned.org/v1', 'main', { size: 1 }), db('pruned.org/v1', 'other', { size: 2 })]
  await apply(0, '--wait --min-ready 0', definition('pruned.org', version('v1', 'size')), main, other)
  const objects = [
    definition('pruned.org', version('v1', 'storage'), version('v2', 'storage', false)),
    db('pruned.org/v2', 'main', { storage: 1 }),
    db('pruned.org/v2', 'new', { storage: 1 }),
  ]
  const write = () => apply(0, '--server-side --field-manager operator', db('pruned.org/v1', 'other', { storage: 5 }))
  assert.match(await failAfter('pruned', objects, write), /was reverted\n$/)
  const { items } = await read('dbs.pruned.org')
  assert.equal(
    items.map(({ spec }: { spec: object }) => spec),
    [{ size: 1 }, { size: 2 }],
  )
})

test('a new object that another client has begun to use is kept, with its dependencies', async () => {
  const used = [
    core('Secret', 'password'),
    core('ServiceAccount', 'account'),
    rbac('Role', 'reader', { rules: [] }),
    binding('reader', 'reader', { kind: 'ServiceAccount', name: 'account', namespace: 'default' }),
    { ...core('PriorityClass', 'high', { value: 1 }), apiVersion: 'scheduling.k8s.io/v1' },
  ]
  const containers = [{ name: 'c', image: 'a', envFrom: [{ secretRef: { name: 'password' } }] }]
  const user = workload(
    'Deployment',
    'reports',
    {},
    { containers, serviceAccountName: 'account', priorityClassName: 'high' },
  )
  const own = workload('Deployment', 'own', {}, { volumes: [{ name: 'v', configMap: { name: 'unused' } }] })
  const stderr = await failAfter('shared', [...used, config('unused', {}), own], () => apply(0, '', user))
  assert.match(stderr, 'secret/default/password kept: deployment/default/reports uses it')
  assert.match(stderr, 'except for 5 kept')
  for (const { kind, metadata } of used) assert.ok(await read(`${kind}/${metadata.name}`), kind)
  assert.not(await read('configmap/unused'))
})

test('a restore that the server rejects is reported with a command that works', async () => {
  await apply(0, '', config('blocked', { a: '1' }))
  const stderr = await failAfter('blocked', [config('blocked', { a: '2' })], async () => {
    await apply(0, '', ...policy('blocked', 'false'))
    const isBlocked = async () => (await startApply('--dry-run', [config('blocked', {})]).ended).code === 1
    await until(isBlocked, { what: 'the policy to apply' })
  })
  assert.match(stderr, /blocked was not reverted[\s\S]*1 of 2 changes could not be reverted/)
  assert.match((await flotilla(/run: flotilla (.*)/.exec(stderr)?.[1] ?? '')).stdout, /a: .1./)
})

test('a revert needs only get, create, patch and delete, and prints a working remedy if they are lost', async () => {
  const grant = (...verbs: string[]) =>
    apply(
      0,
      '',
      rbac('Role', 'limited', {
        rules: [
          { apiGroups: [''], resources: ['configmaps'], verbs },
          { apiGroups: ['batch'], resources: ['jobs'], verbs: ['get', 'create', 'delete'] },
        ],
      }),
    )
  await apply(0, '', config('limited', { a: '1' }), binding('limited', 'limited', { kind: 'User', name: 'pipeline' }))
  const user = join(tempDir(), 'kubeconfig')
  writeFileSync(user, (await flotilla('user create pipeline --role system:basic-user')).stdout)
  const objects = [config('limited', { a: '2' }), config('limited-new', {})]
  const state = async () => [(await read('configmap/limited')).data, await read('configmap/limited-new')]
  await grant('get', 'create', 'patch')
  assert.match(
    (await startApply('--atomic', objects, user).ended).stderr,
    /you may not delete it[\s\S]*nothing was changed/,
  )
  await grant('get', 'create', 'patch', 'delete')
  assert.match(
    (await startApply('--atomic', [...objects, failingJob('limited')], user).ended).stderr,
    /was reverted\n$/,
  )
  assert.equal(await state(), [{ a: '1' }, undefined])
  const stderr = await failAfter('revoked', objects, () => grant('get'), user)
  for (const [, line = ''] of stderr.matchAll(/run: flotilla (.*)/g)) assert.is((await flotilla(line)).code, 0, line)
  assert.equal(await state(), [{ a: '1' }, undefined])
  await grant('get', 'patch')
  const passed = await startApply('--atomic --min-ready 0', [config('limited', { a: '3' })], user).ended
  assert.match(passed.stderr, /^only the objects that you may list were checked$/m)
  assert.not.match(passed.stderr, 'Warning')
})

test.run()
