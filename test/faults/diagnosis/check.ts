/** Checks that a fault is reported by `flotilla status --check` and explained by `flotilla why`. */
import * as assert from 'uvu/assert'
import { type FleetReport, formatRef } from '../../../lib/diagnosis/report.ts'
import { runCommand } from '../../integration/cli/run.ts'
import { until } from '../../support/until.ts'

export interface Expectation {
  /** The top-level object, as the CLI names it. */
  readonly object: string
  readonly reason: string
  /** What `flotilla why` must print. */
  readonly says: readonly RegExp[]
}

interface Target {
  readonly kubeconfig: string
}

export async function readStatus({ kubeconfig }: Target): Promise<FleetReport & { readonly code: number }> {
  const { code, stdout, stderr } = await runCommand(['status', '--check', '-o', 'json', '-n', '0'], { kubeconfig })
  assert.ok(stdout, stderr)
  return { ...(JSON.parse(stdout) as FleetReport), code }
}

export async function expectFault(
  target: Target,
  { object, reason, says }: Expectation,
  timeoutMs = 30_000,
): Promise<void> {
  const isReported = async () => {
    const { code, problems } = await readStatus(target)
    const own = problems.filter((problem) => formatRef(problem.object) === object)
    assert.is(own.map(({ cause }) => cause.reason).join(), reason, JSON.stringify(own.map(({ cause }) => cause)))
    assert.is(code, 1)
    return true
  }
  await until(isReported, { what: `status to list ${object} with ${reason}`, timeoutMs })
  let output = ''
  const isExplained = async () => {
    const { stdout, stderr } = await runCommand(['why', object], { kubeconfig: target.kubeconfig })
    output = stdout + stderr
    // Events are excluded, so that the diagnosis itself must name the cause.
    const diagnosis = stdout.replace(/\nEvents .*?(?:\n\n|$)/s, '')
    return says.every((pattern) => pattern.test(diagnosis))
  }
  await until(isExplained, { what: `why ${object}`, timeoutMs: 4_000 }).catch(() =>
    assert.unreachable(`expected ${says.join(' and ')} in:\n${output}`),
  )
}
