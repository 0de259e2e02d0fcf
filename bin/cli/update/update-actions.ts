/** `flotilla update pause|resume|approve|rollback` and `flotilla reboot`: record requests for the update controller. */

import { REBOOT_REQUEST } from '../../../crds/keys/machines.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { MACHINES, UPDATE_POLICIES } from '../../../lib/client/resources.ts'
import { describeManualReboot, findUpdatePolicy } from '../../../lib/domain/diagnosis/update.ts'
import { patchWithRetry, readObject } from '../../../lib/domain/operations/client/objects.ts'
import { wantsReboot } from '../../../lib/domain/update/reboot-locks.ts'
import { type PlannedPatch, ROLLOUT_ACTIONS, type Step } from '../../../lib/domain/update/rollout-actions.ts'
import type { Session } from '../client/session.ts'
import { machineNameOf } from '../machines/drain.ts'
import { allPolicies, NO_POLICY, namedPolicies, type Policy } from './update-policies.ts'

export async function runRolloutAction(session: Session, step: Step, words: readonly string[]): Promise<void> {
  const policies = await namedPolicies(session, words)
  if (policies.length === 0) throw new Error(NO_POLICY)
  if (words.length === 0 && step !== 'pause' && policies.length > 1)
    throw new Error(`specify a policy: ${policies.map(({ metadata }) => metadata.name).join(', ')}`)
  for (const { metadata } of policies) {
    const { name } = metadata
    const { message: result } = await patchWithRetry(session, UPDATE_POLICIES, name, ROLLOUT_ACTIONS[step])
    await session.out.line(`updatepolicy/${name} ${result}`)
    if (step !== 'pause' && step !== 'resume') await warnIfPaused(session, name)
  }
}

async function warnIfPaused({ api, signal, out }: Session, name: string): Promise<void> {
  const { spec } = await readObject(api, UPDATE_POLICIES, name, { signal })
  if (spec.paused) out.note(`the policy is paused: flotilla update resume ${name}`)
}

export async function reboot(session: Session, words: readonly string[]): Promise<void> {
  const policies = await allPolicies(session)
  for (const name of words.map(machineNameOf)) {
    const { message: result } = await patchWithRetry(session, MACHINES, name, (machine) =>
      createRebootPatch(machine, policies),
    )
    await session.out.line(`machine/${name} ${result}`)
  }
}

function createRebootPatch(machine: Readonly<Machine>, policies: readonly Policy[]): PlannedPatch {
  const { name } = machine.metadata
  const policy = findUpdatePolicy(machine, policies)
  const remedy =
    policies.length === 0 ? 'create one with "flotilla update window 02:00"' : "extend a policy's machineSelector"
  if (policy === undefined)
    throw new Error(
      `no UpdatePolicy selects ${name}, so it cannot get a reboot lock; ${remedy}, or reboot it now: ${describeManualReboot(name)}`,
    )
  const { bootID } = machine.status ?? {}
  if (bootID === undefined) throw new Error(`the agent on ${name} has not reported its boot ID yet`)
  const result = `will reboot when updatepolicy/${policy.metadata.name} grants it a reboot lock; for details: flotilla why machine/${name}`
  return wantsReboot(machine)
    ? { message: result }
    : { patch: { metadata: { annotations: { [REBOOT_REQUEST]: bootID } } }, message: result }
}
