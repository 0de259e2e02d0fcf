import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { containerPath } from '../../../../../api-server/http/subresources/pod-streams.ts'
import type { Pod } from '../../../../../crds/kubernetes/index.ts'

const test = suite('container selection for streams')

type Statuses = NonNullable<NonNullable<Pod['status']>['containerStatuses']>
type State = Statuses[number]['state']

const ID = { now: 'a'.repeat(64), last: 'b'.repeat(64) }
const ended = (id: string) => ({ terminated: { exitCode: 1, containerID: `docker://${id}` } })

function podOf(names: readonly string[], state: State, lastState: State = {}): Pod {
  const containerStatuses = names.map((name) => ({ name, state, lastState, containerID: `docker://${ID.now}` }))
  const spec = { nodeName: 'm1', containers: names.map((name) => ({ name })) }
  return { metadata: { name: 'p' }, spec, status: { phase: 'Running', containerStatuses } } as unknown as Pod
}

const RUNS = podOf(['c'], { running: {} })
const RESTARTED = podOf(['c'], { running: {} }, ended(ID.last))
const TWO = podOf(['c', 'd'], { running: {} })
const FALLS = podOf(['c'], { waiting: { reason: 'CrashLoopBackOff' } }, ended(ID.last))
const waits = (reason: string) => podOf(['c'], { waiting: { reason } })
const NEW = { ...RUNS, status: { phase: 'Pending' } } as Pod

type Row = [what: string, pod: Pod, request: string, response: string]

const ROWS: readonly Row[] = [
  ['the log of the only container', RUNS, 'log', `/containers/${ID.now}/log`],
  ['the log of a named one', TWO, 'log?container=d', `/containers/${ID.now}/log`],
  ['the log of the previous run', RESTARTED, 'log?previous=true', `/containers/${ID.last}/log`],
  ['the log of a container awaiting restart', FALLS, 'log', `/containers/${ID.last}/log`],
  ['the log of a terminated container', podOf(['c'], ended(ID.now)), 'log', `/containers/${ID.now}/log`],
  ['a command', RUNS, 'exec?container=c', `/containers/${ID.now}/exec`],
  ['ports', TWO, 'portforward', `/containers/${ID.now}/portforward`],
  ['one of several', TWO, 'log', 'a container name must be specified for pod p, choose one of: [c d]'],
  ['an unknown container', RUNS, 'exec?container=x', 'container x is not valid for pod p'],
  ['no previous run', RUNS, 'log?previous=true', 'previous terminated container "c" in pod "p" not found'],
  [
    'a container that is being created',
    waits('ContainerCreating'),
    'log',
    'container "c" in pod "p" is waiting to start: ContainerCreating',
  ],
  ['no image', waits('ErrImagePull'), 'log', 'container "c" in pod "p" is waiting to start: image can\'t be pulled'],
  [
    'no image yet',
    waits('ImagePullBackOff'),
    'log',
    'container "c" in pod "p" is waiting to start: trying and failing to pull image',
  ],
  ['a pod that has not started', NEW, 'log', 'container "c" in pod "p" is not available'],
  ['exec without a running container', FALLS, 'exec', 'container not found ("c")'],
  ['port forwarding without a running container', NEW, 'portforward', 'no container of pod "p" is running'],
]

for (const [what, pod, request, response] of ROWS)
  test(`${what}: ${response}`, () => {
    const [verb = '', query] = request.split('?')
    let got: string
    try {
      got = containerPath(pod, verb, new URLSearchParams(query))
    } catch (error) {
      got = (error as Error).message
    }
    assert.is(got, response)
  })

test.run()
