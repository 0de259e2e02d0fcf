// deadline: 900 s
/** A host with a failed disk or a dead Docker is reported, gets no new pods, and loses its stateless ones. */
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { type DiskFailureReason, findDiskFailure } from '../../../crds/machine/machine-faults.ts'
import { isIsolated } from '../../../lib/domain/machines/network-isolation.ts'
import { isPodAvailable, machineOfPod } from '../../../lib/domain/workloads/pod-state.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { until, untilMatches } from '../../support/until.ts'
import { IMAGE, NEEDS, type PowerFleet, preparePowerFleet, startPowerFleet } from './fleet.ts'

await preparePowerFleet()
const test = suiteOf('a machine with a failed disk or Docker', { needs: [...NEEDS] })

let fleet: PowerFleet

test.before(async () => {
  fleet = await startPowerFleet()
  // The hosts have no HTTP client.
  await fleet.run(`scp ${commandPath('busybox')} root@host1:/tmp/busybox`)
})

test.after(() => fleet?.[Symbol.asyncDispose]())

/** Its pods prefer `host`, and serve their name at /hostname. */
function deployment(name: string, host = 'host3'): object {
  const labels = { app: name }
  const preference = { matchExpressions: [{ key: 'kubernetes.io/hostname', operator: 'In', values: [host] }] }
  const spec = {
    affinity: { nodeAffinity: { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, preference }] } },
    terminationGracePeriodSeconds: 1,
    containers: [{ name: 'web', image: IMAGE, command: ['httpd', '-f', '-p', '8080', '-h', '/etc'] }],
  }
  const template = { metadata: { labels }, spec }
  return {
    apiVersion: 'apps/v1',
    kind: 'Deployment',
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template },
  }
}

async function waitForPods(app: string, hosts: RegExp): Promise<void> {
  const isPlaced = async (): Promise<boolean> => {
    const { items } = await fleet.admin.list(Pod, { namespace: 'default', labelSelector: `app=${app}` })
    return hosts.test(items.filter(isPodAvailable).map(machineOfPod).sort().join())
  }
  await until(isPlaced, { what: `the available pods of ${app} are on ${hosts}`, timeoutMs: 90_000 })
}

async function waitForDisk(reason: DiskFailureReason | undefined): Promise<void> {
  const isReported = async () => findDiskFailure(await fleet.admin.get(Machine, 'host3'))?.reason === reason
  await until(isReported, { what: `the disk of host3 is ${reason ?? 'healthy'}`, timeoutMs: 60_000 })
}

async function powerCycle(): Promise<void> {
  await fleet.cut(['host3'])
  await fleet.boot(['host3'])
  await fleet.waitUntilBack(['host3'])
}

/** Without this, the hold-back after one test's fault would keep the next test's pods off the machine. */
async function declareRepaired(): Promise<void> {
  await waitForDisk(undefined)
  await fleet.flotilla('uncordon host3')
  await until(async () => !isIsolated(await fleet.admin.get(Machine, 'host3')), { what: 'host3 is in service' })
}

test('a machine with a hung disk loses its stateless pod, and the timeline says why', async () => {
  await fleet.apply(deployment('site'))
  await waitForPods('site', /^host3$/)
  await fleet.disk('host3').hang()
  try {
    await waitForDisk('Hung')
    await waitForPods('site', /^host[12]$/)
  } finally {
    await fleet.disk('host3').thaw()
  }
  await declareRepaired()
  const readTimeline = async (): Promise<string> => (await fleet.shell('flotilla status --since 1h')).output
  await untilMatches(readTimeline, /was taken out of service[\s\S]{0,200}has a failed disk \(Hung\)/, {
    timeoutMs: 60_000,
  })
})

/** Points the Service at the pods of `app`, and waits until host3 forwards its node port to them. */
async function switchNodePort(app: string): Promise<void> {
  const spec = { type: 'NodePort', selector: { app }, ports: [{ port: 8080, nodePort: 30_080 }] }
  const service = { apiVersion: 'v1', kind: 'Service', metadata: { name: 'front' }, spec }
  await fleet.kubectl(`apply -f ${fleet.write('front.json', JSON.stringify(service))}`)
  const request = `timeout 3 /tmp/busybox wget -qO- http://${fleet.address('host3')}:30080/hostname || true`
  const isForwarded = async (): Promise<boolean> => (await fleet.on('host1', request)).startsWith(`${app}-`)
  await until(isForwarded, { what: `the node port of host3 leads to ${app}`, timeoutMs: 60_000 })
}

test('a disk with I/O errors is reported, and the node ports of its machine follow their endpoints', async () => {
  await fleet.apply(deployment('blue', 'host2'), deployment('green', 'host2'))
  await waitForPods('green', /^host2$/)
  await switchNodePort('blue')
  await fleet.disk('host3').fail()
  try {
    await waitForDisk('IOError')
    await switchNodePort('green')
  } finally {
    await powerCycle()
  }
  await declareRepaired()
})

test('a machine with a read-only disk loses its pod, gets no new one, and can be drained', async () => {
  await fleet.apply(deployment('web'))
  await waitForPods('web', /^host3$/)
  await fleet.flush()
  await fleet.disk('host3').makeReadOnly()
  try {
    await waitForDisk('ReadOnly')
    assert.match((await fleet.shell('flotilla status')).output, 'DiskFailure')
    await fleet.kubectl('scale deployment web --replicas 2')
    await waitForPods('web', /^host[12],host[12]$/)
    await fleet.flotilla('drain host3')
  } finally {
    await powerCycle()
    await declareRepaired()
  }
})

test('the pods of the previous boot are replaced if Docker does not start', async () => {
  await fleet.apply(deployment('shop'))
  await waitForPods('shop', /^host3$/)
  await fleet.on('host3', 'systemctl mask docker.service && sync --file-system /')
  await powerCycle()
  await waitForPods('shop', /^host[12]$/)
  assert.match((await fleet.shell('flotilla why machine/host3')).output, 'cannot manage containers')
})

test.run()
