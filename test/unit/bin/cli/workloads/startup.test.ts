/** How a command gets the runs of a workload from a server that does not report them. */
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { PODS } from '../../../../../lib/client/resources.ts'
import { DIAGNOSIS_PATH } from '../../../../../lib/domain/diagnosis/report.ts'
import { readRuns } from '../../../../../lib/domain/operations/workloads/startup.ts'

test('the runs are read from the pods, without ages, if the assessment lacks them', async () => {
  const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: '2026-01-01T00:00:00Z' }]
  const pod = { metadata: { namespace: 'shop', name: 'web' }, spec: {}, status: { phase: 'Running', conditions } }
  const request = async (_method: string, path: string) => {
    if (path === DIAGNOSIS_PATH) return { value: { assessments: [{ health: 'healthy' }] } }
    return { value: path.endsWith('/pods') ? { items: [pod] } : pod }
  }
  const [runs] = await readRuns({ api: { request } } as never, [{ type: PODS, namespace: 'shop', name: 'web' }])
  assert.equal(
    runs?.map(({ name, state, ageMs }) => [name, state, ageMs]),
    [['pod/shop/web', 'available', undefined]],
  )
})

test.run()
