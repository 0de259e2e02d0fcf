// deadline: 900 s
/** Faults in a fleet of three machines with systemd, Docker and HAProxy. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine, PersistentVolumeClaim } from '../../../crds/index.ts'
import { formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { DOCKER_SOCKET, openEngine } from '../../../node-agent/pods/engine.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { FAULT_REQUIREMENTS, type LabFaults, labFaults } from '../../support/lab/lab-faults.ts'
import { findInitPid } from '../../support/lab/traces.ts'
import { type Receiver, startReceiver } from '../../support/network/receiver.ts'
import {
  claim,
  deployment,
  IMAGE,
  ingress,
  jobSpec,
  listOf,
  type Manifest,
  manifest,
  podSpec,
  service,
  serviceUnit,
  workload,
} from '../../support/objects/workload-objects.ts'
import { importBusybox } from '../../support/pods/dockerd.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until, untilMatches } from '../../support/until.ts'
import { type Expectation, expectFault, expectNotified, expectResolved, readStatus } from './check.ts'
import { FAST_PROBE, SERVE, WORKLOAD_FAULTS } from './workload-faults.ts'

const test = suiteOf('diagnosis of a fleet', { needs: [...FAULT_REQUIREMENTS, 'docker', 'haproxy'] })
const step = scenario(test)
const MACHINES = ['m1', 'm2', 'm3']
let product: Product
let faults: LabFaults
let receiver: Receiver
let withoutLogs: Receiver

const on = (machine: string) => ({ nodeSelector: { 'kubernetes.io/hostname': machine } })
const run = (args: readonly string[], stdin = '') => runCommand(args, { kubeconfig: product.kubeconfig, stdin })

async function apply(objects: readonly Manifest[]): Promise<void> {
  const { code, stderr } = await run(['apply', '-f', '-'], listOf(objects))
  assert.is(code, 0, stderr)
}

const settings = (mode: string) => manifest('v1', 'ConfigMap', 'settings', { data: { mode } })
const shop = (version: string) =>
  deployment('shop', podSpec(SERVE, { readinessProbe: FAST_PROBE, env: [{ name: 'V', value: version }] }), {
    replicas: 2,
  })

function healthyObjects(version: string): Manifest[] {
  const env = [{ name: 'V', value: version }]
  const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }]
  const initContainers = [
    { name: 'schema', image: IMAGE, command: ['sleep', '1'] },
    {
      name: 'proxy',
      image: IMAGE,
      command: ['sleep', 'infinity'],
      restartPolicy: 'Always',
      resources: { requests: { cpu: '10m' } },
    },
  ]
  return [
    shop(version),
    service('shop'),
    ingress('shop', 'shop'),
    claim('data'),
    claim('unused'),
    workload(
      'StatefulSet',
      'db',
      podSpec(undefined, { env, volumeMounts: [{ name: 'v', mountPath: '/v' }] }, { volumes, ...on('m1') }),
    ),
    workload('DaemonSet', 'logger', podSpec(undefined, { env }, on('m3'))),
    deployment('proxied', podSpec(undefined, { env, resources: { requests: { cpu: '10m' } } }, { initContainers })),
    manifest('autoscaling/v2', 'HorizontalPodAutoscaler', 'proxied', {
      spec: { maxReplicas: 1, scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'proxied' } },
    }),
    workload('DaemonSet', 'windows', podSpec(undefined, { env }, { nodeSelector: { 'kubernetes.io/os': 'windows' } })),
    manifest('batch/v1', 'CronJob', 'tick', {
      spec: {
        schedule: '* * * * *',
        concurrencyPolicy: 'Forbid',
        jobTemplate: { spec: jobSpec(podSpec('true', { env })) },
      },
    }),
    deployment('idle', podSpec(), { replicas: 0 }),
    service('idle'),
    manifest('batch/v1', 'Job', `migrate-${version}`, { spec: jobSpec(podSpec('true')) }),
    serviceUnit('api@.service', `Environment=V=${version}\nExecStart=/bin/sleep infinity`, { replicas: 3 }),
    serviceUnit('setup.service', `Type=oneshot\nExecStart=/bin/echo ${version}`),
    serviceUnit('stopped.service', 'ExecStart=/bin/false', { desiredState: 'inactive' }),
  ]
}

/** Polls until nothing is in progress, and fails if any poll has reported a problem. */
async function settleWithoutProblems(): Promise<void> {
  const reported = new Set<string>()
  let hasProgressed = false
  const isSettled = async () => {
    const { problems, progressing } = await readStatus(product)
    for (const { object, cause } of problems) reported.add(`${formatRef(object)}: ${cause.message}`)
    hasProgressed ||= progressing.length > 0
    return (
      reported.size > 0 || (hasProgressed && progressing.length === 0) || Promise.reject(JSON.stringify(progressing))
    )
  }
  await until(isSettled, { what: 'the fleet to settle', timeoutMs: 30_000 })
  assert.equal([...reported], [])
}

