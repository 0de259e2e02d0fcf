/** Applying fsGroup to a persistent volume. */
import { chmodSync, mkdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { applyFsGroup } from '../../../../node-agent/pods/volumes/fs-group.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('pods: fsGroup')
const GROUP = process.getgid?.() ?? 0
const modeOf = (path: string | Buffer) => (statSync(path).mode & 0o7777).toString(8)

test('every file is changed, and no symlink is followed', async () => {
  const [volume, outside] = [tempDir(), tempDir()]
  mkdirSync(join(volume, 'deep'), { mode: 0o700 })
  const notUtf8 = Buffer.concat([Buffer.from(join(volume, 'deep/')), Buffer.from([0xff])])
  for (const file of [notUtf8, join(outside, 'file')]) writeFileSync(file, '', { mode: 0o400 })
  symlinkSync(outside, join(volume, 'directory'))
  symlinkSync(join(outside, 'file'), join(volume, 'file'))
  await applyFsGroup(volume, GROUP, undefined)
  assert.equal([join(volume, 'deep'), notUtf8, join(outside, 'file')].map(modeOf), ['2770', '660', '400'])
})

test('OnRootMismatch skips a volume whose root is correct, and Always does not', async () => {
  const volume = tempDir()
  const file = join(volume, 'file')
  writeFileSync(file, '', { mode: 0o600 })
  await applyFsGroup(volume, GROUP, 'OnRootMismatch')
  assert.is(modeOf(file), '660')
  chmodSync(file, 0o600)
  await applyFsGroup(volume, GROUP, 'OnRootMismatch')
  assert.is(modeOf(file), '600')
  await applyFsGroup(volume, GROUP, 'Always')
  assert.is(modeOf(file), '660')
})

test.run()
