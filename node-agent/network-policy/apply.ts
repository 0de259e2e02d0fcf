/** Applies the policies, so that one that nft rejects fails closed and does not keep the others from being enforced. */
import { limiter } from '../../lib/async/limiter.ts'
import { findRejected } from '../find-rejected.ts'
import { type PolicySnapshot, plan, type Rules } from './plan.ts'
import { checkRules, type PolicyTable } from './table.ts'

export type Policy = PolicySnapshot['policies'][number]

/** The returned function resolves with the rules that are in force. A rejected policy is tried again when it changes. */
export function createPolicyApplier(
  table: PolicyTable,
  onRejected: (policy: Policy, cause: string) => void,
): (snapshot: PolicySnapshot) => Promise<Rules | undefined> {
  const serialize = limiter(1)
  const rejected = new WeakSet<Policy>()
  /** The last plan, memoized by its input. */
  let last: { readonly snapshot: PolicySnapshot; readonly rules: Rules | undefined } | undefined

  async function apply(snapshot: PolicySnapshot): Promise<Rules | undefined> {
    if (last?.snapshot !== snapshot) last = { snapshot, rules: plan(snapshot, (policy) => rejected.has(policy)) }
    await table.sync(last.rules)
    return last.rules
  }

  async function applyWithoutCulprits(snapshot: PolicySnapshot, error: unknown): Promise<Rules | undefined> {
    const suspects = snapshot.policies.filter((policy) => !rejected.has(policy))
    const culprits = await findRejected(suspects, async (tried) => {
      const rules = plan(snapshot, (policy) => !tried.includes(policy))
      return rules && checkRules(rules)
    })
    if (culprits.size === 0) throw error
    for (const [policy, cause] of culprits) {
      rejected.add(policy)
      onRejected(policy, cause)
    }
    last = undefined
    return apply(snapshot)
  }

  return (snapshot) => serialize(() => apply(snapshot).catch((error: unknown) => applyWithoutCulprits(snapshot, error)))
}
