/** A server is lost during a CA rotation. The other one gets its list of servers from the test. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Secret } from '../../../crds/index.ts'
import {
  CA_ROTATION_NAMESPACE,
  CA_ROTATION_SECRET,
  encodeCaRotation,
  readCaRotation,
} from '../../../lib/domain/access/ca-rotation.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { until } from '../../support/until.ts'

const test = suite('CA rotation with a lost server')
const IN_NAMESPACE = { namespace: CA_ROTATION_NAMESPACE }

test('"rotate" times out with a remedy, and succeeds when the server has been removed', async () => {
  let names = ['first', 'second']
  await using server = await startTestServer({ servers: { own: 'first', all: async () => names } })
  const readRotation = async () => readCaRotation(await server.admin.get(Secret, CA_ROTATION_SECRET, IN_NAMESPACE))
  const untilFirstReaches = (stage: string) =>
    until(async () => (await readRotation()).servers.first === stage, { what: `the stage ${stage}` })

  assert.is((await runCommand(['ca', 'rotate', '--timeout', '100ms'], server)).code, 1)
  await untilFirstReaches('trusted')
  // The last report of the second server.
  const data = encodeCaRotation({ ...(await readRotation()), servers: { first: 'trusted', second: 'trusted' } })
  await server.admin.patch(Secret, CA_ROTATION_SECRET, { type: 'merge', body: { data }, ...IN_NAMESPACE })
  await untilFirstReaches('signing')

  const blocked = await runCommand(['ca', 'rotate', '--timeout', '100ms'], server)
  assert.is(blocked.code, 1)
  assert.match(blocked.stderr, /timed out waiting for second;.*flotilla machine remove NAME --force/)

  names = ['first']
  const repeated = await runCommand(['ca', 'rotate', '--timeout', '30s'], server)
  assert.is(repeated.code, 0, repeated.stderr)
  assert.equal((await readRotation()).servers, { first: 'signing' })
})

test.run()
