// deadline: 60 s
/** A tenant's `flotilla expose` in an isolated namespace, with the controller that admits the proxies, and no agents. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createProxyAdmission } from '../../../controllers/namespace-isolation/proxy-admission.ts'
import { INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { Deployment, NetworkPolicy, Service } from '../../../crds/kubernetes/index.ts'
import { Ingress, IngressClass } from '../../../crds/kubernetes/network.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Subnet } from '../../../crds/subnet/subnet.ts'
import { connect } from '../../../lib/client/client.ts'
import { createInformer } from '../../../lib/client/informer.ts'
import { group } from '../../../lib/controller/runnable.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { NON_COMPOSE_PODS } from '../../../lib/domain/network/namespace-isolation.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, type TestUser } from '../../support/auth/team.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('admission of the proxies')
const EXPOSE = 'expose deployment/web --host NAME.example --port 8080'
const labels = { app: 'web' }
const stopping = new AbortController()
let server: TestServer
let controllers: Promise<void>

test.before(async () => {
  server = await startTestServer()
  const kubeconfigPath = join(tempDir(), 'kubeconfig')
  await writeFile(kubeconfigPath, await server.controllersKubeconfig())
  const client = connect({ kubeconfigPath })
  const log = pino({ level: 'silent' })
  await client.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
  await client.create(Subnet, { metadata: { name: 'root' }, spec: { cidr: '10.244.0.0/16' } })
  await addMachine(1)
  const informers = {
    ingresses: createInformer({ client, kind: Ingress, log }),
    ingressClasses: createInformer({ client, kind: IngressClass, log }),
    services: createInformer({ client, kind: Service, log }),
    machines: createInformer({ client, kind: Machine, log }),
  }
  const members = [...Object.values(informers), createProxyAdmission({ ...informers, client, log })]
  controllers = group('controllers', members)
    .start(stopping.signal)
    .finally(() => client.close())
})
test.after(async () => {
  stopping.abort()
  await controllers
  await server[Symbol.asyncDispose]()
})

async function addMachine(number: number): Promise<void> {
  const name = `m${number}`
  await server.admin.create(Machine, { metadata: { name } })
  await server.admin.create(Subnet, {
    metadata: { name },
    spec: { cidr: `10.244.${number}.0/24`, parent: 'root', machineName: name },
  })
}

async function createSite(namespace: string): Promise<TestUser> {
  const tenant = await createTenant(server, namespace)
  const template = { metadata: { labels }, spec: { containers: [{ name: 'web', image: 'web' }] } }
  const spec = { selector: { matchLabels: labels }, template }
  await server.admin.create(Deployment, { metadata: { name: 'web' }, spec }, { namespace })
  return tenant
}

const run = (user: TestUser, line: string, stdin = '') =>
  runCommand(line.replace('NAME', user.name).split(' '), { ...user, stdin })

async function succeed(user: TestUser, line: string, stdin?: string): Promise<string> {
  const { code, stdout, stderr } = await run(user, line, stdin)
  assert.is(code, 0, stderr)
  return stdout
}

const isolate = (namespace: string) => succeed({ name: namespace, kubeconfig: server.kubeconfig }, 'set isolation NAME')

/** Undefined expects no admission. */
async function untilAdmitted(namespace: string, addresses: readonly string[] | undefined): Promise<void> {
  const from = addresses?.map((address) => ({ ipBlock: { cidr: `${address}/32` } }))
  const ingress = [{ from, ports: [{ protocol: 'TCP', port: 8080 }] }]
  const expected = from && {
    podSelector: { matchLabels: labels, ...NON_COMPOSE_PODS },
    ingress,
    policyTypes: ['Ingress'],
  }
  const isExpected = async () => {
    const { items } = await server.admin.list(NetworkPolicy, { namespace })
    const spec = items.find(({ metadata }) => metadata.name === 'proxies-to-web')?.spec
    return isDeepStrictEqual(spec, expected) || Promise.reject(new Error(JSON.stringify(spec)))
  }
  await until(isExpected, { what: `the admission of ${addresses}` })
}

const M1 = ['10.244.1.0', '10.244.1.1']

test('the admission follows the machines, and ends with the Ingress', async () => {
  const tenant = await createSite('shop')
  await isolate('shop')
  await succeed(tenant, EXPOSE)
  await untilAdmitted('shop', M1)
  await addMachine(2)
  await untilAdmitted('shop', [...M1, '10.244.2.0', '10.244.2.1'])
  await server.admin.delete(Subnet, 'm2')
  await untilAdmitted('shop', M1)
  await succeed(tenant, 'delete ingress/web')
  await untilAdmitted('shop', undefined)
})

test('the output of a dry run is admitted too, and the admission does not outlast the isolation', async () => {
  const tenant = await createSite('blog')
  await isolate('blog')
  await succeed(tenant, 'apply -f -', await succeed(tenant, `${EXPOSE} --dry-run -o yaml`))
  await untilAdmitted('blog', M1)
  assert.not.match(await isolate('blog'), 'deleted')
  await succeed(tenant, 'delete networkpolicy/same-namespace networkpolicy/published-web')
  await untilAdmitted('blog', undefined)
})

test('expose warns of machines that it cannot check, and fails if no proxy can run', async () => {
  const tenant = await createSite('wiki')
  const setConditions = (...conditions: object[]) => {
    const common = { reason: 'PortInUse', message: 'port 80 is in use', lastTransitionTime: new Date().toISOString() }
    const body = { status: { conditions: conditions.map((each) => ({ ...common, ...each })) } }
    return server.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body })
  }
  assert.match((await run(tenant, EXPOSE)).stderr, /m1.*: not checked, because the machine is not ready/)
  await setConditions({ type: 'Ready', status: 'True' })
  const old = await run(tenant, EXPOSE)
  assert.is(old.code, 0)
  assert.match(old.stderr, /m1: not checked, because the agent is too old[\s\S]*no proxy has confirmed the route/)
  await setConditions({ type: 'Ready', status: 'True' }, { type: 'IngressReady', status: 'False' })
  const failed = await run(tenant, `${EXPOSE} --timeout 1s`)
  assert.is(failed.code, 1)
  assert.match(failed.stderr, /does not run \(PortInUse\)[\s\S]*no machine runs a proxy/)
  assert.match(await succeed(tenant, `${EXPOSE} --no-wait`), 'http://wiki.example/')
  assert.is((await server.admin.list(NetworkPolicy, { namespace: 'wiki' })).items.length, 0)
})

test.run()