test.before(async () => {
  // With the default lease, the load of the crashing containers could pass for a lost machine.
  product = await startProduct(['up', '--machines', String(MACHINES.length), '--lease-duration', '20s'], {
    timeoutMs: 120_000,
  })
  faults = labFaults(product)
  receiver = await startReceiver()
  await receiver.addTo(product, 'hook', '--after', '10s', '--include-logs')
  withoutLogs = await startReceiver()
  await withoutLogs.addTo(product, 'plain', '--after', '10s')
  await Promise.all(
    MACHINES.map(async (machine) => {
      const engine = await openEngine(`/proc/${await findInitPid(product.dataDir, machine)}/root${DOCKER_SOCKET}`)
      await importBusybox(engine, join(tempDir(), 'busybox'))
    }),
  )
})
test.after(async () => {
  await faults?.restore()
  await product?.stop()
  await receiver?.close()
  await withoutLogs?.close()
})

step('a healthy fleet reports no problem while it starts its workloads and rolls them out', async () => {
  for (const version of ['1', '2']) {
    await apply(healthyObjects(version))
    await settleWithoutProblems()
  }
  const { code, stdout } = await flotilla(['status', '--check'], product)
  assert.is(code, 0, stdout)
  await untilMatches(async () => (await run(['status'])).stdout, /no problems found/, { timeoutMs: 30_000 })
  const named = await run(['status', 'deployment/shop', 'statefulset/default/db', 'ingress/shop'])
  assert.is(named.code, 0, named.stdout)
  assert.match(named.stdout, /^deployment\/shop has 2 of 2 pods available\n\nNAME .*NODE\nshop-/)
  assert.equal(receiver.messages(), [])
})

/** Waits for all faults at once, so that one that is missed costs one timeout and fails only its own test. */
async function inject(): Promise<void> {
  await apply(WORKLOAD_FAULTS.flatMap(({ objects }) => objects))
  const areListed = async () => {
    const listed = new Set((await readStatus(product)).problems.map(({ object }) => formatRef(object)))
    return WORKLOAD_FAULTS.every(({ object }) => listed.has(object))
  }
  await until(areListed, { what: 'every fault', timeoutMs: 30_000 }).catch(() => undefined)
}

let injecting: Promise<void> | undefined
const injectAll = () => (injecting ??= inject())

for (const fault of WORKLOAD_FAULTS)
  test(fault.title, async () => {
    await injectAll()
    await expectFault(product, fault, 4_000)
  })

step('only the faulty objects are listed, and problems with one cause are printed together', async () => {
  await injectAll()
  const expected = new Set(WORKLOAD_FAULTS.map(({ object }) => object))
  const others = (await readStatus(product)).problems.filter(({ object }) => !expected.has(formatRef(object)))
  assert.equal(others, [])
  const { code, stdout } = await flotilla(['status', '--check', '--all'], product)
  assert.is(code, 1)
  assert.match(stdout, 'down: service/default/crash, ingress/default/crash')
})

step('each fault is in exactly one problem message and one resolved message', async () => {
  await injectAll()
  for (const { object } of WORKLOAD_FAULTS) await expectNotified(receiver, object)
  const crash = await expectNotified(receiver, 'deployment/default/crash')
  assert.equal([crash.log, crash.affected], [['bad flag'], 'service/default/crash, ingress/default/crash'])
  assert.equal((await expectNotified(receiver, 'unit/exits.service')).log, ['no database'])
  for (const { object } of WORKLOAD_FAULTS) await expectNotified(withoutLogs, object)
  assert.not.match(JSON.stringify(withoutLogs.messages()), /bad flag|no database|out of luck|no queue|bad row|gave up/)
  await run(['delete', '-f', '-'], listOf(WORKLOAD_FAULTS.flatMap(({ objects }) => objects)))
  await expectResolved(
    receiver,
    WORKLOAD_FAULTS.map(({ object }) => object),
  )
})

const expect = (object: string, reason: string, ...messages: Expectation['messages']) =>
  expectFault(product, { object, reason, messages }, 20_000)

