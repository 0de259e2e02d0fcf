/** A canary Ingress has no routes of its own. It takes some requests from the same routes of another Ingress. */
import { anchored, compilePattern, PATTERN_SYNTAX } from '../pattern.ts'
import { hex, when, word } from '../syntax.ts'
import { BOOLEAN, COUNT, matching, NAME, oneOf, option, ROUTING, type Values } from './option.ts'

export const CANARY_OPTIONS = {
  isCanary: option('canary', BOOLEAN, { ...ROUTING, fallback: true }),
  canaryHeader: option('canary-by-header', NAME, ROUTING),
  canaryValue: option('canary-by-header-value', matching('at most 256 characters', /^.{1,256}$/), ROUTING),
  canaryPattern: option('canary-by-header-pattern', [PATTERN_SYNTAX, compilePattern], ROUTING),
  canaryCookie: option('canary-by-cookie', NAME, ROUTING),
  canaryWeight: option('canary-weight', COUNT, ROUTING),
  canaryTotal: option('canary-weight-total', COUNT, ROUTING),
  canaryAffinity: option('affinity-canary-behavior', oneOf('sticky', 'legacy')),
}

/** Bounds the time of a match, together with its limit of steps. */
const MAX_MATCHED_BYTES = 1_024

/**
 * Returns conditions in order of precedence, each with the backend that it selects. `cookie` is the name of the affinity
 * cookie, if there is one.
 */
export function canaryChoices(
  settings: Values<typeof CANARY_OPTIONS>,
  { main, canary, cookie }: { readonly main: string; readonly canary: string; readonly cookie: string | undefined },
): (readonly [condition: string, backend: string])[] {
  const { canaryHeader, canaryValue, canaryPattern, canaryCookie, canaryWeight = 0, canaryTotal = 100 } = settings
  const header = `req.fhdr(${canaryHeader},1)`
  const either = (test: string, [yes, no] = ['always', 'never']) =>
    [
      [`{ ${test} ${yes} }`, canary],
      [`{ ${test} ${no} }`, main],
    ] as const
  const matches = canaryValue
    ? [`{ ${header},hex -m str ${hex(canaryValue)} }`]
    : when(
        canaryPattern,
        `{ ${header} -m len le ${MAX_MATCHED_BYTES} } { ${header} -m reg ${word(anchored(`.*?(?:${canaryPattern?.source})`))} }`,
      )
  const byHeader = matches.length > 0 ? matches.map((test) => [test, canary] as const) : either(`${header} -m str`)
  return [
    [`{ nbsrv(${canary}) eq 0 }`, main],
    ...(cookie && settings.canaryAffinity !== 'legacy'
      ? either(`req.cook(${cookie}) -m beg`, ['canary-', 'main-'])
      : []),
    ...(canaryHeader ? byHeader : []),
    ...(canaryCookie ? either(`req.cook(${canaryCookie}) -m str`) : []),
    [`{ rand(${canaryTotal || 100}) lt ${canaryWeight} }`, canary],
    ['', main],
  ]
}
