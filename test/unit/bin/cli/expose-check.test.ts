/** How `flotilla expose` judges the proxies' checks. The fault tests cover the checks themselves. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Session } from '../../../../bin/cli/client/session.ts'
import { checkExposure } from '../../../../bin/cli/ingress/expose-check.ts'
import type { Target } from '../../../../bin/cli/ingress/expose-target.ts'
import { hasWorsened, measureReach } from '../../../../bin/cli/ingress/proxy-checks.ts'
import { DIAGNOSIS_PATH } from '../../../../lib/domain/diagnosis/report.ts'
import { FLEET_INFO_PATH } from '../../../../lib/domain/server-api/fleet-info.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'

const test = suite('the check of expose')
const TARGET = { namespace: 'default', reference: 'deployment/web', port: 8080 } as Target

/** The proxy has the route, but the Service has no endpoint because of `object`. */
async function expose(object: { readonly kind: string; readonly name: string }, message: string) {
  const cause = { object: { ...object, group: '', namespace: 'default' }, reason: 'Test', message }
  const responses = new Map<string, object>([
    [FLEET_INFO_PATH, { features: ['IngressChecks'] }],
    [DIAGNOSIS_PATH, { assessments: [{ health: 'failed', tone: 'bad', cause, next: [] }] }],
  ])
  let checks = 0
  const request = async (_: string, path: string) => {
    if (responses.has(path)) return { value: responses.get(path) }
    checks++
    return { value: { proxies: [{ machine: 'm1', state: 'Checked', generation: 1, endpoints: [] }] } }
  }
  const warnings: string[] = []
  const out = { warn: (text: string) => warnings.push(text), note: () => undefined }
  const session = { api: { request }, out, signal: new AbortController().signal } as unknown as Session
  const failure = await checkExposure(session, 'web', TARGET, 1_000).catch(errorMessage)
  return { failure, warnings, checks }
}

test('a workload that cannot start yet is a warning with its cause, and is not awaited', async () => {
  const { failure, warnings, checks } = await expose({ kind: 'Pod', name: 'web-1' }, 'the Secret db is missing')
  assert.is(failure, undefined)
  assert.match(warnings.join('\n'), /503 until deployment\/web is ready[\s\S]*web-1: the Secret db is missing/)
  assert.is(checks, 1)
})

test('a Service that does not lead to the running workload is a failure', async () => {
  const { failure } = await expose({ kind: 'Service', name: 'web' }, 'no pod has the port')
  assert.match(failure ?? '', /is not served by every proxy[\s\S]*no pod has the port/)
})

/** One proxy for each argument, with the answers of its endpoints. */
function reachOf(...answers: readonly (readonly ('open' | 'refused')[])[]) {
  const endpointsOf = (index: number) =>
    (answers[index] ?? []).map((answer) => ({ service: 'web', address: '10.0.0.1', port: 8080, answer }))
  return measureReach(
    answers.map((_, index) => ({ machine: `m${index}`, state: 'Checked', endpoints: endpointsOf(index) })),
  )
}

test('only a change that makes a proxy worse is reverted', () => {
  const before = reachOf(['open', 'open'], ['refused', 'refused'])
  assert.not.ok(hasWorsened(before, before))
  assert.ok(hasWorsened(before, reachOf(['open', 'refused'], ['open', 'open'])))
  assert.ok(hasWorsened(before, reachOf([], [])))
  assert.not.ok(hasWorsened(reachOf(), reachOf(['refused'])))
})

test.run()
