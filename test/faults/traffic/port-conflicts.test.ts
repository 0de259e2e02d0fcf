// deadline: 420 s
/** LoadBalancer Services whose port is taken, on three machines. Every address that one lists must lead to it. */
import * as assert from 'uvu/assert'
import { Machine, Pod, Service } from '../../../crds/index.ts'
import { ALLOWED_PORTS } from '../../../crds/keys/network.ts'
import { connect } from '../../../lib/client/client.ts'
import { findPortsError } from '../../../lib/domain/network/load-balancer.ts'
import { createUser } from '../../support/auth/team.ts'
import { send } from '../../support/ingress/objects.ts'
import { FAULT_REQUIREMENTS, labFaults } from '../../support/lab/lab-faults.ts'
import type { LabFleet } from '../../support/lab/lab-fleet.ts'
import { findNodeBinary } from '../../support/pods/host-mounted-pod.ts'
import { flotilla } from '../../support/processes/product.ts'
import { tolerateSlowHost } from '../../support/processes/slow-host.ts'
import { suiteOf } from '../../support/requirements.ts'
import { removeTree } from '../../support/temp-dir.ts'
import { until, untilMatches } from '../../support/until.ts'
import { IN_DEFAULT, type IngressFleet, SLOW, startIngressFleet } from '../ingress/fleet.ts'

tolerateSlowHost()

const test = suiteOf('LoadBalancer ports that are taken', {
  needs: [...FAULT_REQUIREMENTS, 'docker', 'kubectl', 'haproxy'],
})
let lab: LabFleet
let fleet: IngressFleet

async function expose(name: string, port: number, app = 'pods', client = lab.product.admin): Promise<void> {
  const spec = { type: 'LoadBalancer', selector: { app }, ports: [{ port, targetPort: 8080 }] }
  await client.create(Service, { metadata: { name }, spec }, IN_DEFAULT)
}

/** Waits until the Service has this error, and its addresses give these answers. */
async function waitForService(name: string, answers: readonly string[], error?: string): Promise<void> {
  const check = async (): Promise<boolean> => {
    const service = await lab.product.admin.get(Service, name, IN_DEFAULT)
    assert.is(findPortsError(service)?.message, error)
    const port = service.spec.ports?.[0]?.port
    const addresses = service.status?.loadBalancer?.ingress ?? []
    const responses = await Promise.all(addresses.map(({ ip = '' }) => send(ip, 'http://any.example/', { port })))
    assert.equal(
      responses.map(({ body }) => body),
      answers,
    )
    return true
  }
  await until(check, { what: `the addresses of ${name}`, ...SLOW })
}

/** Returns the distinct answers and errors at this port of the machines while `change` runs. */
async function collectAnswers(port: number, change: () => Promise<void>): Promise<string[]> {
  const answers = new Set<string>()
  let isRunning = true
  const clients = fleet.addresses.map(async (address) => {
    const sample = async (): Promise<boolean> => {
      answers.add(await send(address, 'http://any.example/', { port, agent: false }).then(({ body }) => body, String))
      return !isRunning
    }
    await until(sample, { what: 'the change has finished', timeoutMs: 300_000 })
  })
  try {
    await change()
  } finally {
    isRunning = false
    await Promise.all(clients)
  }
  return [...answers]
}

async function restartAgent(machine: string): Promise<void> {
  const faults = labFaults(lab.product)
  const readPid = () => faults.inside(machine, 'systemctl show -P MainPID flotilla-agent')
  const killed = await readPid()
  await faults.killAgent(machine)
  await until(async () => ![killed, '0'].includes(await readPid()), { what: 'the next agent', ...SLOW })
}

test.before(async () => {
  fleet = await startIngressFleet((started) => {
    lab = started
  })
})
test.after(async () => {
  await lab?.[Symbol.asyncDispose]()
  if (lab) removeTree(lab.product.dataDir)
})

test('the newer of two Services reports the conflict, and takes over when the older is deleted', async () => {
  const error = 'port 7000/TCP is in use by the Service blog on every machine'
  await expose('blog', 7_000, 'unit')
  await expose('wiki', 7_000)
  await waitForService('wiki', [], error)
  for (const command of [['status'], ['why', 'service/wiki']])
    await untilMatches(async () => (await flotilla(command, lab.product)).stdout, new RegExp(error), SLOW)
  assert.match(await lab.kubectl('get', 'events', '--field-selector=reason=PortInUse'), error)
  await lab.kubectl('delete', 'service', 'blog')
  await waitForService('wiki', ['v1', 'v1', 'v1'])
})

