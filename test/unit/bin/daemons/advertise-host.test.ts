/** Valid and invalid values of --advertise-host. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseAdvertiseHost } from '../../../../bin/daemons/server-flags.ts'
import { findExternalAddress } from '../../../../lib/os/external-address.ts'

const test = suite('--advertise-host')

for (const [given, host] of [
  ['fleet.example.com', 'fleet.example.com'],
  ['10.0.0.1', '10.0.0.1'],
  ['2001:db8::1', '2001:db8::1'],
  ['[2001:db8::1]', '2001:db8::1'],
] as const)
  test(`the advertise host ${given} is accepted`, () => assert.is(parseAdvertiseHost(given), host))

for (const [given, output] of [
  ['fe80::1%eth0', /is a link-local address; use another address/],
  ['https://10.0.0.1', /expected a name or an address of this host, without scheme/],
  ['10.0.0.1:6443', /without scheme or port/],
] as const)
  test(`the advertise host ${given} is rejected`, () => assert.throws(() => parseAdvertiseHost(given), output))

test('0.0.0.0 resolves to an address that other hosts can reach', () =>
  assert.is(parseAdvertiseHost('0.0.0.0'), findExternalAddress() ?? '0.0.0.0'))

test.run()
