// deadline: 600 s
/** Service traffic and scheduling on three machines while a firewall breaks the pod network, or only its probe. */
import * as assert from 'uvu/assert'
import { findNetworkFaults } from '../../../bin/install/remote/pod-network.ts'
import { Event, Machine, Pod, Service, Subnet } from '../../../crds/index.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { findDisconnection, isIsolated, NETWORK_UNAVAILABLE } from '../../../lib/domain/machines/network-isolation.ts'
import { isPodAvailable } from '../../../lib/domain/workloads/pod-state.ts'
import { PROBE_PORT } from '../../../node-agent/network/names.ts'
import { send } from '../../support/ingress/objects.ts'
import { FAULT_REQUIREMENTS } from '../../support/lab/lab-faults.ts'
import type { LabFleet } from '../../support/lab/lab-fleet.ts'
import { findNodeBinary } from '../../support/pods/host-mounted-pod.ts'
import { flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { removeTree } from '../../support/temp-dir.ts'
import { until, untilMatches } from '../../support/until.ts'
import { IN_DEFAULT, type IngressFleet, SLOW, startIngressFleet } from '../ingress/fleet.ts'

const test = suiteOf('a machine outside the pod network', {
  needs: [...FAULT_REQUIREMENTS, 'docker', 'kubectl', 'haproxy', 'wireguard'],
})
const step = scenario(test)
const PORT = 18_080
const NODE_PORT = 30_080
const CLUSTER_IP = '10.96.0.80'
/** Enough to hit each of three endpoints, with a chance of about one in 200,000 of missing one. */
const REQUESTS = 30
let lab: LabFleet
let fleet: IngressFleet
let node: string

/** Each pod answers with the name of its machine. */
async function startPod(machine: string): Promise<void> {
  const spec = { ...fleet.template(machine).spec, nodeName: machine } as Pod['spec']
  await lab.product.admin.create(
    Pod,
    { metadata: { name: machine, labels: { app: 'web', machine } }, spec },
    IN_DEFAULT,
  )
}

async function createService(name: string, spec: Partial<Service['spec']>): Promise<void> {
  const defaults = { selector: { app: 'web' }, ports: [{ port: PORT, targetPort: 8080 }] }
  await lab.product.admin.create(Service, { metadata: { name }, spec: { ...defaults, ...spec } }, IN_DEFAULT)
}

/** Unlike the lab's shells, this works after the machine's agent has restarted. */
async function runOn(machine: string, script: string): Promise<string> {
  const { stdout } = await flotilla(['exec', machine, '--', 'sh', '-c', script], lab.product)
  return stdout.trim()
}

function block(machine: string, rule: string): Promise<string> {
  return lab.on(
    machine,
    `nft 'table ip wall { chain c { type filter hook prerouting priority -300; ${rule} drop; }; }'`,
  )
}

function unblock(machine: string): Promise<string> {
  return lab.on(machine, 'nft delete table ip wall')
}

/** The distinct answers to requests from outside the fleet. Rejects if one request fails. */
async function callFromOutside(machine: string, port: number): Promise<string> {
  const address = fleet.addresses[lab.machines.indexOf(machine)] ?? ''
  const request = () => send(address, 'http://web.example/', { port, signal: AbortSignal.timeout(5_000) })
  const responses = await Promise.all(Array.from({ length: REQUESTS }, request))
  return [...new Set(responses.map(({ body }) => body))].toSorted().join()
}

/** The distinct answers to requests from the machine itself. */
function callFrom(machine: string, address: string): Promise<string> {
  const request = `exec 3<>/dev/tcp/${address}/${PORT}; printf "GET / HTTP/1.0\\r\\n\\r\\n" >&3; tail -n 1 <&3; echo`
  return runOn(
    machine,
    `for _ in $(seq ${REQUESTS}); do timeout 5 bash -c '${request}' || { echo failed; break; }; done | sort -u | paste -sd,`,
  )
}

async function waitForAnswers(machine: string, expected: string): Promise<void> {
  const pattern = new RegExp(`^${expected}$`)
  for (const port of [PORT, NODE_PORT, 80]) await untilMatches(() => callFromOutside(machine, port), pattern, SLOW)
  await untilMatches(() => callFrom(machine, CLUSTER_IP), pattern, SLOW)
}

function waitForMachines(matches: (machine: Machine) => unknown, expected: string): Promise<unknown> {
  const listNames = async (): Promise<string> => {
    const { items } = await lab.product.admin.list(Machine)
    return items
      .filter(matches)
      .map(({ metadata }) => metadata.name)
      .join()
  }
  return untilMatches(listNames, new RegExp(`^${expected}$`), { timeoutMs: 240_000 })
}

async function countEvents(reason: string): Promise<number> {
  const { items } = await lab.product.admin.list(Event)
  return items.filter((event) => event.reason === reason).length
}

/** Replaces the Deployment's pods, and returns the machines of the new ones. */
async function replacePods(): Promise<(string | undefined)[]> {
  await lab.kubectl('delete', 'pods', '-l', 'app=pods', '--wait=false')
  const findMachines = async () => {
    const { items } = await lab.product.admin.list(Pod, { ...IN_DEFAULT, labelSelector: 'app=pods' })
    const available = items.filter(isPodAvailable)
    return available.length === 3 && available.map(({ spec }) => spec.nodeName)
  }
  return until(findMachines, { what: 'three new pods', ...SLOW })
}

async function why(object: string): Promise<string> {
  return (await flotilla(['why', object], lab.product)).stdout
}

test.before(async () => {
  fleet = await startIngressFleet(
    (started) => {
      lab = started
    },
    ['--lease-duration', '20s'],
  )
  node = await findNodeBinary(lab)
  await Promise.all(lab.machines.map(startPod))
  const port = { port: PORT, nodePort: NODE_PORT, targetPort: 8080, protocol: 'TCP' }
  await createService('web', { type: 'LoadBalancer', clusterIP: CLUSTER_IP, ports: [port] })
  await createService('headless', { clusterIP: 'None' })
  await createService('only-m3', { selector: { machine: 'm3' } })
  await lab.kubectl('create', 'ingress', 'web', `--rule=web.example/*=web:${PORT}`)
  await waitForAnswers('m1', 'm1,m2,m3')
})
test.after(async () => {
  await lab?.[Symbol.asyncDispose]()
  if (lab) removeTree(lab.product.dataDir)
})

step('a probe that is blocked everywhere affects neither traffic nor scheduling', async () => {
  await Promise.all(lab.machines.map((machine) => block(machine, `iifname flannel.1 udp dport ${PROBE_PORT}`)))
  await waitForMachines(findDisconnection, 'm1,m2,m3')
  await replacePods()
  for (const machine of lab.machines) await waitForAnswers(machine, 'm1,m2,m3')
  await Promise.all(lab.machines.map(unblock))
  await waitForMachines(findDisconnection, '')
  assert.is(await countEvents(NETWORK_UNAVAILABLE), 0)
})

step('a machine that receives no VXLAN packets gets no traffic, and serves its own clients', async () => {
  await block('m3', 'udp dport 8472')
  await waitForMachines(isIsolated, 'm3')
  await waitForAnswers('m1', 'm1,m2')
  await waitForAnswers('m2', 'm1,m2')
  await waitForAnswers('m3', 'm3')
})

step('DNS and the external addresses leave it out', async () => {
  const { admin } = lab.product
  const lookup = `dns.setServers(['10.96.0.53']); dns.resolve4('headless.default.svc.cluster.local', (_, all) => console.log(all.join()))`
  const resolved = (await lab.on('m1', `${node} -e "${lookup}"`)).split(',')
  const reachable = await Promise.all(['m1', 'm2'].map((name) => admin.get(Pod, name, IN_DEFAULT)))
  assert.equal(resolved.toSorted(), reachable.map(({ status }) => status?.podIP).toSorted())
  const expected = fleet.addresses.slice(0, 2).map((ip) => ({ ip }))
  assert.equal((await admin.get(Service, 'web', IN_DEFAULT)).status?.loadBalancer?.ingress, expected)
  assert.equal((await admin.get(Ingress, 'web', IN_DEFAULT)).status?.loadBalancer?.ingress, expected)
})

step('a Service whose only pod is there keeps it, and is reported', async () => {
  const { spec } = await lab.product.admin.get(Service, 'only-m3', IN_DEFAULT)
  assert.is(await callFrom('m3', spec.clusterIP ?? ''), 'm3')
  assert.match(await why('service/only-m3'), 'pod/m3 is on m3, which is outside the pod network')
  assert.match(await why('machine/m3'), 'machine/m3 is outside the pod network')
  assert.match((await flotilla(['status'], lab.product)).stdout, 'only-m3')
})

step('its pod is no substitute for a reachable one in a disruption budget', async () => {
  await lab.kubectl('create', 'poddisruptionbudget', 'web', '--selector=app=web', '--min-available=2')
  const tryEviction = (name: string): Promise<string> => {
    const eviction = JSON.stringify({
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name },
      deleteOptions: { dryRun: ['All'] },
    })
    return lab.kubectl
      .given(eviction, 'create', '--raw', `/api/v1/namespaces/default/pods/${name}/eviction`, '-f', '-')
      .catch(String)
  }
  assert.match(await tryEviction('m1'), 'disruption budget')
  assert.match(await tryEviction('m3'), 'Success')
})

