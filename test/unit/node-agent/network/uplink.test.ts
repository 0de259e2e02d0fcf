/** The choice of the address that the pod network's tunnel uses. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findUplink } from '../../../../node-agent/network/kernel.ts'

const test = suite('uplink')

test('a floating address is skipped, even if it is listed first', () => {
  const floating = { local: '192.0.2.50', prefixlen: 32, label: 'floating' }
  const own = { local: '192.0.2.7', prefixlen: 24, label: 'eth0' }
  const uplink = findUplink([{ ifname: 'eth0', addr_info: [floating, own] }], [{ dst: 'default', dev: 'eth0' }])
  assert.is(uplink?.address, own.local)
})

test.run()
