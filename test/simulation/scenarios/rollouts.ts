/**
 * A release ends wholly on the new version or wholly on the old one, whichever write a crash follows. Nothing follows
 * its Rollout, so each run is also that of a killed command.
 */
import assert from 'node:assert/strict'
import { ConfigMap, Deployment, Job, Lease, Rollout, StatefulSet } from '../../../crds/index.ts'
import type { RolloutSpec } from '../../../crds/rollout/rollout.ts'
import { objectPath } from '../../../lib/client/client.ts'
import { LOCK_NAME } from '../../../lib/domain/compose/names.ts'
import { podSpec } from '../../../lib/domain/operations/compose/state.ts'
import { isFinished, type LogPage, type RolloutPhase } from '../../../lib/domain/rollouts/state.ts'
import type { Fleet } from '../fleet/fleet.ts'
import { awaitConvergence } from '../invariants/convergence.ts'
import { NAMESPACE } from '../operator/manifests.ts'
import type { Operator } from '../operator/operator.ts'
import { COMPOSE, HAND_WRITTEN, type Project, type Version } from '../operator/releases.ts'
import { specPatch } from '../operator/user.ts'
import { eventually } from '../operator/waits.ts'
import type { Victim } from '../protocol.ts'
import { kernel } from '../runtime/kernel.ts'
import type { Scenario } from './scenario.ts'

interface Case extends Pick<RolloutSpec, 'onFailure'> {
  readonly name: string
  readonly project: Project
  readonly isBad: boolean
}

const CASES: readonly Case[] = [
  { name: 'steps/good', project: HAND_WRITTEN, isBad: false },
  { name: 'steps/bad', project: HAND_WRITTEN, isBad: true },
  { name: 'compose/good', project: COMPOSE, isBad: false },
  { name: 'compose/bad', project: COMPOSE, isBad: true },
  { name: 'compose/keep', project: COMPOSE, isBad: false, onFailure: 'Keep' },
]

const CRASHES: readonly Victim[] = ['controllers', 'server', 'leader']
const IN_NAMESPACE = { namespace: NAMESPACE }
const MIN_READY = '1s'
/** A bad release waits for all of it. It is long enough for `web` to start. */
const BAD_TIMEOUT = '8s'

/** Resolves with the final phase, once the controller has released the Rollout. */
async function runRollout({ tenant, admin }: Operator, name: string, spec: RolloutSpec): Promise<RolloutPhase> {
  await tenant.create(Rollout, { metadata: { name, ...IN_NAMESPACE }, spec: { ...spec, minReady: MIN_READY } })
  const phase = await eventually(`the end of rollout/${name}`, async () => {
    const rollout = await admin.get(Rollout, name, IN_NAMESPACE)
    return isFinished(rollout) && rollout.spec.sealedPlan === undefined && rollout.status?.phase
  })
  const path = objectPath(Rollout, name, { ...IN_NAMESPACE, subresource: 'log' })
  const { entries } = await tenant.request<LogPage>('GET', path, { query: { from: '0' } })
  for (const { text } of entries) kernel.record(`log of rollout/${name}: ${text.trimEnd()}`)
  return phase
}

/** A crash does not fail a good release. A cancellation does, unless it comes too late. */
function listAllowedPhases({ crashed }: Fleet, isBad: boolean): RolloutPhase[] {
  const phase = isBad ? 'Reverted' : 'Succeeded'
  return crashed.includes('terminal') ? [phase, 'Reverted', 'Rejected'] : [phase]
}

async function listObjects({ admin }: Operator): Promise<string[]> {
  const found: string[] = []
  for (const kind of [Deployment, StatefulSet, Job])
    for (const object of (await admin.list(kind, IN_NAMESPACE)).items) {
      const version = podSpec(object).containers[0]?.image?.split(':')[1]
      found.push(`${kind.kind}/${object.metadata.name} ${object.metadata.deletionTimestamp ? 'deleted' : version}`)
    }
  for (const { metadata, data } of (await admin.list(ConfigMap, IN_NAMESPACE)).items)
    if (data?.version) found.push(`ConfigMap/${metadata.name} ${data.version}`)
  return found.sort()
}

function listProcesses({ hosts }: Fleet): string[] {
  const tasks = hosts.flatMap((host) => [...host.tasks])
  return tasks
    .map(({ spec, state }) => `${spec.workload}:${spec.version}${state === 'ready' ? '' : ` ${state}`}`)
    .sort()
}

/** No migration runs twice, and no `web` starts before the migration of its version has completed. */
function checkMigration({ startedTasks }: Fleet, version: Version): void {
  const listStarts = (workload: string) =>
    startedTasks.filter(({ spec }) => spec.workload === workload && spec.version === String(version))
  const migrations = listStarts('migrate')
  assert.ok(migrations.length <= 1, `the migration of version ${version} has run ${migrations.length} times`)
  const migratedMs = migrations[0]?.completedMs ?? Number.POSITIVE_INFINITY
  const isOrdered = listStarts('web').every(({ startedMs }) => startedMs >= migratedMs)
  assert.ok(isOrdered, `version ${version} of web has started before its migration has completed`)
}

async function release(operator: Operator, { project, isBad, onFailure }: Case, beginSweep: () => void): Promise<void> {
  const { fleet, admin, tenant } = operator
  assert.equal(await runRollout(operator, 'old', await project.plan({ version: 1, isBad: false })), 'Succeeded')
  const spec = { ...(await project.plan({ version: 2, isBad })), onFailure, timeout: isBad ? BAD_TIMEOUT : undefined }
  fleet.onHangUp = () => tenant.patch(Rollout, 'new', specPatch({ canceled: true }, NAMESPACE))
  beginSweep()
  const phase = await runRollout(operator, 'new', spec)
  await awaitConvergence(operator)

  const version = phase === 'Succeeded' ? 2 : 1
  const found = { objects: await listObjects(operator), processes: listProcesses(fleet) }
  const expected = { objects: project.objects[version], processes: project.processes[version] }
  assert.deepEqual(found, expected, `the phase is ${phase}, and the project has ${JSON.stringify(found)}`)
  assert.ok(listAllowedPhases(fleet, isBad).includes(phase), `the phase is ${phase}`)
  checkMigration(fleet, 1)
  checkMigration(fleet, 2)
  const { items: leases } = await admin.list(Lease, IN_NAMESPACE)
  assert.ok(!leases.some(({ metadata }) => metadata.name === LOCK_NAME), 'the project is still locked')
}

export const ROLLOUT_SWEEPS: readonly Scenario[] = CASES.map((each) => ({
  name: `sweep/rollout/${each.name}`,
  // Only an atomic apply is canceled when its terminal hangs up.
  victims: each.onFailure === 'Keep' ? CRASHES : [...CRASHES, 'terminal'],
  machineCount: 1,
  play: (operator, beginSweep) => release(operator, each, beginSweep),
}))
