import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { explainStoreFailures } from '../../../../api-server/diagnosis/health/server-outages.ts'
import type { ControlPlaneState } from '../../../../api-server/diagnosis/source.ts'
import { extractConnectError } from '../../../../api-server/store/etcd/errors.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { condition, machine, READY } from './fixtures.ts'

const test = suite('the diagnosis of a server that is down')
const UNREACHABLE = { reason: 'MemberUnreachable', message: 'unreachable', related: [{ kind: 'Machine', name: 'vm' }] }

function explain(storeFailures: ControlPlaneState['storeFailures'], reason: string, ready = READY): string[] {
  const conditions = [ready, { ...condition('ServerDown', 'True', 10, reason), message: 'the cause' }]
  const host = machine({ conditions, addresses: [{ type: 'Hostname', address: 'vm' }] }) as Machine
  return explainStoreFailures({ storeFailures, servers: [] }, [host]).map(({ message }) => message)
}

test("an unreachable member gets its agent's report, unless the agent is silent", () => {
  assert.equal(explain([UNREACHABLE], 'Failed'), ['unreachable; the server on m1 is down: the cause'])
  assert.equal(explain([UNREACHABLE], 'Failed', condition('Ready', 'Unknown', 60)), ['unreachable'])
})

test('without an unreachable member, only a failing server is a problem', () => {
  assert.equal(explain([], 'Failed'), ['the server on m1 is down: the cause'])
  for (const reason of ['Stopped', 'Removed']) assert.equal(explain([], reason), [])
})

test("gRPC's connection errors are reduced to their cause", () => {
  const details = 'No connection established. Last error: Error: connect ECONNREFUSED 10.0.0.1:2379. Resolution note: '
  assert.is(extractConnectError(details), 'connect ECONNREFUSED 10.0.0.1:2379')
})

test.run()
