/** Checks that a fault is reported by `flotilla status --check`, explained by `flotilla why`, and sent to a receiver. */
import * as assert from 'uvu/assert'
import type { Message } from '../../../api-server/notifications/message.ts'
import { type FleetReport, formatRef } from '../../../lib/domain/diagnosis/report.ts'
import { runCommand } from '../../support/clients/cli.ts'
import type { Receiver } from '../../support/network/receiver.ts'
import { until } from '../../support/until.ts'

export interface Expectation {
  /** The top-level object, as the CLI names it. */
  readonly object: string
  readonly reason: string
  /** What `flotilla why` must print. */
  readonly messages: readonly RegExp[]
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
  { object, reason, messages }: Expectation,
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
    return messages.every((pattern) => pattern.test(diagnosis))
  }
  await until(isExplained, { what: `why ${object}`, timeoutMs: 4_000 }).catch(() =>
    assert.unreachable(`expected ${messages.join(' and ')} in:\n${output}`),
  )
}

const isAbout = ({ object, affected = '' }: Message, name: string) => [object, ...affected.split(', ')].includes(name)

/** Waits for a problem message that names the object as its subject or as affected. */
export function expectNotified(receiver: Receiver, object: string): Promise<Message> {
  const find = () => receiver.messages().find((each) => each.type === 'problem' && isAbout(each, object))
  return until(find, { what: `a message about ${object}`, timeoutMs: 60_000 })
}

/** Waits until every problem is resolved, checks that each object had one and no other had any, and forgets them. */
export async function expectResolved(receiver: Receiver, objects: readonly string[]): Promise<void> {
  const ofType = (type: string) => receiver.messages().filter((each) => each.type === type && !each.repeat)
  const idsOf = (type: string) =>
    ofType(type)
      .map(({ id, object }) => `${object} ${id}`)
      .sort()
  const areResolved = () => {
    const [problems, resolved] = [idsOf('problem'), idsOf('resolved')]
    const open = problems.filter((id) => !resolved.includes(id))
    assert.equal(resolved, problems, `${problems.length} problems and ${resolved.length} resolved; open: ${open}`)
    return true
  }
  await until(areResolved, { what: 'every problem to be resolved', timeoutMs: 90_000 })
  const problems = ofType('problem')
  const repeats = receiver.messages().filter(({ repeat }) => repeat)
  const escalated = receiver.messages().filter(({ id }) => repeats.some((repeat) => repeat.id === id))
  assert.is(repeats.length, 0, escalated.map(({ text }) => text).join('\n'))
  receiver.requests.length = 0
  assert.equal(
    objects.filter((object) => problems.filter((each) => isAbout(each, object)).length !== 1),
    [],
    JSON.stringify(problems),
  )
  assert.equal(
    problems.filter(({ object }) => !objects.includes(object)),
    [],
  )
}
