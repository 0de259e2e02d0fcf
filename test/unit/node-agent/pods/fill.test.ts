/** Filling a volume, with failures at each step and with containers that write at the same time. */
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type Copy, fillIfEmpty, fillStateDirectory, settleFills } from '../../../../node-agent/pods/volumes/fill.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('pods: filling a volume')

function newVolume(): { readonly root: string; readonly subPath: string } {
  const root = join(tempDir(), 'volume')
  mkdirSync(root)
  chmodSync(root, 0o777)
  return { root, subPath: '' }
}

function imageWith(content: string, meanwhile = (): void => {}): Copy {
  return async (destination) => {
    mkdirSync(join(destination, 'directory'), { recursive: true })
    for (const name of ['file', 'directory/file']) writeFileSync(join(destination, name), content)
    chmodSync(destination, 0o750)
    meanwhile()
    return true
  }
}

const imageWithout: Copy = async () => false
const modeAt = (path: string) => statSync(path).mode & 0o7777
const read = (...path: string[]) => readFileSync(join(...path), 'utf8')
const statePath = (root: string) => join(fillStateDirectory(root), readdirSync(fillStateDirectory(root))[0] ?? '')

test('of concurrent fills, the first image that has the directory provides all files', async () => {
  const volume = newVolume()
  await Promise.all([imageWithout, imageWith('second'), imageWith('third')].map((copy) => fillIfEmpty(volume, copy)))
  assert.equal([read(volume.root, 'file'), read(volume.root, 'directory/file')], ['second', 'second'])
  assert.equal([modeAt(volume.root), statSync(join(volume.root, 'file')).nlink], [0o750, 1])
  assert.equal(readdirSync(statePath(volume.root)), ['sub-path'])
})

test("only a new volume gets Docker's mode", async () => {
  const volume = newVolume()
  await fillIfEmpty(volume, imageWithout)
  assert.is(modeAt(volume.root), 0o755)
  chmodSync(volume.root, 0o777)
  await fillIfEmpty(volume, imageWithout)
  assert.is(modeAt(volume.root), 0o777)
})

test('a volume with any entry is left alone', async () => {
  const volume = newVolume()
  writeFileSync(join(volume.root, '.hidden'), '')
  await fillIfEmpty(volume, imageWith('image'))
  assert.equal([readdirSync(volume.root), modeAt(volume.root)], [['.hidden'], 0o777])
})

test('entries that a running container creates during the copy are neither replaced nor followed', async () => {
  const volume = newVolume()
  const outside = tempDir()
  const write = (): void => {
    writeFileSync(join(volume.root, 'file'), 'data')
    symlinkSync(outside, join(volume.root, 'directory'))
  }
  await fillIfEmpty(volume, imageWith('image', write))
  assert.equal([read(volume.root, 'file'), readdirSync(outside)], ['data', []])
})

test('a subPath is filled, unless it leads out of the volume', async () => {
  const { root } = newVolume()
  const outside = tempDir()
  symlinkSync(outside, join(root, 'link'))
  await fillIfEmpty({ root, subPath: 'a/b' }, imageWith('image'))
  assert.is(read(root, 'a/b/file'), 'image')
  const error = await fillIfEmpty({ root, subPath: 'link' }, imageWith('image')).catch(String)
  assert.equal([error, readdirSync(outside)], ['Error: link leads out of the volume', []])
})

test('a failed copy leaves the volume empty, and the next fill succeeds', async () => {
  const volume = newVolume()
  const fail = (): void => {
    throw new Error('no space left')
  }
  assert.is(await fillIfEmpty(volume, imageWith('partial', fail)).catch(String), 'Error: no space left')
  assert.equal([readdirSync(volume.root), readdirSync(statePath(volume.root))], [[], []])
  await fillIfEmpty(volume, imageWith('image'))
  assert.is(read(volume.root, 'file'), 'image')
})

test('after a crash, an incomplete copy is discarded and a complete one is moved in once', async () => {
  const volume = newVolume()
  await fillIfEmpty(volume, imageWithout)
  const state = statePath(volume.root)
  await imageWith('incomplete')(join(state, 'copy-1'))
  await settleFills(volume.root)
  assert.equal([readdirSync(volume.root), readdirSync(state)], [[], ['sub-path']])

  await imageWith('complete')(join(state, 'ready'))
  writeFileSync(join(volume.root, 'file'), 'already there')
  await settleFills(volume.root)
  assert.equal([read(volume.root, 'file'), read(volume.root, 'directory/file')], ['already there', 'complete'])
  rmSync(join(volume.root, 'file'))
  await settleFills(volume.root)
  assert.not.ok(existsSync(join(volume.root, 'file')))
})

test.run()
