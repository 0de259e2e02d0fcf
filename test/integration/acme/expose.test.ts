// deadline: 90 s
/** `flotilla expose` and `flotilla why ingress`, against a server without controllers or machines. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { backendOfUnit } from '../../../controllers/endpoint-slices/backends.ts'
import { INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { Deployment, Namespace, NetworkPolicy, Service, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { restartHash } from '../../../lib/domain/workloads/unit-hash.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'

const test = suite('flotilla expose')
const content = '[Service]\nExecStart=/bin/sleep infinity\n'
const inDefault = { namespace: 'default' }
let fleet: TestServer

test.before(async () => {
  fleet = await startTestServer()
  await fleet.admin.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
})
test.after(() => fleet[Symbol.asyncDispose]())

const flotilla = (line: string, stdin = '') => runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig, stdin })
const createUnit = (name: string, spec = {}) =>
  fleet.admin.create(Unit, { metadata: { name }, spec: { content, ...spec } })

async function succeed(line: string, stdin?: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(line, stdin)
  assert.is(code, 0, stderr)
  return stdout
}

function createDeployment(name: string, namespace = 'default') {
  const labels = { app: name }
  const containers = [{ name, image: 'shop', ports: [{ name: 'web', containerPort: 3000 }] }]
  const spec = { selector: { matchLabels: labels }, template: { metadata: { labels }, spec: { containers } } }
  return fleet.admin.create(Deployment, { metadata: { name, namespace }, spec })
}

test('a unit gets the port and label that its Service needs, without a restart', async () => {
  const before = await createUnit('web.service')
  const line = 'expose unit/web.service --host Shop.example --port 8080'
  assert.match(await succeed(line), /ingress.networking.k8s.io\/web created\nhttp:\/\/shop.example\/\n$/)
  const [unit, service] = [await fleet.admin.get(Unit, 'web.service'), await fleet.admin.get(Service, 'web', inDefault)]
  assert.equal(service.spec.selector, unit.metadata.labels)
  const running = { ...unit, status: { machineName: 'm1', currentState: 'launched' } } as Unit
  assert.is(backendOfUnit(service, running, '10.0.0.1')?.ports[0]?.port, 8080)
  assert.is(restartHash(unit), restartHash(before))
  assert.match(await succeed(line), /^service\/web unchanged\ningress\S+ unchanged\n/)
  const why = await succeed('why ingress/web')
  assert.match(why, /^ingress\/web cannot serve requests\n {2}it has no address/)
  assert.match(why, /goes to service\/web port 80, which has no working endpoints\n +unit\/web.service does not run/)
})

test('a StatefulSet keeps its headless Service, and its pods are not isolated', async () => {
  const labels = { app: 'wiki' }
  const template = { metadata: { labels }, spec: { containers: [{ name: 'wiki', image: 'wiki' }] } }
  const metadata = { name: 'wiki', ...inDefault }
  await fleet.admin.create(Service, { metadata, spec: { clusterIP: 'None', selector: labels } })
  const spec = { serviceName: 'wiki', selector: { matchLabels: labels }, template }
  await fleet.admin.create(StatefulSet, { metadata, spec })
  assert.match(await succeed('expose sts/wiki --host wiki.example --port 3000'), /^service\/wiki-http created\n/)
  assert.equal((await fleet.admin.get(Service, 'wiki-http', inDefault)).spec.selector, labels)
  assert.equal((await fleet.admin.list(NetworkPolicy, inDefault)).items, [])
})

test('a dry run changes nothing, and its output can be applied', async () => {
  await createUnit('set@.service', { replicas: 2 })
  const manifest = await succeed('expose unit/set@.service --host set.example --port 81 --dry-run -o yaml')
  assert.is((await fleet.admin.get(Unit, 'set@.service')).spec.ports, undefined)
  assert.is((await flotilla('get ingress set')).code, 1)
  await succeed('apply -f -', manifest)
  const { spec } = await fleet.admin.get(Unit, 'set@.service')
  assert.equal(spec.template?.labels, (await fleet.admin.get(Service, 'set', inDefault)).spec.selector)
  assert.equal([spec.replicas, spec.content, spec.ports?.[0]?.port], [2, content, 81])
})

test("a Deployment's only port is the default, and its own Service is reused", async () => {
  await createDeployment('api')
  const spec = { selector: { app: 'api' }, ports: [{ port: 8000, targetPort: 'web' }] }
  await fleet.admin.create(Service, { metadata: { name: 'api', ...inDefault }, spec })
  const output = await succeed('expose deployment/api --host api.example --path /v1 --tls-secret mine')
  assert.is(output, 'ingress.networking.k8s.io/api created\nhttps://api.example/v1\n')
  const ingress = await fleet.admin.get(Ingress, 'api', inDefault)
  assert.is(ingress.spec?.rules?.[0]?.http?.paths[0]?.backend.service?.port?.number, 8000)
  assert.match(await succeed('why ingress/default/api'), 'certificate mine for api.example: the Secret is missing')
  await fleet.admin.delete(Service, 'api', inDefault)
  assert.match(await succeed('why ingress/api'), 'Service "api" does not exist')
})

test('bad input and conflicts are rejected before anything changes', async () => {
  await fleet.admin.create(Namespace, { metadata: { name: 'team' } })
  await Promise.all([createUnit('bad.service'), createDeployment('taken', 'team')])
  await succeed('expose deployment/taken -n team --host taken.example')
  const rejected = {
    'unit/bad.service --host bad.example': 'declares no TCP port; use --port',
    'unit/bad.service --host bad.example --port 70000': 'between 1 and 65535',
    'unit/bad.service --host bad.example --port web': 'no port is named "web"',
    'unit/bad.service --host https://bad.example --port 80': 'must be a DNS name',
    'unit/bad.service --host bad.example --port 80 --name Bad_Name': 'is invalid',
    'unit/bad.service --host bad.example --port 80 -n team': 'omit --namespace',
    'unit/bad.service --host taken.example --port 80': 'in another namespace claimed it first',
    'deployment/taken -n team --host other.example': 'already serves taken.example/',
    'pod/bad --host bad.example': 'specify unit/NAME or deployment/NAME',
    'unit/none.service --host bad.example': 'not found',
  }
  for (const [line, message] of Object.entries(rejected)) {
    const { code, stderr } = await flotilla(`expose ${line}`)
    assert.is(code, 1, line)
    assert.match(stderr, message)
  }
  assert.is((await fleet.admin.get(Unit, 'bad.service')).metadata.generation, 1)
})

test('why reports an Ingress whose class does not exist', async () => {
  const spec = { ingressClassName: 'traefik', defaultBackend: { service: { name: 'web', port: { number: 80 } } } }
  await fleet.admin.create(Ingress, { metadata: { name: 'foreign', ...inDefault }, spec })
  assert.match(await succeed('why ingress/foreign'), 'is not served\n  IngressClass traefik does not exist')
})

test('a cert-manager annotation in a fleet without cert-manager comes with the next step', async () => {
  const metadata = { name: 'managed', annotations: { 'cert-manager.io/cluster-issuer': 'ca' } }
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name: 'web', port: { number: 80 } } } }]
  const tls = [{ hosts: ['managed.example'], secretName: 'managed' }]
  const spec = { ingressClassName: CLASS_NAME, tls, rules: [{ host: 'managed.example', http: { paths } }] }
  const manifest = JSON.stringify({ apiVersion: 'networking.k8s.io/v1', kind: 'Ingress', metadata, spec })
  const step = 'kubectl annotate ingress managed -n default cert-manager.io/cluster-issuer-'
  assert.match((await flotilla('apply -f -', manifest)).stderr, step)
  assert.match(await succeed('why ingress/managed'), step)
})

test.run()
