/** The rules for loaded images, as tenants and administrators meet them with kubectl. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { LoadedImage, Pod } from '../../../crds/index.ts'
import { MANAGED_BY, MANAGED_BY_LABEL, STAND_IN_NAMESPACE } from '../../../crds/kubernetes/compose-labels.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type Kubectl, kubectls } from '../../support/clients/kubectl.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('the rules for loaded images', { needs: ['kubectl'] })
const LIMIT = 'flotilla.dev/max-image-size'
let server: TestServer
let kubectl: Kubectl
let tenant: TestUser

test.before(async () => {
  server = await startTestServer()
  kubectl = (await kubectls()).at(-1) as Kubectl
  tenant = await createTenant(server, 'shop')
})
test.after(async () => server[Symbol.asyncDispose]())

/** Expects success, unless `refusal` is given. */
async function run({ kubeconfig }: Pick<TestUser, 'kubeconfig'>, command: string, refusal = ''): Promise<void> {
  const { code, stderr } = await kubectl.run(command.split(' '), { kubeconfig })
  assert.equal([code, stderr.includes(refusal)], [refusal ? 1 : 0, true], stderr)
}

async function record(name: string, reference: string, namespace?: string): Promise<void> {
  const content = { id: `sha256:${'0'.repeat(64)}`, sizeBytes: 1, loadedAt: new Date().toISOString() }
  await server.admin.create(LoadedImage, { metadata: { name }, spec: { reference, namespace, ...content } })
}

test("a pod may name another namespace's build only if it is fleet-wide, as in release 0.4.0", async () => {
  await record('private', 'flotilla.invalid/default/private:1', 'default')
  await record('shared', 'flotilla.invalid/default/shared:1')
  await run(tenant, 'run borrower --image flotilla.invalid/default/private:1', 'another namespace')
  await run(tenant, 'create deployment borrower --image flotilla.invalid/default/private:1', 'another namespace')
  await run(tenant, 'run borrower --image flotilla.invalid/default/shared:1')
  await run(tenant, 'set image pod/borrower borrower=flotilla.invalid/default/private:1', 'another namespace')
})

test('an image in use is deleted only by force', async () => {
  await record('web', 'flotilla.invalid/shop/web:1', 'shop')
  assert.match((await runCommand(['image', 'list'], tenant)).stdout, 'flotilla.invalid/shop/web:1')
  await run(tenant, 'create deployment web --image flotilla.invalid/shop/web:1')
  await run(tenant, 'delete --raw /api/v1/namespaces/shop/images?images=web:1', 'in use by deployment/shop/web')
  await run(server, 'delete loadedimage web', 'in use by deployment/shop/web')
  await run(server, 'delete loadedimage web --force')
})

test('a workload is changed to a build only while that build is loaded', async () => {
  const build = 'flotilla.invalid/shop/shop-app:0123456789abcdef'
  await run(tenant, 'create deployment app --image app:1')
  await run(tenant, `set image deployment/app app=${build}`, 'is not loaded')
  await record('build', build, 'shop')
  await run(tenant, `set image deployment/app app=${build}`)
})

test('a dry run is refused like the write, also for the workload of a Compose project', async () => {
  const build = 'flotilla.invalid/shop/shop-api:0123456789abcdef'
  await run(server, `run api -n ${STAND_IN_NAMESPACE} --image ${build} --dry-run=server`, 'another namespace')
  await run(tenant, `create deployment api --image ${build}`)
  await run(tenant, `label deployment/api ${MANAGED_BY_LABEL}=${MANAGED_BY}`)
  await run(tenant, 'set image deployment/api *=api:2')
  await run(tenant, `set image deployment/api *=${build} --dry-run=server`, 'is not loaded')
  assert.match((await runCommand(['undo', 'deployment/api', '--dry-run'], tenant)).stderr, 'is not loaded')
})

test("any client may check a project's manifest before its build is loaded, but not apply it", async () => {
  const file = join(tempDir(), 'planned.json')
  const labels = { app: 'planned' }
  const containers = [{ name: 'planned', image: 'flotilla.invalid/shop/shop-planned:0123456789abcdef' }]
  const metadata = { name: 'planned', labels: { [MANAGED_BY_LABEL]: MANAGED_BY } }
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers } } }
  writeFileSync(file, JSON.stringify({ apiVersion: 'apps/v1', kind: 'Deployment', metadata, spec }))
  await run(tenant, 'create deployment planned --image planned:1')
  for (const [namespace, refusal] of Object.entries({
    shop: 'is not loaded',
    [STAND_IN_NAMESPACE]: 'another namespace',
  })) {
    const apply = `apply -n ${namespace} -f ${file}`
    await run(server, `${apply} --dry-run=server`)
    const { code, stderr } = await runCommand([...apply.split(' '), '--dry-run'], server)
    assert.is(code, 0, stderr)
    await run(server, apply, refusal)
  }
})

test('"why" gives a tenant a command that it may run', async () => {
  for (const [name, image] of Object.entries({ own: 'flotilla.invalid/shop/lost:1', plain: 'lost:1' })) {
    const spec = { nodeName: 'm1', containers: [{ name, image }] }
    await run(tenant, `run ${name} --image ${image} --overrides ${JSON.stringify({ spec })}`)
    const state = { waiting: { reason: 'ErrImagePull' } }
    const body = { status: { containerStatuses: [{ name, image, imageID: '', ready: false, restartCount: 0, state }] } }
    await server.admin.patch(Pod, name, { namespace: 'shop', type: 'merge', subresource: 'status', body })
    const { stdout, stderr } = await runCommand(['why', `pod/${name}`], tenant)
    assert.match(stdout, 'flotilla image load FILE.tar -n shop', stdout + stderr)
  }
})

test('a tenant who may edit its Namespace cannot raise a limit', async () => {
  const annotate = `annotate --overwrite namespace shop ${LIMIT}`
  await run(server, 'create rolebinding owner -n shop --clusterrole cluster-admin --group system:authenticated')
  await run(tenant, `${annotate}=5Gi`, 'only an administrator')
  await run(tenant, `${annotate}=1Gi`)
  await run(tenant, `${annotate}-`, 'only an administrator')
  await run(server, `${annotate}=5GB`, 'must be a size')
  await run(server, `${annotate}=5Gi`)
})

test.run()
