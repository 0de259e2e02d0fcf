// deadline: 240 s
/** A Compose file gives the same objects and refusals for a tenant as for an administrator. */

import { hostname } from 'node:os'
import * as assert from 'uvu/assert'
import { ClusterRole } from '../../../crds/index.ts'
import { INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { Namespace, PersistentVolume, PersistentVolumeClaim } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { DataCopy } from '../../../crds/machine/data-copy.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { HTTPS_REDIRECT, SHARE_HOSTS } from '../../../lib/domain/ingress/annotations.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { ENFORCE_LABEL } from '../../../lib/domain/workloads/pod-security.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { createTenant, createUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { suiteOf } from '../../support/requirements.ts'
import {
  ALL_KINDS,
  createProject,
  createTenantProject,
  type DeployedProject,
  READY_STATUS,
  VOLUMES,
  WITH_DATA,
} from './deployed-project.ts'

const test = suiteOf('a Compose project of a tenant and of an administrator', { needs: ['compose'] })
let fleet: ControlPlane
let asAdmin: string

test.before(async () => {
  // Without controllers, every change is a command's, and no certificate is ordered.
  fleet = await startControlPlane({ controllers: false })
  asAdmin = `--kubeconfig ${fleet.kubeconfig}`
  await fleet.admin.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
  for (const name of ['m1', 'm2', 'm3']) {
    await fleet.admin.create(Machine, { metadata: { name }, spec: { unschedulable: name === 'm1' } })
    await fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status: READY_STATUS } })
  }
})
test.after(() => fleet[Symbol.asyncDispose]())

const site = (host: string, path = '/') => ({ 'x-flotilla': { host, port: 80, path } })

/** Its tenant may mount the machines' paths. */
async function createTrustedProject(name: string): Promise<DeployedProject> {
  const project = await createTenantProject(fleet, name)
  await fleet.admin.patch(Namespace, name, {
    type: 'merge',
    body: { metadata: { labels: { [ENFORCE_LABEL]: 'privileged' } } },
  })
  return project
}

/** Compares the two users' plans, applies the tenant's, and checks that the administrator then changes nothing. */
async function applyAsBoth(project: DeployedProject): Promise<void> {
  const plan = async (flags: string): Promise<Json[]> => {
    const { stdout } = await project.apply(0, `--dry-run -o json ${flags}`)
    return JSON.parse(stdout).items.filter(({ kind }: Json) => kind !== 'Namespace')
  }
  assert.equal(await plan(''), await plan(asAdmin))
  await project.apply(0)
  const stored = await project.list(`${ALL_KINDS},ingresses`)
  await project.apply(0, asAdmin)
  assert.equal(await project.list(`${ALL_KINDS},ingresses`), stored)
}

test('a site has a certificate and a redirect only while the fleet orders certificates', async () => {
  const project = await createTenantProject(fleet, 'site')
  project.write({ web: site('site.example'), api: site('site.example', '/api'), wild: site('*.wild.example') })
  const readTls = async (): Promise<unknown[]> =>
    (await project.list('ingresses')).map(
      ({ metadata, spec }) => spec.tls && [spec.tls[0].secretName, metadata.annotations[HTTPS_REDIRECT]],
    )
  await applyAsBoth(project)
  assert.equal(await readTls(), [undefined, undefined, undefined])

  for (const line of [
    'enable --directory https://ca.example/directory',
    'zone set wild.example --namespaces site --delegated',
  ])
    assert.is((await runCommand(['acme', ...line.split(' ')], fleet)).code, 0)
  await applyAsBoth(project)
  assert.equal(await readTls(), [
    ['api-http-tls', 'true'],
    ['api-http-tls', 'true'],
    ['wild-http-tls', 'true'],
  ])
})

test("a service with a machine's path is kept beside its data, or on the first machine that accepts pods", async () => {
  const namespace = 'paths'
  const project = await createTrustedProject(namespace)
  const metadata = { name: 'data', namespace }
  const resources = { requests: { storage: '1Gi' } }
  const claim = await fleet.admin.create(PersistentVolumeClaim, {
    metadata,
    spec: { accessModes: ['ReadWriteOnce'], resources, volumeName: 'imported' },
  })
  const claimRef = { ...metadata, uid: claim.metadata.uid }
  await fleet.admin.create(PersistentVolume, {
    metadata: { name: 'imported' },
    spec: { accessModes: ['ReadWriteOnce'], capacity: resources.requests, claimRef, hostPath: { path: '/srv/data' } },
  })
  const owner = { kind: 'PersistentVolumeClaim', ...metadata } as const
  await fleet.admin.create(DataCopy, { metadata, spec: { owner, machineName: 'm3', volumeName: 'imported' } })
  project.write(
    { db: { volumes: [...WITH_DATA.volumes, '/srv/db:/srv'] }, media: { volumes: ['/srv/media:/srv'] } },
    VOLUMES,
  )
  await applyAsBoth(project)
  const machines = (await project.list('statefulsets')).map(
    ({ spec }) => spec.template.spec.nodeSelector['kubernetes.io/hostname'],
  )
  assert.equal(machines, ['m3', 'm2'])

  project.write({ media: { 'x-flotilla': { machine: 'gone' } } })
  assert.match((await project.apply(1)).stderr, 'gone, which is not in the fleet')
})

