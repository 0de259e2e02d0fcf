import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { dnsWithdrawals } from '../../../../api-server/timeline/sources/failovers.ts'
import type { DNSName } from '../../../../crds/dns/dns-name.ts'
import type { Machine } from '../../../../crds/index.ts'
import { withIsolation } from '../../../support/objects/network-conditions.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('withdrawn addresses in the timeline')

async function findCause(host: Machine): Promise<string | undefined> {
  const address = '192.0.2.1'
  const name = { apiVersion: 'flotilla.dev/v1', kind: 'DNSName', metadata: { name: 'shop' } }
  const before = { ...name, status: { addresses: [address] } } as DNSName
  const after = { ...name, status: { withdrawn: [{ address, machineName: 'm1' }] } } as DNSName
  const [finding] = await dnsWithdrawals.detect(before, after, { find: () => host, list: () => [] })
  return finding?.cause
}

test('the proxy is blamed only if its machine is in service', async () => {
  assert.is(await findCause(machine('m1')), 'the proxy on m1 failed')
  assert.is(await findCause(withIsolation(machine('m1'), { reason: 'DiskFailure' })), 'm1 was taken out of service')
})

test.run()
