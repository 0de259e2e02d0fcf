// extended, deadline: 240 s
/** The field tables predict which pods start. This compares the prediction with a real agent and Docker. */
import * as assert from 'uvu/assert'
import { findBlockingField } from '../../../crds/kubernetes/fields/index.ts'
import { Pod } from '../../../crds/kubernetes/index.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { type PodMachine, shell, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { POD_EXAMPLES } from '../api/ignored-field-examples.ts'

moveToOwnNetwork()
const test = suiteOf('pods with ignored fields', { needs: ['root', 'docker', 'namespaces', 'iproute2'] })

let machine: PodMachine
test.before(async () => {
  machine = await startPodMachine({ network: 'shared' })
})
test.after(async () => {
  await machine?.[Symbol.asyncDispose]()
})

/** Gives every container a real image and a command that succeeds at once, or in a sidecar keeps running. */
function makeRunnable(example: Json): Json {
  const runnable = (container: Json) => {
    const script = container.restartPolicy === 'Always' ? 'exec sleep 600' : 'true'
    return { ...container, ...shell(script), name: container.name }
  }
  return {
    ...example,
    automountServiceAccountToken: false,
    terminationGracePeriodSeconds: 1,
    containers: example.containers.map(runnable),
    initContainers: example.initContainers?.map(runnable),
  }
}

const IN_PROGRESS = ['ContainerCreating', 'PodInitializing']

/** `started`, the reason why the container cannot start, or undefined while that is not known. */
function outcomeOf({ status }: Pod): string | undefined {
  const { state, lastState } = status?.containerStatuses?.[0] ?? {}
  if (state?.running || state?.terminated?.exitCode === 0 || lastState?.terminated?.exitCode === 0) return 'started'
  if (status?.phase === 'Failed') return status.reason
  const { reason, message } = state?.waiting ?? {}
  return reason !== undefined && IN_PROGRESS.includes(reason) ? message : reason
}

const EXAMPLES = Object.entries(POD_EXAMPLES).flatMap(([section, byPath]) =>
  Object.entries(byPath).flatMap(([path, specs]) => specs.map((spec) => [`${section}: ${path}`, spec] as const)),
)

for (const [index, [title, example]] of EXAMPLES.entries())
  test(`${title} keeps a pod from starting only if the table says so`, async () => {
    const name = `example-${index}`
    await machine.createPod(name, makeRunnable(example))
    const pod = await machine.waitForPod(name, outcomeOf)
    await machine.admin.delete(Pod, name, { namespace: 'default' })
    const isBlocked = findBlockingField(pod.spec, ['spec']) !== undefined
    assert.is(outcomeOf(pod) !== 'started', isBlocked, outcomeOf(pod))
  })

test.run()