test('an external network admits the projects that it lists, or else the labeled namespaces', async () => {
  const project = await createTenantProject(fleet, 'member')
  const write = (keys: object) =>
    project.write({ web: { networks: ['shared'] } }, { networks: { shared: { external: true, ...keys } } })
  const readManager = async () =>
    (await fleet.admin.get(Namespace, 'member')).metadata.labels?.['app.kubernetes.io/managed-by']
  write({ 'x-flotilla': { projects: ['my_proxy'] } })
  await applyAsBoth(project)
  const policy = (await project.list('networkpolicies')).find(({ metadata }) => metadata.name === 'network.shared')
  const byName = { key: 'kubernetes.io/metadata.name', operator: 'In', values: ['member', 'my-proxy'] }
  assert.equal(
    policy.spec.ingress[0].from.map((peer: Json) => peer.namespaceSelector),
    [undefined, { matchExpressions: [byName] }],
  )
  assert.is(await readManager(), undefined)

  write({})
  assert.match((await project.apply(0)).stderr, 'ask an administrator to run: kubectl label namespace member')
  await project.apply(0, asAdmin)
  assert.is(await readManager(), 'flotilla-compose')
  assert.not.match((await project.apply(0)).stderr, 'kubectl label')
})

test("another namespace's host is refused before the first write, unless it is shared", async () => {
  const holder = await createTenantProject(fleet, 'holder')
  holder.write({ web: site('held.example') })
  await holder.apply(0)
  const projects = [await createTenantProject(fleet, 'late'), createProject(fleet, 'new')]
  for (const project of projects) {
    project.write({ web: site('held.example', project.directory) })
    const { stderr } = await project.apply(1)
    assert.match(stderr, /error.*another namespace claimed it first[\s\S]*nothing was changed/i)
    assert.not.match(stderr, 'holder')
  }
  const body = { metadata: { annotations: { [SHARE_HOSTS]: 'late,new' } } }
  await fleet.admin.patch(Ingress, 'web-http', { namespace: 'holder', type: 'merge', body })
  for (const project of projects) await project.apply(0)
})

test('a missing permission stops an apply and a delete before their first write', async () => {
  const project = await createTenantProject(fleet, 'limited')
  project.write({ web: {}, old: {} })
  await project.apply(0)
  const rules = [
    { apiGroups: ['*'], resources: ['*'], verbs: ['get', 'list', 'watch', 'create', 'patch'] },
    { apiGroups: ['apps'], resources: ['*'], verbs: ['delete'] },
  ]
  await fleet.admin.create(ClusterRole, { metadata: { name: 'keeps-services' }, rules })
  const { kubeconfig } = await createUser(fleet, 'keeper', { role: 'keeps-services', namespace: 'limited' })
  const before = await project.list(ALL_KINDS)
  project.write({ web: { command: 'changed' } })
  const missing = 'delete services "old" in the namespace limited'
  assert.match((await project.apply(1, `--remove-orphans --kubeconfig ${kubeconfig}`)).stderr, missing)
  assert.match((await project.delete(1, `--remove-orphans --kubeconfig ${kubeconfig}`)).stderr, missing)
  assert.equal(await project.list(ALL_KINDS), before)
})

test('a tenant applies from any checkout, but an unrelated project of the same name is refused', async () => {
  const asTenant = { ...fleet, kubeconfig: (await createTenant(fleet, 'docker')).kubeconfig }
  const [first, second] = [createProject(asTenant, 'docker'), createProject(asTenant, 'docker')]
  for (const project of [first, second]) project.write({ db: WITH_DATA }, VOLUMES)
  await first.apply(0)
  assert.match((await second.apply(0)).stderr, 'is up to date')

  second.write({ unrelated: {} })
  assert.match((await second.apply(1)).stderr, `belongs to the project in ${first.directory}`)
  second.write({ db: { ...WITH_DATA, command: 'other' } }, VOLUMES)
  await second.apply(0)
  // A foreground deletion would need the garbage collector.
  assert.is((await runCommand(['delete', 'statefulset/db'], asTenant)).code, 0)
  await second.delete(0)
  const ofAdministrator = createProject(fleet, 'docker')
  ofAdministrator.write({ db: WITH_DATA }, VOLUMES)
  assert.match((await ofAdministrator.delete(1, '--volumes')).stderr, `belongs to the project in ${second.directory}`)
})

test('a first apply on a machine of the fleet uses the paths of that machine', async () => {
  const name = hostname().toLowerCase()
  const { status } = await fleet.admin.get(Machine, 'm2')
  for (const each of ['0-first', name]) {
    await fleet.admin.create(Machine, { metadata: { name: each } })
    await fleet.admin.patch(Machine, each, { type: 'merge', subresource: 'status', body: { status } })
  }
  const project = await createTrustedProject('local')
  project.write({ media: { volumes: ['/srv/media:/srv'] } })
  await applyAsBoth(project)
  const [{ spec }] = await project.list('statefulsets')
  assert.is(spec.template.spec.nodeSelector['kubernetes.io/hostname'], name)
})

test.run()
