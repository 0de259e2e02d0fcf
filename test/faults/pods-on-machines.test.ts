// deadline: 600 s
/** Pods on three real machines, each with a Docker of its own: tutorials, killed agents and a killed machine. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Pod, Service } from '../../crds/index.ts'
import { LABEL } from '../../crds/keys/containers.ts'
import { DOCKER_SOCKET, type Engine, openEngine } from '../../node-agent/pods/engine.ts'
import { stayConnected } from '../suites/open-connections.ts'
import { kubectls } from '../support/clients/kubectl.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../support/lab/lab-faults.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { findInitPid } from '../support/lab/traces.ts'
import { isReady } from '../support/pods/pod-machine.ts'
import { importTutorialImages } from '../support/pods/tutorial-images.ts'
import { startWeb } from '../support/pods/web-deployment.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { parseTranscript } from '../support/transcript/parse.ts'
import { runScene } from '../support/transcript/play.ts'
import { namespaceStage, shellOf } from '../support/transcript/stage.ts'
import { until, untilMatches } from '../support/until.ts'

const test = suiteOf('pods on machines', { needs: [...FAULT_REQUIREMENTS, 'docker', 'kubectl'] })
const IN_DEFAULT = { namespace: 'default' }
const REPLICAS = 6
const client = (await kubectls()).at(-1)
let fleet: LabFleet
let faults: LabFaults

test.before(async () => {
  fleet = await startLabFleet(3)
  faults = labFaults(fleet.product)
  await Promise.all(fleet.machines.map(async (machine) => importTutorialImages(await dockerOf(machine))))
})
test.after(async () => {
  await faults?.restore()
  await fleet?.[Symbol.asyncDispose]()
})

/** The connection is valid until the machine reboots. */
async function dockerOf(machine: string): Promise<Engine> {
  return openEngine(`/proc/${await findInitPid(fleet.product.dataDir, machine)}/root${DOCKER_SOCKET}`)
}

const TRANSCRIPTS = [join(import.meta.dirname, 'tutorials.txt'), join(import.meta.dirname, 'stacks.txt')]
const readScenes = (path: string) => (client ? parseTranscript(readFileSync(path, 'utf8'), client.version) : [])
for (const [at, scene] of TRANSCRIPTS.flatMap(readScenes).entries())
  test(`tutorial: ${scene.title}`, async () => {
    const stage = await namespaceStage(fleet.product, `tutorial-${at + 1}`)
    await runScene(scene, { ...stage, env: { ...stage.env, ...(client && shellOf(client)) } })
  })

test('a Service routes to a pod and a unit, and "why" reports a port without a listener', async () => {
  const { admin } = fleet.product
  const labels = { app: 'both' }
  const answering = (word: string) => ['busybox', 'nc', '-ll', '-p', '7070', '-e', 'echo', word]
  const containers = [{ name: 'c', image: 'busybox:1.28', command: answering('pod') }]
  const spec = { nodeName: 'm1', containers } as Pod['spec']
  await admin.create(Pod, { metadata: { name: 'both', labels }, spec }, IN_DEFAULT)
  const service = [`ExecStart=/usr/bin/env ${answering('unit').join(' ')}`]
  await fleet.apply({ 'both.service': { service, labels, spec: { ports: [{ port: 7070, protocol: 'TCP' }] } } })
  const serve = (name: string, targetPort: number) =>
    admin.create(
      Service,
      { metadata: { name }, spec: { selector: labels, ports: [{ port: 80, targetPort }] } },
      IN_DEFAULT,
    )
  const waitForReason = async (name: string, words: RegExp) => {
    const why = async () => (await flotilla(['why', `service/${name}`], fleet.product)).stdout
    const check = async () => words.test(await why()) || Promise.reject(new Error(await why()))
    await until(check, { what: `why service/${name}`, timeoutMs: 20_000 })
  }
  const { clusterIP } = (await serve('both', 7070)).spec
  await waitForReason('both', /^service\/both routes to 2 endpoints\n/)
  const call = `busybox nc -w 2 ${clusterIP} 80 </dev/null`
  const received = new Set<string>()
  const isBoth = async () => received.add(await fleet.on('m2', call)).size === 2
  await until(isBoth, { what: 'both have answered', timeoutMs: 10_000 })
  assert.equal([...received].toSorted(), ['pod', 'unit'])
  await serve('deaf', 7071)
  await waitForReason(
    'deaf',
    /has no working endpoints\n {2}pod\/both does not listen on port 7071\n {2}unit\/both.service does not /,
  )
})

