/** Resolving a subPath inside a volume. */
import { chmodSync, mkdirSync, readdirSync, readlinkSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { pathOf } from '../../../../node-agent/pods/volumes/handles.ts'
import { subPathOf } from '../../../../node-agent/pods/volumes/mount-paths.ts'
import { openSubPath } from '../../../../node-agent/pods/volumes/sub-path.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('pods: subPath')

function volumeWith(links: Readonly<Record<string, string>> = {}): string {
  const volume = join(tempDir(), 'volume')
  mkdirSync(join(volume, 'folder/deep'), { recursive: true })
  for (const [name, target] of Object.entries(links)) symlinkSync(target.replace('VOLUME', volume), join(volume, name))
  return volume
}

async function resolve(volume: string, subPath: string): Promise<string> {
  const handle = await openSubPath(volume, subPath)
  const path = readlinkSync(pathOf(handle))
  await handle.close()
  return path
}

test('symlinks inside the volume are followed', async () => {
  const volume = volumeWith({ near: 'folder', 'folder/up': '../folder/deep', 'folder/absolute': 'VOLUME/near' })
  assert.is(await resolve(volume, 'near/up'), join(volume, 'folder/deep'))
  assert.is(await resolve(volume, 'folder/absolute/deep'), join(volume, 'folder/deep'))
})

for (const target of ['VOLUME-sibling', 'VOLUME/..', '..', 'folder/../..', 'link'])
  test(`a symlink to ${target} is refused, and nothing is created outside`, async () => {
    const volume = volumeWith({ link: target })
    const error = await resolve(volume, 'link/x').catch((caught) => caught)
    assert.match(error.message, /leads out of the volume$/)
    assert.equal(readdirSync(join(volume, '..')), ['volume'])
  })

test('missing directories get the mode of the volume', async () => {
  const volume = volumeWith()
  chmodSync(volume, 0o2777)
  assert.is(statSync(await resolve(volume, 'new/one')).mode & 0o7777, 0o2777)
})

for (const [value, error] of [
  ['/etc', /must not be an absolute path/],
  ['a/../..', /must not contain '\.\.'/],
  ['', /missing value for "DIR"/],
] as const)
  test(`a subPathExpr that expands to "${value}" is refused`, () =>
    assert.throws(() => subPathOf({ name: 'v', mountPath: '/v', subPathExpr: '$(DIR)' }, [`DIR=${value}`]), error))

test.run()
