// deadline: 240 s
/** Changes that are refused before a container stops. Compose and the scheduler are real, and the pods are simulated. */

import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding } from '../../../crds/kubernetes/admission.ts'
import { LimitRange, ResourceQuota } from '../../../crds/kubernetes/quota.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { rolloutReviewPath } from '../../../lib/domain/server-api/rollout-review.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { createTenant, createUser, type TestUser } from '../../support/auth/team.ts'
import { writeFiles } from '../../support/compose/compose.ts'
import { type SimulatedPods, simulatePods } from '../../support/fakes/simulated-pods.ts'
import { suiteOf } from '../../support/requirements.ts'
import { createTenantProject, READY_STATUS, VOLUMES, WITH_DATA } from './deployed-project.ts'
import { addTwoMachines, refusalOf, refusalOfCommand, START_FIRST, waitUntilBound } from './refusals.ts'

const test = suiteOf('the checks before a Compose service stops', { needs: ['compose'] })
let fleet: ControlPlane
let pods: SimulatedPods

test.before(async () => {
  fleet = await startControlPlane()
  pods = simulatePods(fleet.admin, { onlyBound: true })
  await addTwoMachines(fleet)
})
test.after(async () => {
  await pods[Symbol.asyncDispose]()
  await fleet[Symbol.asyncDispose]()
})

test('a pod that Pod Security forbids is refused with the equivalent, also in a dry run', async () => {
  const project = await createTenantProject(fleet, 'protected')
  project.write({ web: { volumes: ['/etc/localtime:/etc/localtime:ro'] } })
  for (const flags of ['', '--dry-run']) assert.match(await refusalOf(project, flags), /violates PodSecurity.*TZ=/)
  assert.equal(await project.names('deployments'), [])
})

