/** Under overload, lease renewals time out first, while requests with longer timeouts still succeed. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/unit/unit.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { startUnitMachine } from '../../support/api/unit-machine.ts'
import { until } from '../../support/until.ts'

const NAME = 'nap.service'
const WAIT = { timeoutMs: 30_000 }
const test = suite('a connected machine whose lease has expired')

test('it leaves the status Unknown until it renews the lease', async () => {
  await using plane = await startControlPlane()
  let isOverloaded = false
  let failedRenewals = 0
  const machine = await startUnitMachine(plane, 'm1', (client) => ({
    leaseDurationMs: 2_000,
    client: {
      ...client,
      patch: async (kind, name, options) => {
        if (!isOverloaded || kind.kind !== 'Lease') return client.patch(kind, name, options)
        failedRenewals++
        throw new Error('timed out')
      },
    },
  }))
  await using _cleanup = { [Symbol.asyncDispose]: machine.stop }
  const readUnit = () => plane.admin.get(Unit, NAME)
  const readActive = async () => findCondition((await readUnit()).status?.conditions, 'Active')?.status
  const staysUnknown = async () => {
    const before = await readUnit()
    const awaitedRenewals = failedRenewals + 4
    await until(() => failedRenewals >= awaitedRenewals, { what: 'further renewals', ...WAIT })
    assert.is((await readUnit()).metadata.resourceVersion, before.metadata.resourceVersion)
    return findCondition(before.status?.conditions, 'Active')?.status === 'Unknown'
  }
  const content = '[Service]\nExecStart=/bin/sleep 600\n'
  await plane.admin.create(Unit, { metadata: { name: NAME }, spec: { content, failover: 'none' } })
  await until(async () => (await readActive()) === 'True', { what: 'an active unit', ...WAIT })

  // No machine is declared lost while all are silent.
  await plane.startMachine('m2')
  isOverloaded = true
  await until(staysUnknown, { what: 'a status that nothing rewrites', ...WAIT })

  isOverloaded = false
  await until(async () => (await readActive()) === 'True', { what: 'the reported status', ...WAIT })
})

test.run()
