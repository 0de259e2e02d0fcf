/** The two authentication methods of the API benchmarks, and the less favorable of their ratios. */
import type { Figure } from '../harness/figure.ts'
import { median } from '../harness/statistics.ts'

export const METHODS = ['certificate', 'token'] as const
export type Method = (typeof METHODS)[number]

/** Alternates the order, so that neither method always meets the warmer or the fuller server. */
export const methodsInRound = (round: number) => (round % 2 === 0 ? METHODS : METHODS.toReversed())

export const AUTHENTICATION_NOTE =
  'ConfigMaps over TLS. Tokens: a ServiceAccount with cluster-admin for Flotilla, a static system:masters token for kube-apiserver'

export const withMethod = (what: string, method: Method) => `${what} (${method})`

/** Adds, for each ratio with a target, the one of the two methods that is further from it. */
export function withLessFavorable(figures: readonly Figure[]): Figure[] {
  const worst = new Map<string, Figure>()
  const score = ({ runs, bar }: Figure) => median(runs) * (bar?.at === 'most' ? -1 : 1)
  for (const figure of figures.filter(({ bar }) => bar)) {
    const what = METHODS.reduce((text, method) => text.replace(`(${method})`, '(less favorable)'), figure.what)
    const other = worst.get(what)
    if (!other || score(figure) < score(other)) worst.set(what, { ...figure, what })
  }
  return [...worst.values(), ...figures.map(({ bar: _, ...figure }) => figure)]
}
