// deadline: 600 s
/** Releases from a channel on real machines with Docker: those that boot but must fall back, and a healthy one. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { publish } from '../../../bin/cli/update/publish.ts'
import { HOST_NAME } from '../../../bin/lab/index.ts'
import { buildBundle, openSigner } from '../../../bin/os/host/bundle.ts'
import { exampleContent } from '../../../bin/os/host/example.ts'
import { RELEASES_PORT } from '../../../bin/up/releases.ts'
import { DaemonSet, Pod, StatefulSet } from '../../../crds/kubernetes/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { isReady } from '../../../lib/domain/workloads/pod-state.ts'
import { type LabFleet, startLabFleet } from '../../support/lab/lab-fleet.ts'
import { buildHostMountedPod } from '../../support/pods/host-mounted-pod.ts'
import { flotilla } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('trial boots', { needs: ['lab', 'nftables', 'docker', 'kubectl', 'rauc', 'loop devices'] })
const TIMEOUT_MS = 150_000
const CUT_OFF =
  'add table ip fault; add chain ip fault out { type filter hook output priority 0; }; add rule ip fault out ip daddr 10.77.0.0/16 drop'
const IN_DEFAULT = { namespace: 'default' }
const { signal } = new AbortController()
let fleet: LabFleet
let directory: string
let published = 1

/** Its pods exit if the release contains /usr/share/break-NAME. */
function workload(kind: string, name: string, more: object = {}, podSpec: object = {}) {
  const labels = { app: name }
  const command = ['/usr/bin/sh', '-c', `[ ! -e /usr/share/break-${name} ] && exec /usr/bin/sleep infinity`]
  const spec = {
    ...buildHostMountedPod(command),
    restartPolicy: 'Always',
    terminationGracePeriodSeconds: 1,
    ...podSpec,
  }
  const template = { metadata: { labels }, spec }
  return {
    apiVersion: 'apps/v1',
    kind,
    metadata: { name },
    spec: { selector: { matchLabels: labels }, template, ...more },
  }
}

/** The fleet's persistent shell does not survive a reboot. */
async function onFirst(script: string): Promise<string> {
  const { code, stdout, stderr } = await flotilla(['exec', 'm1', '--', 'sh', '-c', script], fleet.product)
  assert.is(code, 0, stderr)
  return stdout
}

function allPodsReady(): Promise<unknown> {
  const check = async () => {
    const { items } = await fleet.product.admin.list(Pod, IN_DEFAULT)
    return items.filter(isReady).length === 4
  }
  return until(check, { what: 'all pods are ready', timeoutMs: TIMEOUT_MS })
}

test.before(async () => {
  fleet = await startLabFleet(2)
  directory = join(fleet.product.dataDir, 'releases')
  const apart = { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: { app: 'tied' } } }
  const affinity = { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [apart] } }
  const replicas = { replicas: 2, serviceName: 'tied', podManagementPolicy: 'Parallel' }
  const { admin } = fleet.product
  await admin.create(DaemonSet, workload('DaemonSet', 'daemon') as never, IN_DEFAULT)
  await admin.create(StatefulSet, workload('StatefulSet', 'tied', replicas, { affinity }) as never, IN_DEFAULT)
  const keyring = readFileSync(join(directory, 'authority.crt'), 'utf8')
  // The controllers run on the host, which does not know this name.
  const [address] = (await onFirst(`getent hosts ${HOST_NAME}`)).split(' ')
  const channel = { url: `http://${address}:${RELEASES_PORT}`, name: 'stable', keyring, interval: '1s' }
  await admin.create(UpdatePolicy, { metadata: { name: 'os' }, spec: { channel, bootTries: 1, soak: '5s' } as never })
})
test.after(async () => await fleet?.[Symbol.asyncDispose]())

/** Publishes the next version, and waits until the policy is in `phase` for it and holds no lock. */
async function rollOut(files: Readonly<Record<string, string>>, healthTimeout: string, phase: string) {
  const { admin } = fleet.product
  await allPodsReady()
  await admin.patch(UpdatePolicy, 'os', { type: 'merge', body: { spec: { healthTimeout } } })
  const version = `1.${published++}`
  const bundle = join(directory, `${version}.raucb`)
  await buildBundle(bundle, exampleContent(version, files), await openSigner(directory))
  await publish({ bundle, channel: 'stable', directory, keysDirectory: directory, onProgress: () => {}, signal })
  const check = async () => {
    const { status } = await admin.get(UpdatePolicy, 'os')
    if (status?.version === version && status.phase === phase && status.holders?.length === 0) return status
    const machines = (await admin.list(Machine)).items.map((each) => each.status?.update?.message)
    throw new Error(JSON.stringify([findCondition(status?.conditions, 'Progressing')?.message, machines]))
  }
  const { haltedReason = '' } = await until(check, { what: `${version} is ${phase}`, timeoutMs: TIMEOUT_MS })
  const updated = (await admin.list(Machine)).items.filter(({ status }) => status?.update?.version === version)
  return { haltedReason, updated: updated.length }
}

function withDropIn(unit: string, lines: string): Record<string, string> {
  return { [`usr/lib/systemd/system/${unit}.d/fault.conf`]: `${lines}\n` }
}

const FAULTS = [
  {
    name: 'reaches no API server',
    files: withDropIn('flotilla-agent.service', `[Service]\nExecStartPre=+nft "${CUT_OFF}"`),
    reason: /rolled back.*no API server is reachable/,
  },
  {
    name: 'enters emergency mode',
    files: {
      'usr/lib/systemd/system/fault.service':
        '[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nExecStart=/bin/false\n',
      ...withDropIn('local-fs.target', '[Unit]\nRequires=fault.service\nAfter=fault.service'),
    },
    reason: /did not boot/,
  },
  {
    name: 'crashes a DaemonSet',
    files: { 'usr/share/break-daemon': '' },
    reason: /rolled back.*(pod default\/daemon-|drained)/,
  },
  {
    name: 'crashes a drained pod',
    files: { 'usr/share/break-tied': '' },
    reason: /rolled back.*drained pods.*default\/tied-/,
  },
]
for (const { name, files, reason } of FAULTS)
  test(`a release that ${name} falls back on the first machine`, async () => {
    const { haltedReason, updated } = await rollOut(files, '25s', 'Halted')
    assert.match(haltedReason, reason)
    assert.is(updated, 0)
  })

test('a healthy release reaches all machines, downloaded and installed at a low weight', async () => {
  assert.is((await rollOut({}, '2m', 'Complete')).updated, 2)
  await allPodsReady()
  assert.match(await onFirst('journalctl --boot=-1 --no-pager _PID=1'), 'Flotilla release download')
})

test('a lock taken through FleetLock is released after the next boot', async () => {
  await fleet.product.admin.create(UpdatePolicy, { metadata: { name: 'locks' }, spec: {} as never })
  const body = JSON.stringify({ client_params: { id: 'm1', group: 'locks' } })
  const holders = async () => (await fleet.product.admin.get(UpdatePolicy, 'locks')).status?.holders
  await onFirst(`curl -fsS -H 'fleet-lock-protocol: true' -d '${body}' http://127.0.0.1:4001/fleetlock/v1/pre-reboot`)
  assert.equal(await holders(), [fleet.ids.m1])
  await onFirst('systemd-run --on-active=3 systemctl reboot')
  await until(async () => (await holders())?.length === 0, { what: 'the lock is released', timeoutMs: TIMEOUT_MS })
})

test.run()
