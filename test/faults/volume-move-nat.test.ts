// deadline: 280 s
/** Moves a volume between two agents behind separate NAT routers, so that both ends of the copy are unreachable. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { directoryFor } from '../../controllers/persistent-volumes/plan.ts'
import { PersistentVolume, VolumeTransfer } from '../../crds/index.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { startControlPlane } from '../support/api/control-plane.ts'
import { claimWorkloads } from '../support/lab/claim-workloads.ts'
import { createHostBehindNat } from '../support/lab/network-hosts.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../support/lab/own-namespaces.ts'
import { startJoinedAgent, waitForReachability } from '../support/processes/joined-agent.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

moveToOwnNetwork()
const test = suiteOf('moving a volume behind NAT', {
  needs: [...NAMESPACE_REQUIREMENTS, 'nftables', 'conntrack', 'rsync'],
})
const IN_DEFAULT = { namespace: 'default' }
const SLOW = { timeoutMs: 180_000 }
const closers: (() => unknown)[] = []

test.after(async () => {
  for (const close of closers.toReversed()) await close()
})

test('the data arrives unchanged through the tunnel of its source', async () => {
  const hosts = { home: await createHostBehindNat('198.51.100.1'), shop: await createHostBehindNat('198.51.100.2') }
  for (const host of Object.values(hosts)) closers.push(() => host[Symbol.asyncDispose]())
  const plane = await startControlPlane({ listen: '0.0.0.0:6443', store: 'embedded' })
  closers.push(() => plane[Symbol.asyncDispose]())
  const { admin } = plane
  const root = tempDir()
  const pathOf = (machine: string, volume: string) => join(root, machine, 'agent', 'volumes', volume)
  const access = { kubeconfig: plane.kubeconfig, server: '198.51.100.254:6443' }
  for (const [name, { before }] of Object.entries(hosts)) {
    const agent = await startJoinedAgent(name, { ...access, before, dataDir: join(root, name) })
    closers.push(() => agent.stop())
    await waitForReachability(admin, name, 'Tunneled')
  }

  const sh = (directory: string, script: string) => runOrThrow('sh', ['-ec', `cd "$0"; ${script}`, directory], SLOW)
  mkdirSync(pathOf('home', 'pvc-first'), { recursive: true })
  const checksum = await sh(pathOf('home', 'pvc-first'), 'head -c 128M /dev/urandom >file; md5sum file')
  const { createClaim, locate } = claimWorkloads(admin)
  const directory = { name: 'pvc-first', machine: 'home', state: 'Created', reclaimPolicy: 'Delete' } as const
  await admin.create(PersistentVolume, directoryFor(await createClaim('data'), directory))
  await until(() => locate('data'), { what: 'the claim is bound', ...SLOW })

  const spec = { claimName: 'data', machineName: 'shop' }
  await admin.create(VolumeTransfer, { metadata: { name: 'move' }, spec }, IN_DEFAULT)
  const hasSettled = async () => {
    const { status } = await admin.get(VolumeTransfer, 'move', IN_DEFAULT)
    return (status?.phase === 'Failed' || (await locate('data')).machine === 'shop') && status
  }
  const { message } = await until(hasSettled, { what: 'the move', ...SLOW })
  const { machine, volumeName } = await locate('data')
  assert.is(machine, 'shop', message)
  assert.is(await sh(pathOf('shop', volumeName), 'md5sum file'), checksum)
})

test.run()
