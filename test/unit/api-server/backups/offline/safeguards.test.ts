import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Safeguards } from '../../../../../api-server/backups/offline/safeguards.ts'
import { storeKey } from '../../../../../api-server/registry/entry.ts'
import { DNSName } from '../../../../../crds/dns/dns-name.ts'
import { BackupRepository, Machine, Unit, Upgrade, VolumeBackup, VolumeTransfer } from '../../../../../crds/index.ts'
import type { Kind } from '../../../../../crds/kind/kind.ts'
import { Lease, NODE_LEASES } from '../../../../../crds/kubernetes/lease.ts'

const test = suite('safeguards of a restore')

const createSafeguards = () => new Safeguards({ revision: 7n, storedFiles: [] }, undefined, new Date(0))

function restore(kind: Kind, object: object, safeguards = createSafeguards()) {
  const value = Buffer.from(JSON.stringify(object))
  const item = safeguards.apply({ key: storeKey(kind, undefined, 'default'), value, created: 1n, modified: 1n })
  return JSON.parse(item.value.toString())
}

test('the repository becomes read-only', () => {
  assert.equal(restore(BackupRepository, { spec: { url: 'original' } }).spec, { url: 'original', readOnly: true })
})

test('the servers stay stopped for the longest lease of a machine, but only for an exclusive Unit', () => {
  const safeguards = createSafeguards()
  for (const [namespace, leaseDurationSeconds] of Object.entries({ [NODE_LEASES]: 30, tenant: 9_000 })) {
    const value = Buffer.from(JSON.stringify({ spec: { leaseDurationSeconds } }))
    safeguards.apply({ key: storeKey(Lease, namespace, 'm1'), value, created: 1n, modified: 1n })
  }
  restore(Unit, { spec: { failover: 'none' } }, safeguards)
  assert.is(safeguards.minimumOutageMs, 0)
  restore(Unit, { spec: { failover: 'exclusive' } }, safeguards)
  assert.is(safeguards.minimumOutageMs, 30_000)
})

test('a DNS name belongs to the original fleet, and an earlier takeover is not repeated', () => {
  const metadata = { name: 'shop.test' }
  const name = {
    metadata,
    spec: { takeOverFrom: 'earlier' },
    status: { ownerID: 'original', addresses: ['203.0.113.1'] },
  }
  const safeguards = createSafeguards()
  assert.equal(restore(DNSName, name, safeguards), { metadata, spec: {}, status: { otherOwnerID: 'original' } })
  assert.equal([...safeguards.dnsNames], ['shop.test'])
})

test('unfinished work is canceled, except a transfer that is already switching', () => {
  const phaseAfter = (kind: Kind, phase?: string) => restore(kind, { status: phase && { phase } }).status.phase
  for (const phase of [undefined, 'Running']) assert.is(phaseAfter(VolumeBackup, phase), 'Failed')
  for (const phase of [undefined, 'Copying', 'Finishing']) assert.is(phaseAfter(VolumeTransfer, phase), 'Failed')
  for (const phase of ['Switching', 'Succeeded']) assert.is(phaseAfter(VolumeTransfer, phase), phase)
  assert.is(phaseAfter(VolumeBackup, 'Completed'), 'Completed')
})

test('only the first member decides the outcome of a group', () => {
  const status = { phase: 'Finishing', members: ['first', 'second'] }
  const phases = status.members.map((uid) => restore(VolumeTransfer, { metadata: { uid }, status }).status.phase)
  assert.equal(phases, ['Failed', 'Finishing'])
})

test('an unfinished upgrade is canceled', () => {
  const cancelAfter = (phase: string) => restore(Upgrade, { metadata: {}, spec: {}, status: { phase } }).spec.cancel
  assert.equal(['RollingOut', 'Incomplete', 'Complete'].map(cancelAfter), [true, true, undefined])
})

test('an unfinished removal does not resume', () => {
  const spec = { unschedulable: true, drain: { id: 'a', remove: true } }
  assert.is(restore(Machine, { spec }).status.drain.phase, 'Failed')
})

test.run()
