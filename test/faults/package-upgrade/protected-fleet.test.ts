// deadline: 900 s
/** Upgrades a fleet of release 0.3.0 on etcd that has WireGuard, backups and a receiver, while it serves requests. */
import * as assert from 'uvu/assert'
import packageFile from '../../../package.json' with { type: 'json' }
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { type Receiver, startReceiver } from '../../support/network/receiver.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until, untilMatches } from '../../support/until.ts'
import { openUpgradeHosts, PACKAGES, type UpgradeHosts } from './hosts.ts'
import { ROLLOUT_TIMEOUT_MS } from './rollout.ts'
import { ALL, PROTECTED_PACKAGES, ServingFleet } from './serving-fleet.ts'

const test = suiteOf('upgrade of a protected fleet from 0.3.0', {
  needs: ['lab', 'etcd', 'mmdebstrap', 'docker', 'wireguard', 'restic', 'rclone', 'git history'],
})
const step = scenario(test)
const SLOW = { timeoutMs: ROLLOUT_TIMEOUT_MS }
/** Each start of the pod or the Unit appends a line to its data. */
const STATEFUL = `
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: db}, spec: {strategy: {type: Recreate}, selector: {matchLabels: {app: db}},
  template: {metadata: {labels: {app: db}}, spec: {terminationGracePeriodSeconds: 1, volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
    containers: [{name: store, image: 'busybox:1', command: [sh, -c, 'echo started >>/data/log; exec sleep 86400'], volumeMounts: [{name: data, mountPath: /data}]}]}}}}
---
{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: ledger.service}, spec: {
  content: "[Service]\\nStateDirectory=ledger\\nExecStart=/bin/sh -c 'echo started >>/var/lib/ledger/log; exec sleep infinity'\\n"}}`
const BROKEN = `{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: broken.service}, spec: {content: "[Service]\\nExecStart=/bin/false\\n"}}`
const REPOSITORY = 'backuprepository/default'
/** The upgrade skips a release, which the servers of 0.3.0 report too while it lasts. */
const VERSIONS = 'controlplane/versions'
const VOLUMES = ['pvc/data', 'unit/ledger.service']

let hosts: UpgradeHosts
let fleet: ServingFleet
let storage: Storage
let receiver: Receiver
const snapshots = new Map<string, string>()

const flotilla = (command: string) => hosts.on('s1', `flotilla ${command}`)
const onAll = (script: string) => Promise.all(ALL.map((name) => hosts.on(name, script)))
const listOtherProblems = () =>
  receiver.messages().filter(({ type, object }) => type === 'problem' && object !== REPOSITORY && object !== VERSIONS)
const readTunnels = () => onAll('wg show flannel.wg public-key; ip -o link show flannel.wg | cut -d: -f1')

/** Runs a script in the directory of each volume, and returns the outputs. */
async function inVolumes(script: string): Promise<string[]> {
  const inClaim = `docker exec $(docker ps -qf name=store) sh -c 'cd /data; ${script}'`
  const inUnit = await onAll(`! systemctl -q is-active ledger || { cd /var/lib/ledger; ${script}; }`)
  return [await hosts.on('web-1', inClaim), inUnit.join('')]
}

async function protect(): Promise<void> {
  storage = await startRestServer(hosts.lab.hostAddress)
  await flotilla(`volume enable-backups ${fleet.shareRepository(storage)}`)
  for (const volume of VOLUMES)
    snapshots.set(volume, await until(() => fleet.backUp(volume), { what: volume, ...SLOW }))
  receiver = await startReceiver(hosts.lab.hostAddress)
  await flotilla(`notify add test --url ${receiver.url} --after 30s`)
  // The controllers of 0.3.0 cannot start restic as a systemd service.
  await until(() => receiver.about(REPOSITORY).includes('problem'), { what: 'the failed retention', ...SLOW })
}

test.before(async () => {
  hosts = await openUpgradeHosts(['docker.io', ...PROTECTED_PACKAGES])
  fleet = new ServingFleet(hosts)
  await fleet.install('0.3.0', PROTECTED_PACKAGES)
  await fleet.startWireguard()
  await fleet.apply(STATEFUL)
  await until(async () => (await inVolumes('cat log')).join() === 'started,started', { what: 'the data', ...SLOW })
  await protect()
  await fleet.startLoad()
})
test.after(async () => {
  await fleet?.stopLoad()
  await receiver?.close()
  await storage?.[Symbol.asyncDispose]()
  await hosts?.[Symbol.asyncDispose]()
})

step('one command upgrades every host, and leaves the tunnels as they are', async () => {
  const tunnels = await readTunnels()
  const command = `dpkg-deb -x ${PACKAGES}/current.deb new && new/usr/bin/flotilla upgrade ${PACKAGES}/current.deb --soak 5s`
  await hosts.expect('s1', command, 0, /upgraded 4 of 4 hosts/)
  assert.equal(await hosts.versions(ALL), Array(4).fill(`${packageFile.version} installed`))
  assert.equal(await readTunnels(), tunnels)
  assert.equal(await fleet.countSessions(), Array(4).fill('3'))
})

step('the repository takes new backups, and its problem is resolved', async () => {
  await inVolumes('echo upgraded >>log')
  for (const volume of VOLUMES) assert.is.not(await fleet.backUp(volume), snapshots.get(volume))
  await flotilla('backups restic check --no-lock --read-data')
  await until(() => receiver.about(REPOSITORY).at(-1) === 'resolved', { what: 'the resolution', ...SLOW })
  await flotilla('status --check')
  await untilMatches(() => flotilla('status'), /no problems found/, SLOW)
})

step('no workload restarted, no request failed, and only the version skew was sent', async () => {
  await fleet.assertUndisturbed()
  assert.equal(await inVolumes('cat log'), Array(2).fill('started\nupgraded'))
  assert.equal(listOtherProblems(), [])
  await until(() => receiver.about(VERSIONS).at(-1) !== 'problem', { what: 'the end of the skew', ...SLOW })
})

step('the backups of 0.3.0 restore', async () => {
  for (const [volume, id] of snapshots) await flotilla(`volume restore ${volume} --snapshot ${id}`)
  const isRestored = async () => (await inVolumes('cat log')).every((log) => log === 'started\nstarted')
  await until(isRestored, { what: 'the data of the backups', ...SLOW })
})

step('the receiver gets a new problem', async () => {
  await fleet.apply(BROKEN)
  await until(() => receiver.about('unit/broken.service').includes('problem'), { what: 'the message', ...SLOW })
})

test.run()