test('an older Service that is edited never takes the port, even after a restart of an agent', async () => {
  const error = 'port 7011/TCP is in use by the Service holder on every machine'
  await expose('early', 7_010, 'unit')
  await lab.kubectl('create', 'service', 'clusterip', 'early-internal', '--tcp=7011')
  await expose('holder', 7_011)
  await waitForService('holder', ['v1', 'v1', 'v1'])
  const answers = await collectAnswers(7_011, async () => {
    await lab.kubectl('patch', 'service', 'early', '--type=merge', '-p', '{"spec":{"ports":[{"port":7011}]}}')
    await lab.kubectl('patch', 'service', 'early-internal', '-p', '{"spec":{"type":"LoadBalancer"}}')
    await waitForService('early', [], error)
    await waitForService('early-internal', [], error)
    await restartAgent('m3')
    // A new Service works on m3 only once its agent has recomputed the rules.
    await expose('marker', 7_012)
    await waitForService('marker', ['v1', 'v1', 'v1'])
    await waitForService('holder', ['v1', 'v1', 'v1'])
  })
  assert.equal(answers, ['v1'])
})

test('a machine is not listed while one of its programs has the port', async () => {
  await expose('shop', 7_001)
  await lab.on('m2', `systemd-run --unit=listener ${await findNodeBinary(lab)} -e 'net.createServer().listen(7001)'`)
  await waitForService('shop', ['v1', 'v1'], 'port 7001/TCP is in use by a program on m2')
  await lab.on('m2', 'systemctl stop listener')
  await waitForService('shop', ['v1', 'v1', 'v1'])
})

test("a hostPort takes the port, unless it leads to the Service's own pod", async () => {
  const template = fleet.template('own').spec as Pod['spec']
  const containers = template.containers.map((container) => ({
    ...container,
    ports: [{ containerPort: 8080, hostPort: 7_002 }],
  }))
  const spec = { ...template, nodeName: 'm3', containers }
  await lab.product.admin.create(Pod, { metadata: { name: 'own', labels: { app: 'own' } }, spec }, IN_DEFAULT)
  await expose('edge', 7_002)
  await waitForService('edge', ['v1', 'v1'], "port 7002/TCP is in use by a pod's hostPort on m3")
  await lab.kubectl('set', 'selector', 'service/edge', 'app=own')
  await waitForService('edge', ['own', 'own', 'own'])
})

test('the Ingress keeps its port and stays healthy, and another Service type clears the error', async () => {
  await expose('site', 80)
  await lab.kubectl('create', 'ingress', 'site', '--rule=site.example/*=site:80')
  await waitForService('site', [], 'port 80/TCP is in use by the Ingress proxy on every machine')
  const isHealthy = async (object: string) => (await flotilla(['status', '--check', object], lab.product)).code === 0
  await until(async () => !(await isHealthy('service/site')), { what: 'the Service is a problem', ...SLOW })
  assert.ok(await isHealthy('ingress/site'))
  await lab.kubectl('patch', 'service', 'site', '-p', '{"spec":{"type":"ClusterIP"}}')
  await waitForService('site', [])
})

test("a tenant's Service never answers for a stopped host service, until an administrator allows it", async () => {
  const { kubeconfig } = await createUser(lab.product, 'tenant', { role: 'edit', namespace: 'default' })
  const tenant = connect({ kubeconfigPath: kubeconfig })
  try {
    assert.match(String(await expose('takeover', 80, 'pods', tenant).catch(String)), 'reserved for the Ingress proxy')
    await expose('git', 7_003, 'pods', tenant)
  } finally {
    await tenant.close()
  }
  await waitForService('git', ['v1', 'v1', 'v1'])

  const error = 'port 7003/TCP is in use by a program on m2'
  const waitForSocket = (field: 'listens' | 'closedSockets'): Promise<unknown> => {
    const read = async () => (await lab.product.admin.get(Machine, 'm2')).status?.[field] ?? []
    return until(async () => (await read()).some(({ port }) => port === 7_003), { what: `status.${field}`, ...SLOW })
  }
  await lab.on('m2', `systemd-run --unit=late ${await findNodeBinary(lab)} -e 'net.createServer().listen(7003)'`)
  await waitForSocket('listens')
  await waitForService('git', ['v1', 'v1'], error)
  await lab.on('m2', 'systemctl stop late')
  await restartAgent('m2')
  await waitForSocket('closedSockets')
  // A new Service works on m2 only once its agent has recomputed the rules.
  await expose('late-marker', 7_004)
  await waitForService('late-marker', ['v1', 'v1', 'v1'])
  await waitForService('git', ['v1', 'v1'], error)
  const request = send(fleet.addresses[1] ?? '', 'http://any.example/', { port: 7_003, agent: false })
  assert.match(await request.then(({ body }) => body, String), 'ECONNREFUSED')

  await lab.kubectl('annotate', 'namespace', 'default', `${ALLOWED_PORTS}=7003`)
  await waitForService('git', ['v1', 'v1', 'v1'])
})

test.run()