step('a bad rollout and a bad ConfigMap are traced to their edits', async () => {
  const reader = podSpec(
    'while grep -q fast /v/mode; do sleep 1; done; echo unknown mode; exit 1',
    {
      volumeMounts: [{ name: 'v', mountPath: '/v' }],
    },
    { volumes: [{ name: 'v', configMap: { name: 'settings' } }] },
  )
  await apply([settings('fast'), deployment('reader', reader)])
  await until(async () => (await run(['status', 'deployment/reader'])).code === 0, {
    what: 'reader',
    timeoutMs: 20_000,
  })
  await apply([settings('quick'), deployment('shop', podSpec('echo new bug; exit 11'), { replicas: 2 })])
  await expect(
    'deployment/default/shop',
    'CrashLoopBackOff',
    /failing rollout/,
    /\| new bug/,
    /shop edited by admin .*command/,
    /flotilla undo deployment\/default\/shop/,
  )
  await expect(
    'deployment/default/reader',
    'CrashLoopBackOff',
    /\| unknown mode/,
    /configmap\/default\/settings edited by admin/,
  )
  // The old pods still serve.
  assert.is((await run(['status', '--check', 'service/shop'])).code, 0)
  const { change, undo } = await expectNotified(receiver, 'deployment/default/reader')
  assert.match(change ?? '', /^configmap\/default\/settings edited by admin .*data\.mode/)
  assert.is(undo, 'flotilla undo configmap/default/settings')
  await expectNotified(receiver, 'deployment/default/shop')
  await run(['delete', 'deployment', 'reader'])
  await run(['undo', 'deployment/shop'])
  await expectResolved(receiver, ['deployment/default/reader', 'deployment/default/shop'])
  await run(['delete', '-f', '-'], listOf([shop('2'), service('shop'), ingress('shop', 'shop')]))
})

step('status reports a unit that was stopped on its machine, and an invalid static manifest', async () => {
  await apply([serviceUnit('pinned.service', 'ExecStart=/bin/sleep infinity', { machineName: 'm1' })])
  await until(async () => (await run(['status', 'pinned'])).code === 0, { what: 'pinned.service', timeoutMs: 10_000 })
  await faults.inside('m1', 'systemctl stop pinned.service')
  await faults.inside('m2', 'mkdir -p /etc/flotilla/manifests; echo "kind: [" >/etc/flotilla/manifests/bad.yaml')
  await expect('unit/pinned.service', 'Stopped', /stopped on the machine/)
  await expect('machine/m2', 'InvalidManifest', /bad\.yaml/)
  for (const object of ['unit/pinned.service', 'machine/m2']) await expectNotified(receiver, object)
  await faults.inside('m2', 'rm /etc/flotilla/manifests/bad.yaml')
  await run(['delete', 'unit', 'pinned.service'])
  await expectResolved(receiver, ['unit/pinned.service', 'machine/m2'])
})

step('status reports a missing volume directory, a full disk and a hung machine', async () => {
  const { spec } = await product.admin.get(PersistentVolumeClaim, 'data', { namespace: 'default' })
  await faults.inside(
    'm1',
    `find /var/lib/flotilla -maxdepth 3 -name ${spec.volumeName} -type d -prune -exec rm -r {} +`,
  )
  await run(['delete', 'pod', 'db-0'])
  await product.admin.patch(Machine, 'm3', { type: 'merge', body: { metadata: { labels: { tied: 'yes' } } } })
  await apply([
    serviceUnit('tied.service', 'ExecStart=/bin/sleep infinity', {
      placement: { machineSelector: { matchLabels: { tied: 'yes' } } },
    }),
  ])
  await until(async () => (await run(['status', 'tied'])).code === 0, { what: 'tied.service', timeoutMs: 10_000 })
  await faults.fillDisk('m2')
  await faults.freeze('m3')
  await expect('persistentvolumeclaim/default/data', 'DirectoryMissing', /directory is missing on m1/)
  await expect('statefulset/default/db', 'DirectoryMissing', /directory is missing on m1/)
  await expect('machine/m2', 'DiskPressure', /eviction threshold/)
  await expect('machine/m3', 'MachineNotReady', /stopped sending heartbeats/)
  await expect('daemonset/default/logger', 'MachineNotReady', /machine\/m3: not ready/)
  await expect('unit/tied.service', 'Unschedulable')
  const roots = ['persistentvolumeclaim/default/data', 'machine/m2', 'machine/m3']
  for (const object of roots) await expectNotified(receiver, object)
  assert.match((await expectNotified(receiver, 'machine/m3')).affected ?? '', /tied\.service.*logger/)
  await faults.restore()
  await run(['delete', 'statefulset', 'db'])
  await run(['delete', 'persistentvolumeclaim', 'data'])
  await expectResolved(receiver, [...roots, 'statefulset/default/db', 'unit/tied.service', 'daemonset/default/logger'])
})

test.run()
