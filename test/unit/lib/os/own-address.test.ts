/** Selection of the address that a host advertises. */
import type { NetworkInterfaceInfo } from 'node:os'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findExternalAddress } from '../../../../lib/os/external-address.ts'

const test = suite("a host's address")

const info = (address: string): NetworkInterfaceInfo => {
  const common = { address, netmask: '', mac: '', cidr: null, internal: /^(?:127\.|::1$)/.test(address) }
  return address.includes(':') ? { ...common, family: 'IPv6', scopeid: 0 } : { ...common, family: 'IPv4' }
}

const CASES: readonly (readonly [string, Readonly<Record<string, readonly string[]>>, string | undefined])[] = [
  ['loopback alone', { lo: ['127.0.0.1', '::1'] }, undefined],
  ['IPv4 beside IPv6', { eth0: ['fe80::1', '2001:db8::1', '10.1.2.3'] }, '10.1.2.3'],
  ["Docker's bridge first", { docker0: ['172.17.0.1'], eth0: ['10.1.2.3'] }, '10.1.2.3'],
  ['the default route on the second interface', { ens1: ['192.168.9.1'], eth0: ['10.1.2.3'] }, '10.1.2.3'],
  ['no default route', { ens1: ['192.168.9.1'] }, '192.168.9.1'],
  ['a floating address first', { floating: ['192.168.9.50'], ens1: ['192.168.9.1'] }, '192.168.9.1'],
  ['a floating address alone', { floating: ['192.168.9.50'] }, undefined],
  ['IPv6 only', { docker0: ['172.17.0.1'], eth0: ['fe80::1', '2001:db8::1'] }, '2001:db8::1'],
  ['link-local ones alone', { eth0: ['fe80::1', '169.254.7.7'] }, undefined],
  ['only an internal network', { docker0: ['172.17.0.1'] }, '172.17.0.1'],
]

for (const [what, given, expected] of CASES)
  test(`${what}: ${expected ?? 'none'}`, () => {
    const interfaces = Object.fromEntries(Object.entries(given).map(([name, all]) => [name, all.map(info)]))
    assert.is(findExternalAddress(interfaces, new Set(['eth0'])), expected)
  })

test.run()
