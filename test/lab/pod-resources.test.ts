// extended, deadline: 120 s
/** The parts of resizes and pod-level resources that need a whole agent and systemd. */
import * as assert from 'uvu/assert'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { importBusyboxScript } from '../support/pods/import-busybox.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('pod resources on a machine with systemd', {
  needs: ['lab', 'nftables', 'docker', 'kubectl 1.34'],
})

const IMAGE = 'bars/bb:1'
const TIMEOUT_MS = 30_000

let fleet: LabFleet
test.before(async () => {
  fleet = await startLabFleet(1)
  await configureDocker()
  await fleet.on('m1', importBusyboxScript(IMAGE))
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

async function configureDocker(more: object = {}): Promise<void> {
  const settings = JSON.stringify({ 'exec-opts': ['native.cgroupdriver=systemd'], ...more })
  await fleet.on('m1', `mkdir -p /etc/docker; echo '${settings}' >/etc/docker/daemon.json; systemctl restart docker`)
}

async function create(object: object): Promise<void> {
  await fleet.kubectl.given(JSON.stringify(object), 'create', '-f', '-')
}

async function runPod(name: string, spec: object, container: object = {}): Promise<void> {
  const containers = [{ name: 'c', image: IMAGE, command: ['sleep', '999'], ...container }]
  const complete = { terminationGracePeriodSeconds: 1, containers, ...spec }
  await create({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec: complete })
  await waitFor(name, '{.status.phase}', 'Running')
}

function waitFor(pod: string, path: string, value: string): Promise<unknown> {
  const matches = async () => (await fleet.kubectl('get', 'pod', pod, '-o', `jsonpath=${path}`)) === value
  return until(matches, { what: `${path} of ${pod} to be ${value}`, timeoutMs: TIMEOUT_MS })
}

test('a resize waits for the capacity that a unit holds', async () => {
  await runPod('web', {}, { resources: { requests: { cpu: '100m' } } })
  const cores = Number(await fleet.kubectl('get', 'machine', 'm1', '-o', 'jsonpath={.status.allocatable.cpu}'))
  const resources = { requests: { cpu: `${cores * 1_000 - 200}m` } }
  const spec = { content: '[Service]\nExecStart=/bin/sleep infinity\n', resources }
  await create({ apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name: 'big.service' }, spec })
  await fleet.activeOn('big.service')
  const patch = JSON.stringify({ spec: { containers: [{ name: 'c', resources: { requests: { cpu: '300m' } } }] } })
  await fleet.kubectl('patch', 'pod', 'web', '--subresource', 'resize', '-p', patch)
  await waitFor('web', '{.status.conditions[?(@.type=="PodResizePending")].reason}', 'Deferred')
  await fleet.clear()
  await waitFor('web', '{.status.containerStatuses[0].resources.requests.cpu}', '300m')
})

test("with Docker's systemd driver, the pod's slice keeps its limits through a reload, and is removed with the pod", async () => {
  await runPod('shared', { resources: { limits: { memory: '48Mi', cpu: '255m' } } })
  const slice = 'flotilla.slice/flotilla-pods.slice/flotilla-pods-flotilla_pod_*.slice'
  const files = [
    `${slice}/memory.max`,
    `${slice}/cpu.max`,
    `memory/${slice}/memory.limit_in_bytes`,
    `cpu/${slice}/cpu.cfs_quota_us`,
  ]
  const limits = await fleet.on(
    'm1',
    `systemctl daemon-reload; cd /sys/fs/cgroup; cat ${files.join(' ')} 2>/dev/null | xargs`,
  )
  assert.match(limits, new RegExp(`^${48 * 2 ** 20} 25500\\b`))
  await fleet.kubectl('delete', 'pod', 'shared')
  const remains =
    "find /sys/fs/cgroup /run/systemd -name '*flotilla_pod_*'; systemctl list-units --no-legend '*flotilla_pod_*'"
  assert.is((await fleet.on('m1', remains)).trim(), '')
})

test("a pod joins the workloads' slice, unless daemon.json has a cgroup-parent", async () => {
  const readCgroups = (pod: string) =>
    fleet.on(
      'm1',
      `for id in $(docker ps -qf name=${pod}); do cat /proc/$(docker inspect -f '{{.State.Pid}}' $id)/cgroup; done`,
    )
  await runPod('confined', {})
  assert.match(await readCgroups('confined'), '/flotilla-pods.slice/')
  await fleet.kubectl('delete', 'pod', 'confined')

  await configureDocker({ 'cgroup-parent': 'own.slice' })
  await runPod('limited', {})
  const cgroups = await readCgroups('limited')
  assert.match(cgroups, '/own.slice/')
  assert.not.match(cgroups, '/flotilla-pods.slice/')
})

test.run()
