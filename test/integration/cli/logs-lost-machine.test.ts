/** `flotilla logs` with one real agent, and one machine that accepts connections but never answers. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine, Unit } from '../../../crds/index.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'

const test = suite('logs with a lost machine')

test('a machine that is not ready causes only a warning, unless it has all the logs', async () => {
  await using silent = createServer((socket) => socket.on('error', () => {}).resume())
  await once(silent.listen(0, '127.0.0.1'), 'listening')
  await using fleet = await startControlPlane()
  await fleet.startMachine('m1')
  await fleet.admin.create(Machine, { metadata: { name: 'lost' } })
  const agent = { address: '127.0.0.1', port: (silent.address() as AddressInfo).port }
  await fleet.admin.patch(Machine, 'lost', { type: 'merge', subresource: 'status', body: { status: { agent } } })
  const spec = { content: '[Service]\nExecStart=/bin/sh -c "echo hello; exec sleep 600"\n' }
  await fleet.admin.create(Unit, { metadata: { name: 'web.service' }, spec: spec as Unit['spec'] })
  const logs = (...words: string[]) => runCommand(['logs', ...words], fleet)
  await until(async () => (await logs('web.service')).stdout.includes('hello'), { what: 'the first line' })

  const [both, alone] = await Promise.all([logs('web.service', 'machine/lost'), logs('machine/lost')])
  assert.match(both.stdout, 'hello')
  assert.match(both.stderr, 'the log of lost cannot be read: the machine is not ready')
  assert.is(both.code, 0)
  assert.match(alone.stderr, 'machine "lost" is not ready')
  assert.is(alone.code, 1)
})

test.run()