test('a LimitRange and a policy are checked against the pod', async () => {
  const namespace = 'limited'
  const project = await createTenantProject(fleet, namespace)
  const metadata = { name: 'no-root' }
  const resourceRules = [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE' as const], resources: ['pods'] }]
  const validations = [{ expression: "object.spec.containers[0].name != 'root'", message: 'this name is reserved' }]
  await fleet.admin.create(ValidatingAdmissionPolicy, {
    metadata,
    spec: { matchConstraints: { resourceRules }, validations },
  })
  await fleet.admin.create(ValidatingAdmissionPolicyBinding, {
    metadata,
    spec: { policyName: metadata.name, validationActions: ['Deny'] },
  })
  await fleet.admin.create(LimitRange, {
    metadata: { name: 'small', namespace },
    spec: { limits: [{ type: 'Container', max: { memory: '64Mi' } }] },
  })
  project.write({ large: { mem_limit: '128m' }, root: {}, web: {} })
  const refusal = await refusalOf(project)
  assert.match(refusal, /service large: .*maximum memory usage per Container.*deploy.resources/)
  assert.match(refusal, /service root: .*this name is reserved/)
  assert.not.match(refusal, 'service web')
})

test('a quota counts the pod that stops, unless the new one starts first', async () => {
  const project = await createTenantProject(fleet, 'quota')
  await fleet.admin.create(ResourceQuota, {
    metadata: { name: 'one', namespace: 'quota' },
    spec: { hard: { pods: '1' } },
  })
  project.write({ web: {} })
  await project.apply(0, '--wait --min-ready 0')
  project.write({ web: { command: 'new' } })
  await project.apply(0, '--dry-run')
  project.write({ web: { command: 'new', ...START_FIRST } })
  assert.match(await refusalOf(project), /exceeded quota: one.*stop-first/)
  assert.match(await refusalOfCommand(fleet, project, 'scale', 'web=2'), /would be rejected: exceeded quota/)
  project.write({ renamed: {} })
  assert.match(await refusalOf(project), 'exceeded quota: one')
  await project.apply(0, '--dry-run --remove-orphans')
})

test('a deployed service is not replaced by one whose external secret is missing', async () => {
  const project = await createTenantProject(fleet, 'secretive')
  project.write({ web: {} })
  await project.apply(0)
  project.write({ web: { secrets: ['api_key'] } }, { secrets: { api_key: { external: true } } })
  assert.match(await refusalOf(project), 'needs the key api_key of secret/api-key')
})

test('a review requires the permission to change the workload', async () => {
  const template = { spec: { containers: [{ name: 'web', image: 'busybox:1' }] } }
  const workload = { kind: 'Deployment', metadata: { name: 'web' }, spec: { template } }
  const body = { rollouts: [{ workload, podLabels: {}, mode: 'update' }] }
  const tenant = await createTenant(fleet, 'reviewed')
  const viewer = await createUser(fleet, 'viewer', { role: 'view', namespace: 'reviewed' })
  const review = ({ kubeconfig }: TestUser, namespace: string) => {
    const headers = { authorization: `Bearer ${parse(readFileSync(kubeconfig, 'utf8')).users[0].user.token}` }
    return fleet.request('POST', rolloutReviewPath(namespace), { body, headers, as: fleet.anonymous })
  }
  const [{ machines, ...verdict }] = (await review(tenant, 'reviewed')).body.verdicts
  assert.equal([verdict, machines.toSorted()], [{ name: 'web' }, ['m1', 'm2']])
  assert.is((await review(tenant, 'default')).code, 403)
  assert.is((await review(viewer, 'reviewed')).code, 403)
  assert.is((await fleet.request('POST', rolloutReviewPath('reviewed'), { body: { rollouts: [{}] } })).code, 400)
})

test('a checkout without an uploaded directory, and a renamed volume, are refused even after a delete', async () => {
  const project = await createTenantProject(fleet, 'detached', { 'certs/site.pem': 'key' })
  const proxy = { volumes: ['./certs:/etc/certs:ro'] }
  project.write({ db: WITH_DATA, proxy }, VOLUMES)
  await project.apply(0)
  await waitUntilBound(project)
  rmSync(join(project.directory, 'certs/site.pem'))
  writeFiles(project.directory, { 'certs/.gitkeep': '', 'certs/README.md': 'Put the certificates here.' })
  assert.match(await refusalOf(project), '/etc/certs has only placeholders here')
  rmSync(join(project.directory, 'certs/README.md'))
  project.write({ db: { volumes: ['new:/data'] }, proxy }, { volumes: { new: {} } })
  const expected = /pvc\/data, and would become pvc\/new.*\n.*\.\/certs is missing or empty/
  assert.match(await refusalOf(project), expected)
  await project.delete(0)
  rmSync(join(project.directory, 'certs'), { recursive: true })
  assert.match(await refusalOf(project), expected)
  assert.not.match(await refusalOf(project, '--allow-detach db'), 'service db')
  await project.apply(0, '--allow-detach db --allow-detach proxy')
  assert.not((await project.names('configmaps')).includes('ConfigMap/flotilla-compose-mounts'))
})

test('a mount may change its target, unless that leaves an anonymous volume behind', async () => {
  const project = await createTenantProject(fleet, 'retargeted')
  project.write({ db: { volumes: ['data:/data', '/logs'] } }, VOLUMES)
  await project.apply(0)
  await waitUntilBound(project)
  project.write({ db: { volumes: ['data:/var/data', '/var/logs'] } }, VOLUMES)
  const refusal = await refusalOf(project)
  assert.not.match(refusal, 'pvc/data')
  const name = /mount a volume with "name: (\S+)" at the new target/.exec(refusal)?.[1]
  assert.ok(name, refusal)
  project.write({ db: { volumes: ['data:/var/data', 'logs:/var/logs'] } }, { volumes: { data: {}, logs: { name } } })
  assert.match((await project.apply(0)).stderr, 'pvc/data moves from /data to /var/data')
  assert.is((await project.names('pvc')).length, 2)
  assert.not.match((await project.apply(0)).stderr, 'moves from')
})

test('a volume with a name gets a warning, and its service cannot change while its machine is lost', async () => {
  const project = await createTenantProject(fleet, 'stranded')
  const volumes = { volumes: { data: { name: 'common' } } }
  project.write({ db: { ...WITH_DATA, 'x-flotilla': { machine: 'm2' } } }, volumes)
  assert.match((await project.apply(0)).stderr, 'it is not shared with other projects')
  await waitUntilBound(project)
  const conditions = READY_STATUS.conditions.map((ready) => ({ ...ready, status: 'Unknown', reason: 'Lost' }))
  await fleet.admin.patch(Machine, 'm2', { type: 'merge', subresource: 'status', body: { status: { conditions } } })
  project.write({ db: { ...WITH_DATA, command: 'new' }, web: {} }, volumes)
  const refusal = await refusalOf(project)
  assert.match(refusal, /service db: .*fits on no machine.*get m2 ready/)
  assert.not.match(refusal, 'service web')
})

test.run()