test('apply --atomic reverts a targetPort on which nothing listens, and keeps one that works', async () => {
  const { admin, kubeconfig } = fleet.product
  const labels = { app: 'retargeted' }
  const containers = [7080, 7081].map((port) => ({
    name: `port-${port}`,
    image: 'busybox:1.28',
    command: ['busybox', 'nc', '-ll', '-p', String(port), '-e', 'echo', String(port)],
  }))
  await admin.create(Pod, { metadata: { name: 'retargeted', labels }, spec: { containers } }, IN_DEFAULT)
  const apply = (targetPort: number, ...flags: string[]) => {
    const spec = { selector: labels, ports: [{ port: 80, targetPort }] }
    const input = JSON.stringify({ apiVersion: 'v1', kind: 'Service', metadata: { name: 'retargeted' }, spec })
    return flotilla(['apply', '-f', '-', ...flags], { kubeconfig, input, timeoutMs: 120_000 })
  }
  await apply(7080)
  const { clusterIP } = (await admin.get(Service, 'retargeted', IN_DEFAULT)).spec
  const call = () => fleet.on('m2', `busybox nc -w 2 ${clusterIP} 80 </dev/null`)
  await untilMatches(call, /7080/, { timeoutMs: 60_000 })

  const broken = await apply(7082, '--atomic', '--min-ready=1s', '--timeout=15s')
  assert.is(broken.code, 1, broken.stderr)
  assert.match(broken.stderr, /no endpoint of service\S+retargeted listens on port 7082/)
  await untilMatches(call, /7080/, { timeoutMs: 60_000 })

  const working = await apply(7081, '--atomic', '--min-ready=1s')
  assert.is(working.code, 0, working.stderr)
  await untilMatches(call, /7081/, { timeoutMs: 60_000 })
})

/** Must run before other tests kill agents, because the machine shells go through them. */
test('connections and DNS keep working while a lease expires, agents restart and the API server is down', () =>
  stayConnected(fleet, faults, { restarts: 20, holdsBack: true }))

test('containers keep running when their agent is killed', async () => {
  const { admin } = fleet.product
  const spec = { nodeName: 'm1', containers: [{ name: 'c', image: 'nginx:1.14.2' }] } as Pod['spec']
  const { metadata } = await admin.create(Pod, { metadata: { name: 'stays' }, spec }, IN_DEFAULT)
  const isSeen = async () => isReady(await admin.get(Pod, 'stays', IN_DEFAULT))
  await until(isSeen, { what: 'the pod is Ready', timeoutMs: 20_000 })
  const engine = await dockerOf('m1')
  const starts = async () => {
    const own = (await engine.containers()).filter(({ labels }) => labels[LABEL.uid] === metadata.uid)
    // The listing soon estimates the times, because this process cannot see the machine's process IDs.
    const inspected = await Promise.all(own.map(({ id }) => engine.inspect(id)))
    return inspected.map((one) => `${one?.id} ${one?.state} ${one?.startedAt}`).toSorted()
  }
  const before = await starts()
  assert.is(before.length, 2)
  for (let time = 0; time < 3; time++) {
    await faults.killAgent('m1')
    // Only the restarted agent can repair this, which proves that it has reconciled.
    const body = { status: { hostIP: '192.0.2.1' } }
    await admin.patch(Pod, 'stays', { ...IN_DEFAULT, type: 'merge', subresource: 'status', body })
    const isRepaired = async () => (await admin.get(Pod, 'stays', IN_DEFAULT)).status?.hostIP !== '192.0.2.1'
    await until(isRepaired, { what: 'the next agent has looked', timeoutMs: 20_000 })
    assert.equal(await starts(), before)
  }
})

test('the pods of a dead machine become Ready elsewhere, and none runs twice when it returns', async () => {
  const options = { replicas: REPLICAS, machines: fleet.machines, image: 'nginx:1.14.2' }
  const web = await startWeb(fleet.product.admin, options)
  const lost = (await web.podsOn('m3')).map(({ metadata }) => metadata.uid)
  assert.ok(lost.length > 0)
  const killedMs = performance.now()
  await faults.killMachine('m3')
  await until(async () => (await web.readyOn(['m1', 'm2'])) === REPLICAS, {
    what: 'all on the others',
    timeoutMs: 30_000,
  })
  console.log(
    `pods of a killed machine: Ready elsewhere after ${((performance.now() - killedMs) / 1_000).toFixed(1)} s`,
  )
  const isClean = async () => {
    const left = (await fleet.product.admin.list(Pod, IN_DEFAULT)).items.map(({ metadata }) => metadata.uid)
    const held = (await (await dockerOf('m3')).containers()).map(({ labels }) => labels[LABEL.uid])
    return !lost.some((uid) => left.includes(uid) || held.includes(uid))
  }
  await until(isClean, { what: 'nothing left of them', timeoutMs: 60_000 })
  assert.is(await web.readyOn(fleet.machines), REPLICAS)
})

test.run()
