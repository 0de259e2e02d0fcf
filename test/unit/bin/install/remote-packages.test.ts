import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Host } from '../../../../bin/install/remote/host.ts'
import { choosePackage } from '../../../../bin/install/remote/packages.ts'
import type { DebianPackage } from '../../../../lib/os/debian-package.ts'

const test = suite('the package for a host')
const PACKAGES = ['amd64', 'arm64'].map((architecture) => ({ architecture, version: '9.10.0' }) as DebianPackage)
const choose = (host: Partial<Host>, fleetVersion?: string) =>
  choosePackage({ architecture: 'arm64', ...host } as Host, PACKAGES, fleetVersion)

test('a host without Flotilla, or with an older unused one, gets the package of its architecture', () => {
  assert.is(choose({}), PACKAGES[1])
  assert.is(choose({ version: '9.9.0' }, '9.10.0'), PACKAGES[1])
  assert.throws(() => choose({ architecture: 's390x' }), /no package for its architecture, s390x/)
})

test('a host with the right version needs no package, and a member is not upgraded', () => {
  assert.is(choose({ version: '9.10.0' }), undefined)
  assert.is(choose({ version: '9.9.0', ca: 'CA' }, '9.10.0'), undefined)
})

test("a host is not downgraded, and gets no other version than the fleet's", () => {
  assert.throws(() => choose({ version: '9.11.0' }), /it has the newer 9\.11\.0/)
  assert.throws(() => choose({}, '9.9.0'), /the fleet runs 9\.9\.0, not 9\.10\.0/)
  assert.throws(() => choose({ version: '0.1.0' }, '0.1.0'), /the fleet runs 0\.1\.0: upgrade it/)
})

test('a server of a 0.4.0 fleet can be repaired before the upgrade, and keeps its package', () => {
  const repair = (host: Partial<Host>) => choosePackage(host as Host, PACKAGES, host.version, { isRepair: true })
  assert.is(repair({ architecture: 'arm64', version: '0.4.0', ca: 'CA' }), undefined)
  assert.is(repair({ architecture: 'arm64', version: '0.4.0' }), undefined)
  assert.throws(() => repair({ version: '0.3.0' }), /the fleet runs 0\.3\.0: upgrade it/)
  assert.throws(() => choose({}, '0.4.0'), /the fleet runs 0\.4\.0: upgrade it/)
})

test('a rebuilt package replaces the same version, except on a member', () => {
  const deb = { ...PACKAGES[0], build: 'new' } as DebianPackage
  const host = { architecture: deb.architecture, version: deb.version, build: 'old' } as Host
  assert.is(choosePackage(host, [deb]), deb)
  assert.is(choosePackage({ ...host, build: 'new' }, [deb]), undefined)
  assert.is(choosePackage({ ...host, ca: 'ca' }, [deb]), undefined)
})

test.run()
