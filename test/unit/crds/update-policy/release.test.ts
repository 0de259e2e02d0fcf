import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isOlder } from '../../../../lib/domain/update/release.ts'

const test = suite('release version order')

const IN_ORDER = ['0.9', '1.0', '1.0.1', '1.2-rc1', '1.2-rc2', '1.2', '1.10', '2.0', '2026.1', '2026.12']

test('versions are ordered numerically, and a release candidate precedes its release', () => {
  for (const [at, version] of IN_ORDER.entries())
    for (const [other, than] of IN_ORDER.entries())
      assert.is(isOlder(version, than), at < other, `${version} is older than ${than}`)
})

test('a rebuild of a version is not considered a downgrade', () => assert.not(isOlder('1.0+2', '1.0+10')))

test.run()
