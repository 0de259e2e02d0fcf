/** Judges the availability of the replicated applications. */
import { scaledTimeout } from '../../../../lib/time/timeouts.ts'
import { type Finding, groupBy, requireSome } from '../../evidence.ts'
import { isStore, SHOP } from '../applications.ts'
import { type Evidence, formatTime, type HttpResult, isDuringStop, overlaps } from '../evidence.ts'

type Requests = Pick<Evidence, 'requests' | 'steps' | 'stops'>

/** The shop's own response to an error of its database. Any other error is that of a proxy or its host. */
const DATABASE_ERROR = /^status 500/
/** A planned change of the primary must not take longer than the manual allows for its loss. */
const SWITCHOVER_MS = 30_000

function isSwitchover({ application, error = '', toMs }: HttpResult, requests: readonly HttpResult[]): boolean {
  if (application !== SHOP || !DATABASE_ERROR.test(error)) return false
  const next = requests.find((one) => one.application === SHOP && one.error === undefined && one.fromMs >= toMs)
  return next !== undefined && next.fromMs - toMs <= scaledTimeout(SWITCHOVER_MS)
}

/** A step lasts until the fleet has settled. Nothing excuses a name that does not resolve. */
function isExcused(request: HttpResult, { requests, steps, stops }: Requests): boolean {
  if (request.host === undefined) return false
  if (isDuringStop(request, stops)) return true
  return steps
    .filter((step) => overlaps(step, request))
    .some(({ hasCrash, hasEvictions }) => hasCrash || (hasEvictions && isSwitchover(request, requests)))
}

export function judgeRequests(evidence: Requests): Finding {
  const { requests, steps } = evidence
  const judged = requests.filter((request) => !isStore(request.application) && !isExcused(request, evidence))
  const describe = (request: HttpResult): string => {
    const step = steps.findLast(({ fromMs }) => fromMs <= request.toMs)
    return `${request.application} in step ${step?.number} (${step?.name})`
  }
  const failed = judged.filter(({ error }) => error !== undefined)
  const problems = [...groupBy(failed, describe)].map(([subject, all]) => {
    const { fromMs, host = 'DNS', error } = all[0] as HttpResult
    return `${all.length} requests to ${subject} failed, first at ${formatTime(fromMs)} through ${host}: ${error}`
  })
  return {
    summary: `${judged.length} requests to replicated applications outside crashes, of which ${failed.length} failed`,
    problems: [...requireSome(judged.length, 'requests'), ...problems],
  }
}
