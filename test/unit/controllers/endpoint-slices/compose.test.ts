import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { listComposeBackends } from '../../../../controllers/endpoint-slices/compose.ts'
import { ONE_OFF_LABEL } from '../../../../crds/keys/compose.ts'
import type { Pod, Service } from '../../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { selectEndpoints } from '../../../../node-agent/services/endpoints.ts'

const test = suite('the endpoints of a Compose service')

const SERVICE = { metadata: { name: 'web' }, spec: { publishNotReadyAddresses: true } } as Service
const READY = { conditions: [{ type: 'Ready', status: 'True' }] }
const DELETED = { deletionTimestamp: 'now' }

function pod(name: string, status: object, metadata: object = {}, nodeName = 'm1'): Pod {
  return {
    metadata: { name, ...metadata },
    spec: { nodeName, containers: [] },
    status: { phase: 'Running', podIP: '10.1.1.2', ...status },
  } as unknown as Pod
}

const NEVER = [
  pod('lost', { conditions: [{ type: 'Ready', status: 'False', reason: 'NodeLost' }] }),
  pod('lost while stopping', READY, DELETED, 'lost'),
  pod('exited', { containerStatuses: [{ state: { terminated: {} } }] }),
  pod('restarting', { containerStatuses: [{ state: { waiting: {} }, lastState: { terminated: {} } }] }),
  pod('one-off', READY, { labels: { [ONE_OFF_LABEL]: 'true' } }),
]

function listReceivers(...pods: readonly Pod[]): string {
  const findMachine = (name: string) => ({ status: name === 'm1' ? READY : {} }) as Machine
  const backends = listComposeBackends(SERVICE, [...NEVER, ...pods], findMachine)
  const candidates = backends.map(({ endpoint }) => ({ endpoint, target: endpoint.targetRef?.name }))
  return selectEndpoints(candidates, 'm1').join()
}

test('an unready container gets traffic only while no other one is healthy', () => {
  const [ready, stopping, starting] = [pod('ready', READY), pod('stopping', READY, DELETED), pod('starting', {})]
  assert.is(listReceivers(ready, stopping, starting), 'ready')
  assert.is(listReceivers(stopping, starting), 'stopping')
  assert.is(listReceivers(starting), 'starting')
})

test('lost, exited and one-off containers get no traffic', () => {
  assert.is(listReceivers(), '')
})

test.run()
