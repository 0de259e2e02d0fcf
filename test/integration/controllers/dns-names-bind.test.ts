// extended, deadline: 300 s
/** The dns-name controller against BIND, which differs from Knot in its inline signing and its limit on records. */
import { Resolver } from 'node:dns/promises'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { overlayPackages } from '../../support/lab/debian-packages.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { addressOf } from '../../support/objects/proxy-machines.ts'
import { startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { TSIG_KEY, TSIG_SECRET } from '../acme/knot.ts'
import { HOST, machinesOf, startName } from './dns-sync.ts'

const LIBRARIES = ['libfstrm0', 'libjemalloc2', 'liblmdb0', 'libmaxminddb0', 'libprotobuf-c1', 'libuv1']
/** The suffix selects the main archive's version even if the host has a newer one. */
const packages = ['bind9', 'bind9-libs', ...LIBRARIES].map((name) => `${name}/bookworm`)
overlayPackages({ name: 'bind-bookworm', suite: 'bookworm', packages })

const test = suiteOf('DNS names at BIND', { needs: ['lab', 'dpkg'] })
const RECORDS = ['$TTL 60', '@ SOA ns admin 1 3600 3600 86400 60', '@ NS ns', 'ns A 127.0.0.1', '']

async function startBind(zoneOptions: string) {
  const directory = tempDir()
  const [port] = await freePorts(1)
  const config = `
options {
  directory "${directory}";
  pid-file none;
  session-keyfile none;
  listen-on port ${port} { 127.0.0.1; };
  listen-on-v6 { none; };
  recursion no;
  dnssec-validation no;
  notify no;
};
controls { };
key flotilla { algorithm hmac-sha256; secret "${TSIG_SECRET}"; };
zone ${HOST} { type primary; file "zone"; allow-update { key flotilla; }; ${zoneOptions} };
`
  writeFileSync(join(directory, 'zone'), RECORDS.join('\n'))
  writeFileSync(join(directory, 'named.conf'), config)
  const named = await startProcess(['/usr/sbin/named', '-g', '-c', join(directory, 'named.conf')])
  const address = `127.0.0.1:${port}`
  const resolver = new Resolver({ timeout: 1_000 })
  resolver.setServers([address])
  await until(() => resolver.resolveSoa(HOST), { what: 'BIND' })
  return {
    address,
    a: async (): Promise<string[]> => (await resolver.resolve4(HOST)).toSorted(),
    [Symbol.asyncDispose]: async (): Promise<void> => void (await named.stop()),
  }
}

test('every change of a zone with inline signing succeeds at the first attempt', async () => {
  await using bind = await startBind('dnssec-policy default; inline-signing yes;')
  await using name = await startName('rfc2136', bind.address, TSIG_KEY)
  for (let first = 1; first <= 100; first++) {
    const { reason, message } = await name.sync(machinesOf([first, first + 1]))
    assert.is(reason, 'Published', `change ${first}: ${message}`)
    assert.equal(await bind.a(), [first, first + 1].map(addressOf).sort())
  }
})

test('a dead address leaves a zone that has reached max-records, and the last one is replaced', async () => {
  await using bind = await startBind('max-records 7;')
  await using name = await startName('rfc2136', bind.address, TSIG_KEY)
  await name.sync(machinesOf([1, 2]))
  const { reason, message, addresses } = await name.sync(machinesOf([1, 3, 4, 5], [2]))
  assert.equal([await bind.a(), addresses, reason], [[addressOf(1)], [addressOf(1)], 'ProviderFailed'])
  assert.match(message, 'max-records')
  await name.sync(machinesOf([3, 4, 5], [1, 2]))
  assert.equal(await bind.a(), [addressOf(3)])
})

test.run()
