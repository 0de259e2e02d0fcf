import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isTransitionAllowed, meetsCondition } from '../../../../api-server/auth/authorize.ts'
import { MachineSources } from '../../../../api-server/auth/machine-sources.ts'
import { createAuthorizer } from '../../../../api-server/auth/rbac/authorizer.ts'
import { Grants } from '../../../../api-server/auth/rbac/grants.ts'
import { restoreTestGuard } from '../../../../api-server/auth/restore-tests.ts'
import { MACHINES_GROUP, machineUser } from '../../../../crds/access/identity.ts'
import { REPOSITORY_SECRET } from '../../../../crds/backup/backup-repository.ts'
import type { RestoreTest } from '../../../../crds/index.ts'
import { RBAC_GROUP } from '../../../../lib/domain/rbac/policy.ts'

const test = suite('authorization of restore tests')
const machine = (name: string) => ({ user: machineUser(name), groups: [MACHINES_GROUP] })

function mayCreate(kind: string, settings: object, resources: readonly string[]): boolean {
  const grants = new Grants()
  const metadata = { name: 'anna' }
  grants.setRole(undefined, { metadata, rules: [{ verbs: ['*'], apiGroups: ['*'], resources }] })
  const roleRef = { apiGroup: RBAC_GROUP, kind: 'ClusterRole', name: 'anna' } as const
  grants.setBinding(undefined, { metadata, roleRef, subjects: [{ kind: 'User', name: 'anna' }] })
  const request = { verb: 'create', group: 'flotilla.dev', resource: 'restoretests', namespace: 'kube-system' }
  const guard = restoreTestGuard(
    createAuthorizer(grants, new MachineSources()),
    { user: 'anna', groups: [] },
    request,
    Error,
  )
  const object = { spec: { source: { kind, name: 'data' }, ...settings } } as RestoreTest
  try {
    guard?.(object, object)
    return true
  } catch (error) {
    assert.match(String(error), 'requires a further permission')
    return false
  }
}

test("overriding the policy's settings requires the permissions of exec", () => {
  assert.ok(mayCreate('PersistentVolumeClaim', {}, []))
  assert.equal([mayCreate('Unit', {}, []), mayCreate('Unit', {}, ['units'])], [false, true])
  for (const settings of [{ command: ['id'] }, { container: 'other' }, { machineName: 'm2' }]) {
    for (const only of ['pods', 'pods/exec']) assert.not(mayCreate('PersistentVolumeClaim', settings, [only]))
    assert.ok(mayCreate('PersistentVolumeClaim', settings, ['pods', 'pods/exec']))
    assert.not(mayCreate('Unit', settings, ['pods', 'pods/exec']))
    assert.ok(mayCreate('Unit', settings, ['units/exec']))
  }
})

test('a machine reads the Secrets of a test only while it runs that test', () => {
  const sources = new MachineSources()
  const pod = { spec: { volumes: [{ secret: { secretName: 'login' } }] } }
  const secrets = [REPOSITORY_SECRET, { namespace: 'shop', name: 'login' }, { namespace: 'shop', name: 'other' }]
  const readable = (name: string, phase: string) => {
    const object = { metadata: { namespace: 'shop' }, status: { machineName: 'm1', phase, pod } }
    sources.putRestoreTest('key', object as unknown as RestoreTest)
    return secrets.filter((secret) =>
      sources.allows(machine(name), { verb: 'get', group: '', resource: 'secrets', ...secret }),
    )
  }
  assert.equal(readable('m1', 'Running'), secrets.slice(0, 2))
  assert.equal([...readable('m2', 'Running'), ...readable('m1', 'Failed')], [])
})

test('a machine can report a result, but cannot change its assignment or reopen a test', () => {
  const status = { machineName: 'm1', phase: 'Running' }
  const mayChange = (change: object) =>
    isTransitionAllowed(machine('m1'), 'runs-test', { status }, { status: { ...status, ...change } })
  assert.equal([{ phase: 'Failed', exitCode: 1 }, { pod: {} }, { machineName: 'm2' }].map(mayChange), [
    true,
    false,
    false,
  ])
  assert.not(meetsCondition(machine('m1'), 'runs-test', { status: { ...status, phase: 'Completed' } }))
})

test.run()
