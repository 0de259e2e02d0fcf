/** The policy patches for `flotilla update pause|resume|approve|rollback`. */

import type { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { rollbackApproval } from './approvals.ts'
import { releaseOf } from './release.ts'

export type Step = 'pause' | 'resume' | 'approve' | 'rollback'

export interface PlannedPatch {
  /** A merge patch; absent if nothing needs to change. */
  readonly patch?: object
  readonly message: string
}

export const ROLLOUT_ACTIONS: Readonly<Record<Step, (policy: Readonly<UpdatePolicy>) => PlannedPatch>> = {
  pause: ({ spec }) =>
    spec.paused
      ? { message: 'was paused already' }
      : { patch: { spec: { paused: true } }, message: 'paused: no more reboot locks are granted' },
  resume: ({ spec }) =>
    spec.paused ? { patch: { spec: { paused: false } }, message: 'resumed' } : { message: 'was not paused' },
  approve: ({ spec, status }) => {
    const { awaiting } = status ?? {}
    if (awaiting === undefined || spec.approvals?.includes(awaiting.approval))
      return { message: 'is not waiting for approval' }
    return { ...approving(spec, awaiting.approval), message: `approved: ${awaiting.message}` }
  },
  rollback: (policy) => {
    const { metadata, spec } = policy
    const release = releaseOf(policy)
    if (release === undefined)
      throw new Error(`updatepolicy/${metadata.name} has no spec.release: package updates cannot be rolled back`)
    const { version } = release
    const word = rollbackApproval(version)
    if (spec.approvals?.includes(word)) return { message: `is already rolling back from ${version}` }
    return { ...approving(spec, word), message: `is rolling back from ${version} as reboot locks become free` }
  },
}

const approving = ({ approvals = [] }: UpdatePolicy['spec'], word: string) => ({
  patch: { spec: { approvals: [...approvals, word] } },
})
