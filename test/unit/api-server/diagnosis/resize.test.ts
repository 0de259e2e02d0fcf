import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import type { FleetReport } from '../../../../lib/domain/diagnosis/report.ts'
import { ago, assessFirst, condition, pod, READY, running } from './fixtures.ts'

const test = suite('diagnosis of resizes')

const sized = (memory: string) => ({ resources: { requests: { cpu: '100m', memory } } })

function resizing(resize: object, metadata: object = {}): ApiObject {
  const base = pod({ ...running(600), ...sized('64Mi') }, { isReady: true, metadata })
  return {
    ...base,
    spec: { ...(base.spec as object), containers: [{ name: 'app', ...sized('900Gi') }] },
    status: { ...(base.status as object), conditions: [READY, resize] },
  }
}

const podProblems = ({ problems }: FleetReport) => problems.filter(({ object }) => object.kind === 'Pod')
const pending = (reason: string, seconds: number) => condition('PodResizePending', 'True', seconds, reason)
const failing = (seconds: number) => condition('PodResizeInProgress', 'True', seconds, 'Error')

for (const [reason, resize] of [
  ['ResizeInfeasible', pending('Infeasible', 0)],
  ['ResizeDeferred', pending('Deferred', 301)],
  ['ResizeError', failing(31)],
] as const)
  test(`${reason} is reported with the size in effect, and the pod stays healthy`, async () => {
    const { assessment, text, report } = await assessFirst([resizing(resize)])
    assert.equal([assessment.health, assessment.tone], ['healthy', 'warn'])
    assert.match(text, `${reason}: its resize`)
    assert.match(text, '; container app still has memory (request 64Mi, no limit);')
    assert.equal(assessment.next, ['to change the size: kubectl edit pod p -n default --subresource resize'])
    const problems = podProblems(report).map(({ object, cause, isAdvanceWarning }) => [
      object.name,
      cause.reason,
      isAdvanceWarning,
    ])
    assert.equal(problems, [['p', reason, true]])
  })

for (const [title, object] of [
  ['is being applied', resizing({ ...failing(600), reason: undefined })],
  ['has just been deferred', resizing(pending('Deferred', 299))],
  ['has just failed', resizing(failing(29))],
  ['has been changed again', resizing(pending('Infeasible', 600), { generation: 2 })],
  ['belongs to a deleted pod', resizing(pending('Infeasible', 600), { deletionTimestamp: ago(1) })],
] as const)
  test(`a resize that ${title} is not reported`, async () => {
    const { text, report } = await assessFirst([object])
    assert.not.match(text, 'resize')
    assert.equal(podProblems(report), [])
  })

test('restarts for resizes are not a crash loop', async () => {
  const healthAfter = async (reason: string) => {
    const terminated = { exitCode: 137, reason, startedAt: ago(40), finishedAt: ago(5) }
    const restarted = pod({ ...running(4), restartCount: 2, lastState: { terminated } }, { isReady: true })
    return (await assessFirst([restarted])).assessment.health
  }
  assert.equal([await healthAfter('Resized'), await healthAfter('Error')], ['healthy', 'failed'])
})

test.run()
