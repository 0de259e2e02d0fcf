/** Each pod is counted exactly once, despite failed writes, deleted objects and controller crashes. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { INDEX } from '../../../../../controllers/workloads/job/indexes.ts'
import { conditionOf } from '../../../../../controllers/workloads/job/observed.ts'
import { type Action, plan } from '../../../../../controllers/workloads/job/plan.ts'
import { isTracked, TRACKING_FINALIZER } from '../../../../../controllers/workloads/job/tracking-finalizer.ts'
import type { Job, Pod } from '../../../../../crds/kubernetes/index.ts'
import { inputCount } from '../../../../support/inputs/input-counts.ts'
import { seeded } from '../../../../support/inputs/random.ts'

const test = suite('pod accounting of a Job')

interface World {
  job: Job
  pods: Pod[]
  made: number
  readonly ended: { Succeeded: number; Failed: number }
}

function apply(world: World, action: Action): void {
  if (action.do === 'create') world.pods.push(podOf(++world.made, action.index))
  if (action.do === 'untrack' || action.do === 'delete')
    world.pods = world.pods.flatMap((pod) => {
      if (pod !== action.pod) return pod
      return action.do === 'delete' ? [] : { ...pod, metadata: { ...pod.metadata, finalizers: [] } }
    })
}

function podOf(number: number, index: number | undefined): Pod {
  const annotations = index === undefined ? {} : { [INDEX]: String(index) }
  const metadata = { name: `p${number}`, uid: `u${number}`, finalizers: [TRACKING_FINALIZER], annotations }
  return { metadata, spec: { containers: [] }, status: { phase: 'Running' } } as unknown as Pod
}

const MAKING = { template: {}, backoffLimit: 1_000 }

for (const [title, spec] of Object.entries({
  'a Job that needs 20': { completions: 20, parallelism: 6 },
  'an indexed Job': { completions: 20, parallelism: 6, completionMode: 'Indexed' },
}))
  test(title, () => {
    for (let seed = 1; seed <= inputCount(40); seed++) {
      const random = seeded(seed).next
      const job = { metadata: { name: 'j', uid: 'j' }, spec: { ...MAKING, ...spec }, status: {} } as unknown as Job
      const world: World = { job, pods: [], made: 0, ended: { Succeeded: 0, Failed: 0 } }
      for (let round = 0; round < 2_000 && !conditionOf(world.job, 'Complete'); round++) {
        const { actions, status } = plan({ job: world.job, pods: world.pods, nowMs: round * 1_000_000 })
        // The controller stores the status first, and may crash after any write.
        world.job = { ...world.job, status: JSON.parse(JSON.stringify(status)) }
        for (const action of actions.slice(0, Math.floor(random() * (actions.length + 1)))) apply(world, action)
        for (const pod of world.pods) if (pod.status?.phase === 'Running' && random() < 0.3) end(world, pod, random)
        // A pod without a finalizer can be removed at any time.
        world.pods = world.pods.filter((pod) => isTracked(pod) || pod.status?.phase === 'Running' || random() < 0.7)
      }
      const { succeeded, failed, uncountedTerminatedPods } = world.job.status ?? {}
      assert.equal({ succeeded, failed }, { succeeded: 20, failed: world.ended.Failed }, `seed ${seed}`)
      assert.is(world.ended.Succeeded, 20, `seed ${seed}`)
      assert.equal(uncountedTerminatedPods, {})
    }
  })

function end(world: World, pod: Pod, random: () => number): void {
  const phase = random() < 0.7 ? 'Succeeded' : 'Failed'
  world.ended[phase]++
  pod.status = { ...pod.status, phase }
}

test.run()
