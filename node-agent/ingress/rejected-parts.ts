/** Finds the parts of a plan that HAProxy rejects, with dry runs: its errors do not always name a line or a route. */
import { findRejected } from '../find-rejected.ts'
import { type Backend, canaryId, NOT_FOUND, type ProxyPlan, patternId } from './plan.ts'

interface Part extends Partial<Pick<ProxyPlan, 'backends' | 'regexHosts' | 'canaries' | 'certificates'>> {
  readonly id: string
}

/** Resolves with IDs for `PlanInput.rejected`. `check` resolves with HAProxy's error, if there is one. */
export async function findRejectedParts(
  plan: ProxyPlan,
  check: (plan: ProxyPlan) => Promise<string | undefined>,
): Promise<string[]> {
  const rejected = await findRejected(splitPlan(plan), (parts) => check(reducePlan(plan, parts)))
  return [...rejected.keys()].map(({ id }) => id)
}

function splitPlan({ backends, regexHosts, canaries, certificates }: ProxyPlan): Part[] {
  const patterns = regexHosts.flatMap((host) =>
    host.entries.map(({ pattern }): Part => {
      const entries = [{ pattern, yieldsTo: [], target: NOT_FOUND }]
      return { id: patternId(pattern), regexHosts: [{ ...host, entries }] }
    }),
  )
  return [
    ...patterns,
    ...backends.map((backend) => ({ id: backend.name, backends: [backend] })),
    ...canaries.map((canary) => ({ id: canaryId(canary.choices), canaries: [canary] })),
    ...certificates.map((certificate) => ({ id: certificate.id, certificates: [certificate] })),
  ]
}

/** A plan with only `parts`, the sections that they use, and empty backends for their canaries to refer to. */
function reducePlan(plan: ProxyPlan, parts: readonly Part[]): ProxyPlan {
  const backends = parts.flatMap((part) => part.backends ?? [])
  const canaries = parts.flatMap((part) => part.canaries ?? [])
  const missing = new Set(canaries.flatMap(({ choices }) => choices.map(([, backend]) => backend)))
  for (const { name } of backends) missing.delete(name)
  const rules = backends.flatMap((backend) => backend.rules).join('\n')
  const isUsed = (section: string): boolean => {
    const [, name = ''] = section.trimStart().split(/\s/, 2)
    return rules.includes(name)
  }
  return {
    ...plan,
    matches: [],
    backends: [...backends, ...[...missing].map(emptyBackend)],
    sections: plan.sections.filter(isUsed),
    canaries,
    regexHosts: parts.flatMap((part) => part.regexHosts ?? []),
    certificates: parts.flatMap((part) => part.certificates ?? []),
  }
}

function emptyBackend(name: string): Backend {
  return { name, settings: {}, rules: [], servers: new Map(), serverKind: '' }
}
