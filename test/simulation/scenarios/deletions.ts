/** Deleted data stays for seven days, and for as long as it is reported. */

import assert from 'node:assert/strict'
import { DataCopy, Namespace, PersistentVolume, PersistentVolumeClaim, RoleBinding } from '../../../crds/index.ts'
import { SCRATCH } from '../../../crds/keys/volumes.ts'
import { NAMESPACE } from '../operator/manifests.ts'
import type { Operator } from '../operator/operator.ts'
import { ClaimWorkload } from '../operator/stateful.ts'
import { specPatch } from '../operator/user.ts'
import { discard, expire, listRecords, revert, waitForKeptCopy, waitForUndoPeriod } from '../operator/volumes.ts'
import { eventually } from '../operator/waits.ts'
import { elapse } from '../runtime/kernel.ts'
import { expectRunning, expectStored, startOnFirstMachine, stop, writeLabel } from './contents.ts'
import { expectNoProblem, expectProblem, waitForCurrentCopy } from './reports.ts'
import type { Scenario } from './scenario.ts'

const OBSERVATION_MS = 90_000
const DAY_MS = 86_400_000

async function deleteStopped(workload: ClaimWorkload): Promise<void> {
  await stop(workload)
  await workload.deleteClaim()
  const { admin } = workload.operator
  await eventually('the deletion of the volume', async () => (await admin.list(PersistentVolume)).items.length === 0)
}

/** The workload has continued elsewhere, or has ended, so the invariant must let these rows go. */
function giveUpRows({ operator, name }: ClaimWorkload): void {
  operator.fleet.data.historyOf(name).protectedRows.clear()
}

async function undoDeletion(operator: Operator): Promise<void> {
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await deleteStopped(workload)
  await expire(workload, await waitForKeptCopy(workload))
  await operator.fleet.skipDays(6.9)
  await elapse(OBSERVATION_MS)
  await revert(workload)
  await workload.scale(1)
  await expectRunning(workload, 'm1: old')

  // The second deletion has its own seven days.
  await deleteStopped(workload)
  await operator.fleet.skipDays(6.9)
  await elapse(OBSERVATION_MS)
  await expectStored(workload, 'm1: old')
  giveUpRows(workload)
  await operator.fleet.skipDays(0.2)
  await expectStored(workload)
  await eventually('the end of the record', async () => (await listRecords(workload)).length === 0)
}

async function discardByName(operator: Operator): Promise<void> {
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await deleteStopped(workload)
  const kept = await waitForKeptCopy(workload)
  assert.equal(await discard(workload, kept, 'IfSafe'), 'refused')
  giveUpRows(workload)
  assert.equal(await discard(workload, kept, 'Force'), 'discarded')
  await expectStored(workload)
}

async function deleteScratch(operator: Operator): Promise<void> {
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  const body = { metadata: { annotations: { [SCRATCH]: 'true' } } }
  await operator.tenant.patch(PersistentVolumeClaim, workload.name, { namespace: NAMESPACE, type: 'merge', body })
  await workload.deleteClaim()
  operator.fleet.data.ignore(workload.name)
  await workload.delete()
  workload.replicas = 0
  await expectStored(workload)
  await eventually('the end of the record', async () => (await listRecords(workload)).length === 0)
}

/** Of a claim that is recreated three times, the first and the latest loss are reported and stay. */
async function keepWhileReported(operator: Operator): Promise<void> {
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await operator.cordon('m2')
  for (const label of ['second', 'third', 'fourth']) {
    await workload.recreateClaim()
    await expectRunning(workload, 'm1: empty')
    await writeLabel(workload, label)
  }
  await expectProblem(workload)
  await elapse(OBSERVATION_MS)
  giveUpRows(workload)
  await operator.fleet.skipDays(20)
  await expectStored(workload, 'm1: old', 'm1: third', 'm1: fourth')
  await expectProblem(workload)

  // The problem ends with the claim, and the seven days begin then.
  await stop(workload)
  await workload.deleteClaim()
  await expectNoProblem(workload)
  await elapse(OBSERVATION_MS)
  await operator.fleet.skipDays(6.9)
  await elapse(OBSERVATION_MS)
  await expectStored(workload, 'm1: old', 'm1: third', 'm1: fourth')
}

