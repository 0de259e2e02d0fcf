/** Atomic updates of volume files, in a real directory. */
import { lstatSync, mkdirSync, readdirSync, readFileSync, readlinkSync, statSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  copySubPath,
  createMountPoint,
  syncProjectedDirectory,
} from '../../../../node-agent/pods/volumes/projected-directory.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('pods: the files of a volume')

const files = (contents: Readonly<Record<string, string>>, mode = 0o644) =>
  new Map(Object.entries(contents).map(([path, text]) => [path, { content: Buffer.from(text), mode }]))
const shown = (directory: string) => readdirSync(directory).filter((name) => !name.startsWith('..'))

test('links follow their files, and the contents are swapped atomically', async () => {
  const directory = join(tempDir(), 'v')
  await syncProjectedDirectory(directory, files({ a: '1', 'deep/b': '2' }))
  const first = readlinkSync(join(directory, '..data'))
  await syncProjectedDirectory(directory, files({ a: '1', 'deep/b': '2' }))
  assert.is(readlinkSync(join(directory, '..data')), first, 'the same files are not written again')
  await syncProjectedDirectory(directory, files({ a: 'new', c: '3' }, 0o600))
  assert.equal(shown(directory), ['a', 'c'])
  assert.is(readFileSync(join(directory, 'a'), 'utf8'), 'new')
  assert.is(statSync(join(directory, 'c')).mode & 0o777, 0o600)
  assert.is(readdirSync(directory).length, 4, 'the old files are gone')
})

test('a more restrictive mode is applied', async () => {
  const directory = join(tempDir(), 'v')
  await syncProjectedDirectory(directory, files({ a: '1' }))
  await syncProjectedDirectory(directory, files({ a: '1' }, 0o400))
  assert.is(statSync(join(directory, 'a')).mode & 0o777, 0o400)
})

test('the leftovers of a crash are repaired', async () => {
  const directory = join(tempDir(), 'v')
  mkdirSync(join(directory, '..half'), { recursive: true })
  symlinkSync('..half', join(directory, '..data_tmp'))
  await syncProjectedDirectory(directory, files({ a: '1' }))
  assert.equal(shown(directory), ['a'])
  assert.is(readdirSync(directory).length, 3)
})

for (const path of ['../x', '/x', 'a/../../x', '..data', ''])
  test(`the path ${JSON.stringify(path)} is rejected`, async () => {
    const refusal = await syncProjectedDirectory(join(tempDir(), 'v'), files({ [path]: '' })).catch((error) => error)
    assert.match(refusal.message, /^invalid file path/)
  })

test('a subPath is a copy, and an empty directory if the volume lacks it', async () => {
  const copy = join(tempDir(), 'copy')
  const all = files({ 'a/color': 'red', 'a/size': '1', ab: 'other' })
  assert.equal(readdirSync(await copySubPath(copy, all, 'a')), ['color', 'size'])
  assert.is(readFileSync(await copySubPath(copy, all, 'a/color'), 'utf8'), 'red')
  assert.equal(readdirSync(await copySubPath(copy, all, 'none')), [])
})

test('mount points keep their inodes over updates, and the files around them are updated', async () => {
  const directory = join(tempDir(), 'v')
  const options = { mountPoints: ['tls', 'deep/certs', 'hidden'] }
  const update = (texts: Record<string, string>) => syncProjectedDirectory(directory, files(texts), options)
  await update({ 'deep/a': '1', 'deep/gone': '1', hidden: '1' })
  for (const point of options.mountPoints) await createMountPoint(directory, point, point !== 'hidden')
  const inodes = () => options.mountPoints.map((point) => lstatSync(join(directory, point)).ino)
  const before = inodes()
  await update({ 'deep/a': '2', 'deep/more/b': '3', hidden: '4' })
  assert.equal(inodes(), before)
  assert.equal(readdirSync(join(directory, 'deep')), ['a', 'certs', 'more'])
  assert.is(
    ['deep/a', 'deep/more/b', 'hidden'].map((path) => readFileSync(join(directory, path), 'utf8')).join(),
    '2,3,4',
  )
  await update({})
  assert.equal(inodes(), before)
})

test.run()
