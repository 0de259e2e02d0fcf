/** What a pod reserves on its machine. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { requestsOf } from '../../../../lib/domain/workloads/pod-requests.ts'

const test = suite('pod requests')

const container = (name: string, cpu: string, more: object = {}) => ({
  name,
  resources: { requests: { cpu } },
  ...more,
})

test('a sidecar adds to the containers and to the init containers after it', () => {
  const cpuWith = (init: string) => {
    const initContainers = [container('side', '100m', { restartPolicy: 'Always' }), container('init', init)]
    return requestsOf({ spec: { initContainers, containers: [container('c', '200m')] } }).cpu
  }
  assert.equal([cpuWith('50m'), cpuWith('1')], ['300m', '1100m'])
})

test('pod-level requests count, but never less than those of the containers', () => {
  const withResources = (resources: object) => requestsOf({ spec: { resources, containers: [container('c', '200m')] } })
  assert.equal(withResources({ limits: { cpu: 2, memory: '900Gi' } }), { cpu: '200m', memory: '900Gi', pods: '1' })
  assert.is(withResources({ requests: { cpu: '1' } }).cpu, '1')
  assert.is(withResources({ requests: { cpu: '1m' } }).cpu, '200m')
})

test('during a resize the larger size counts, unless the current spec is infeasible', () => {
  const cpuOf = (desired: string, conditions: object[] = []) => {
    const status = { conditions, containerStatuses: [{ name: 'c', allocatedResources: { cpu: '2' } }] }
    return requestsOf({ metadata: { generation: 3 }, spec: { containers: [container('c', desired)] }, status }).cpu
  }
  const pending = (reason: string, observedGeneration: number) => [
    { type: 'PodResizePending', reason, observedGeneration },
  ]
  assert.equal([cpuOf('1'), cpuOf('3'), cpuOf('3', pending('Deferred', 3))], ['2', '3', '3'])
  assert.equal([cpuOf('99', pending('Infeasible', 3)), cpuOf('3', pending('Infeasible', 2))], ['2', '3'])
})

test.run()