step('it gets no new pods and stays isolated, also while its agent restarts', async () => {
  // Its peers may have isolated it before it noticed the fault itself.
  await waitForMachines(findDisconnection, 'm3')
  await runOn('m3', 'systemctl restart --no-block flotilla-agent')
  await waitForMachines(findDisconnection, '')
  // `machine add` makes the same check, and must not trust the agent's first report.
  const runFlotilla = async (...args: string[]) => (await flotilla(args, lab.product)).stdout
  const [faults, machines] = await Promise.all([
    findNetworkFaults(
      runFlotilla,
      [{ name: 'm3', run: (script) => lab.on('m3', script) }],
      new AbortController().signal,
    ),
    replacePods(),
  ])
  assert.match(faults?.get('m3') ?? '', 'needs WireGuard')
  assert.not.ok(machines.includes('m3'))
  assert.is(await callFromOutside('m1', PORT), 'm1,m2')
  assert.is(await countEvents('NetworkRestored'), 0)
})

step('it gets traffic again once WireGuard bypasses the closed port', async () => {
  await lab.product.admin.patch(Subnet, 'flannel', {
    type: 'merge',
    body: { spec: { backend: { type: 'wireguard' } } },
  })
  await waitForMachines(isIsolated, '')
  for (const machine of lab.machines) await waitForAnswers(machine, 'm1,m2,m3')
})

step('a machine that receives no WireGuard packets gets no traffic', async () => {
  await block('m2', 'udp dport 51820')
  await waitForMachines(isIsolated, 'm2')
  await waitForAnswers('m1', 'm1,m3')
  await waitForAnswers('m2', 'm2')
})

test.run()