/** The namespace is deleted, and is recreated while the copy's machine is down. */
async function recreateNamespace(operator: Operator): Promise<void> {
  const { admin, fleet } = operator
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await deleteStopped(workload)
  const { name } = (await waitForUndoPeriod(workload)).metadata
  const keepUntil = new Date(Date.now() + 20 * DAY_MS).toISOString()
  await admin.patch(DataCopy, name, specPatch({ keepUntil }, NAMESPACE))
  await elapse(5_000)
  const { items: bindings } = await admin.list(RoleBinding, { namespace: NAMESPACE })
  await admin.delete(Namespace, NAMESPACE)
  await elapse(OBSERVATION_MS)
  await fleet.skipDays(10)
  await elapse(OBSERVATION_MS)

  fleet.host('m1').powerOff()
  await admin.create(Namespace, { metadata: { name: NAMESPACE } })
  for (const { metadata, roleRef, subjects } of bindings)
    await admin.create(RoleBinding, { metadata: { name: metadata.name, namespace: NAMESPACE }, roleRef, subjects })
  await elapse(OBSERVATION_MS)
  fleet.data.historyOf(workload.name).allowedRewinds += 1
  await workload.scale(1)
  await expectRunning(workload, 'm2: empty')
  fleet.host('m1').powerOn()
  await elapse(OBSERVATION_MS)
  await expectStored(workload, 'm1: old', 'm2: empty')
}

/** An administrator tidies up the volume that a claim has left when it was deleted in use. */
async function deleteReleasedVolume(operator: Operator): Promise<void> {
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await workload.deleteClaim()
  await workload.delete()
  workload.replicas = 0
  await operator.admin.delete(PersistentVolume, (await waitForUndoPeriod(workload)).metadata.name)
  await elapse(OBSERVATION_MS)
  await expectStored(workload, 'm1: old')
  giveUpRows(workload)
  await operator.fleet.skipDays(8)
  await expectStored(workload)
}

/** The machine sees neither the release nor the deletion of the volume. */
async function deleteRetainedVolume(operator: Operator): Promise<void> {
  const { admin, fleet } = operator
  const workload = new ClaimWorkload(operator)
  await startOnFirstMachine(workload)
  await stop(workload)
  const { metadata } = await waitForCurrentCopy(workload, 'Present')
  const body = { spec: { persistentVolumeReclaimPolicy: 'Retain' } }
  await admin.patch(PersistentVolume, metadata.name, { type: 'merge', body })
  const { agent } = fleet.host('m1')
  agent.stop()
  await workload.deleteClaim()
  await waitForKeptCopy(workload)
  await admin.delete(PersistentVolume, metadata.name)
  await elapse(OBSERVATION_MS)
  agent.start()
  await elapse(OBSERVATION_MS)
  assert.equal((await waitForKeptCopy(workload)).status?.reason, 'OwnerDeleted')
  await expectNoProblem(workload)
  await fleet.skipDays(8)
  await elapse(OBSERVATION_MS)
  await revert(workload)
  await workload.scale(1)
  await expectRunning(workload, 'm1: old')
}

export const DELETION_SCENARIOS: readonly Scenario[] = [
  { name: 'deletions/undo', play: undoDeletion },
  { name: 'deletions/discard', play: discardByName },
  { name: 'deletions/scratch', play: deleteScratch },
  { name: 'deletions/namespace', play: recreateNamespace },
  { name: 'deletions/released-volume', play: deleteReleasedVolume },
  { name: 'deletions/retained-volume', play: deleteRetainedVolume },
  { name: 'deletions/reported', play: keepWhileReported },
]
