// deadline: 90 s
/** The facts that every user may read, the commands that depend on them, and the server's rules for sites and Compose. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ACME_ZONES, INGRESS_CONTROLLER, INGRESS_EXCLUDE_LABEL, TRUSTED_PROXIES } from '../../../crds/keys/ingress.ts'
import { MANAGED_BY, MANAGED_BY_LABEL } from '../../../crds/kubernetes/compose-labels.ts'
import { StatefulSet } from '../../../crds/kubernetes/index.ts'
import { IngressClass } from '../../../crds/kubernetes/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { SHARE_HOSTS } from '../../../lib/domain/ingress/annotations.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { FLEET_INFO_PATH, SERVER_FEATURES } from '../../../lib/domain/server-api/fleet-info.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type Kubectl, type KubectlOptions, type KubectlResult, kubectls } from '../../support/clients/kubectl.ts'

const test = suite("the fleet's facts")
let server: TestServer
let tenant: TestUser
let program: Kubectl

test.before(async () => {
  server = await startTestServer()
  program = (await kubectls()).at(-1) as Kubectl
  tenant = await createTenant(server, 'shop')
  await server.admin.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
  await server.admin.create(Machine, { metadata: { name: 'm1' } })
  await succeed(server, 'acme enable --directory https://ca.example/directory --email private@shop.example')
  await succeed(server, 'acme zone set shop.example --namespaces shop,private --delegated')
  for (const namespace of ['shop', 'default']) await createWriter(namespace, 'web', {})
  await succeed(server, 'expose statefulset/web --host held.example --port 80')
})
test.after(() => server?.[Symbol.asyncDispose]())

async function succeed(user: KubectlOptions, line: string): Promise<string> {
  const { code, stdout, stderr } = await runCommand(line.split(' '), user)
  assert.is(code, 0, `${line}: ${stderr}`)
  return stdout
}

async function kubectl({ kubeconfig }: KubectlOptions, line: string, code = 0): Promise<KubectlResult> {
  const result = await program.run(line.split(' '), { kubeconfig })
  assert.is(result.code, code, `${line}: ${result.stderr}`)
  return result
}

async function createWriter(namespace: string, name: string, labels: Record<string, string>): Promise<void> {
  const containers = [{ name, image: 'busybox:1', volumeMounts: [{ name: 'data', mountPath: '/data' }] }]
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }]
  const template = { metadata: { labels: { name } }, spec: { containers, volumes } }
  const spec = { serviceName: name, selector: { matchLabels: { name } }, template }
  await server.admin.create(StatefulSet, { metadata: { name, namespace, labels }, spec })
}

test('every authenticated user reads the same facts, without the account or the namespaces of a zone', async () => {
  const { stdout } = await kubectl(tenant, `get --raw ${FLEET_INFO_PATH}`)
  assert.is((await kubectl(server, `get --raw ${FLEET_INFO_PATH}`)).stdout, stdout)
  const { features, machines } = JSON.parse(stdout)
  assert.equal([features, machines[0].name, machines[0].acceptsPods], [SERVER_FEATURES, 'm1', false])
  assert.not.match(stdout, 'private')
  assert.is((await server.open(FLEET_INFO_PATH, { as: server.anonymous })).resume().statusCode, 401)
})

test('expose and acme status have the same result for a tenant', async () => {
  const expose = 'expose statefulset/web -n shop --port 80 --host'
  const { code, stderr } = await runCommand(`${expose} held.example`.split(' '), tenant)
  assert.is(code, 1)
  assert.match(stderr, 'another namespace claimed it first')

  const plan = `${expose} *.shop.example --dry-run -o json`
  assert.is(await succeed(tenant, plan), await succeed(server, plan))
  assert.match(await succeed(tenant, `${expose} *.shop.example`), /service\/web-http created[\s\S]*https:/)

  const { certificates } = JSON.parse(await succeed(tenant, 'acme status -o json'))
  assert.is(certificates.length, 1)
  assert.equal(certificates, JSON.parse(await succeed(server, 'acme status -n shop -o json')).certificates)
})

test("only an administrator can add a claim on another namespace's host, unless it is shared", async () => {
  const create = (name: string, flags: string): string => `create ingress ${name} --class ${CLASS_NAME} ${flags}`
  const rule = (host: string): string => `--rule ${host}/=web:80`
  const fallback = '--default-backend web:80'
  await kubectl(server, create('owner', ['a.one.test', '*.two.test', ''].map(rule).join(' ')))
  await kubectl(server, create('fallback', fallback))
  for (const flags of [...['a.one.test', '*.one.test', 'a.two.test', ''].map(rule), fallback])
    assert.match((await kubectl(tenant, create('late', flags), 1)).stderr, /forbidden: .* in another namespace claimed/)
  await kubectl(tenant, create('own', `${rule('b.one.test')} ${fallback}`))

  await server.admin.create(IngressClass, { metadata: { name: 'other' }, spec: { controller: 'other.test/proxy' } })
  await kubectl(tenant, `create ingress other --class other ${rule('a.one.test')}`)
  const patch = `patch ingress/other -p {"spec":{"ingressClassName":"${CLASS_NAME}"}}`
  assert.match((await kubectl(tenant, patch, 1)).stderr, 'claimed it first')
  assert.match((await kubectl(server, `${patch} -n shop`)).stderr, /Warning: .* claimed it first/)
  await kubectl(tenant, 'label ingress/other still=updatable')

  await kubectl(server, `annotate ingress/owner ${SHARE_HOSTS}=shop`)
  await kubectl(tenant, create('late', `${rule('*.one.test')} ${rule('a.two.test')}`))
})

test('host ownership applies to an Ingress whose class is created later', async () => {
  await kubectl(tenant, 'create ingress early --class later --rule a.three.test/=web:80')
  await kubectl(tenant, 'create ingress wide --class later --rule *.three.test/=web:80')
  await kubectl(tenant, 'create ingress unrelated --class later --rule a.four.test/=web:80')
  await kubectl(server, `create ingress site --class ${CLASS_NAME} --rule a.three.test/=web:80`)
  const refused = [
    'create ingress waiting --class later --rule a.three.test/=web:80',
    'create ingress classless --rule a.three.test/=web:80',
    `patch ingress/early -p {"spec":{"ingressClassName":"${CLASS_NAME}"}}`,
  ]
  for (const line of refused) assert.match((await kubectl(tenant, line, 1)).stderr, 'claimed it first')
  await kubectl(tenant, 'label ingress/early still=updatable')

  const { stderr } = await runCommand(['ingress', 'add-class', 'later'], server)
  assert.match(stderr, 'can take it over: shop/early, shop/wide;')
})

test('a Compose service gets a second writer only with the annotation, and can always scale down', async () => {
  await createWriter('shop', 'db', { [MANAGED_BY_LABEL]: MANAGED_BY })
  const { stderr } = await kubectl(tenant, 'scale statefulset/db --replicas 2', 1)
  assert.match(stderr, '2 replicas would write to the volume pvc/data')
  assert.match((await runCommand(['set', 'replicas', 'statefulset/db', '2'], tenant)).stderr, 'would write')

  await kubectl(tenant, /run: kubectl (.*)/.exec(stderr)?.[1] ?? '')
  await kubectl(tenant, 'scale statefulset/db --replicas 3')
  await kubectl(tenant, 'annotate statefulset/db flotilla.dev/allow-multiple-writers-')
  await kubectl(tenant, 'scale statefulset/db --replicas 2')
  await kubectl(tenant, 'scale statefulset/web --replicas 2')
})

test('kubectl shows the warnings about the ingress settings', async () => {
  const zones = JSON.stringify([{ name: 'held.example', provider: 'delegated', namespaces: ['shop'] }])
  const annotations = `${TRUSTED_PROXIES}=0.0.0.0/0 ${ACME_ZONES}=${zones}`
  const { stderr } = await kubectl(server, `annotate --overwrite ingressclass/${CLASS_NAME} ${annotations}`)
  assert.match(stderr, 'any client can forge its address')
  assert.match(stderr, 'cannot order or renew Secret default/web-http-tls')
  assert.match(
    (await kubectl(server, `label node/m1 ${INGRESS_EXCLUDE_LABEL}=true`)).stderr,
    'every machine is excluded',
  )
})

test('"acme status -n" shows only the certificates of that namespace', async () => {
  const readStatus = async (namespace: string) => (await runCommand(['acme', 'status', '-n', namespace], server)).stdout
  assert.match(await readStatus('default'), '(held.example)')
  assert.not.match(await readStatus('kube-public'), '(held.example)')
})

test.run()
