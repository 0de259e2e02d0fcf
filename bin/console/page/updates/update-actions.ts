/** Rollout actions, equivalent to the `flotilla update` commands. */

import type { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import { rollbackApproval } from '../../../../lib/domain/update/approvals.ts'
import { rebootLocksOf } from '../../../../lib/domain/update/reboot-locks.ts'
import { releaseOf } from '../../../../lib/domain/update/release.ts'
import { ROLLOUT_ACTIONS, type Step } from '../../../../lib/domain/update/rollout-actions.ts'
import type { Action } from '../components/actions.tsx'
import { patchWithRetry } from '../data/patch-with-retry.ts'

export const POLICIES = '/apis/flotilla.dev/v1/updatepolicies'

export function updateActions(policy: UpdatePolicy): Action[] {
  const { spec, status } = policy
  const { awaiting } = status ?? {}
  const { version } = releaseOf(policy) ?? {}
  const isGoingBack = version === undefined || spec.approvals?.includes(rollbackApproval(version))
  return [
    haltOrResume(policy),
    ...(awaiting && !spec.approvals?.includes(awaiting.approval)
      ? [action(policy, 'approve', 'Approve', `The rollout continues: ${awaiting.message}`)]
      : []),
    ...(isGoingBack
      ? []
      : [
          action(
            policy,
            'rollback',
            'Roll back',
            `The machines roll back from ${version}, each when it gets a reboot lock.`,
            true,
          ),
        ]),
  ]
}

export function haltOrResume(policy: UpdatePolicy): Action {
  if (policy.spec.paused) return action(policy, 'resume', 'Resume', 'Reboot locks are granted again.')
  return action(policy, 'pause', 'Halt', `No more reboot locks are granted. ${describeLockHolders(policy)}`)
}

function describeLockHolders(policy: UpdatePolicy): string {
  const { holders, grants } = rebootLocksOf(policy)
  const names = holders.map((holder) => grants.find((grant) => grant.holder === holder)?.machine ?? holder)
  return names.length === 0 ? 'No machine holds one now.' : `Reboots in progress will finish: ${names.join(', ')}.`
}

function action({ metadata: { name } }: UpdatePolicy, step: Step, title: string, effect: string, isDangerous = false) {
  return {
    title,
    targetName: name,
    effect,
    isDangerous,
    permission: { verb: 'patch', group: 'flotilla.dev', resource: 'updatepolicies', name },
    run: () =>
      patchWithRetry<UpdatePolicy>(
        `${POLICIES}/${encodeURIComponent(name)}`,
        (now) => ROLLOUT_ACTIONS[step](now).patch,
      ),
  }
}
