import { execFileSync } from 'node:child_process'
import { readFileSync, statSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Mirror, openListedFile } from '../../../../node-agent/backups/staging/mirror.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('the mirror of a large file')
const { signal } = new AbortController()
const BLOCK = 128 * 1024

test('only changed blocks are written, and the copy follows every change of size', async () => {
  const path = join(tempDir(), 'file')
  await using file = await open(path, 'w+')
  const mirror = new Mirror(`${path}.copy`)
  const update = async (): Promise<number> => {
    const writtenBytes = await mirror.update(file, statSync(path).size, signal)
    assert.ok(readFileSync(mirror.path).equals(readFileSync(path)))
    return writtenBytes
  }
  await file.write(Buffer.alloc(20 * BLOCK + 5, 'content'))
  assert.is(await update(), 20 * BLOCK + 5)
  assert.is(await update(), 0)
  await file.write('XX', 8 * BLOCK - 1)
  assert.is(await update(), 2 * BLOCK)
  await file.write(Buffer.alloc(BLOCK), 0, BLOCK, BLOCK)
  assert.is(await update(), BLOCK)
  await file.truncate(20 * BLOCK)
  await file.truncate(30 * BLOCK)
  assert.is(await update(), 0, 'a hole replaces the partial block')
  await file.truncate(3 * BLOCK + 1)
  assert.is(await update(), 1)
  await file.truncate(10)
  await mirror.update(file, 9 * BLOCK, signal) // the file has shrunk since it was listed
  await file.write(Buffer.alloc(9 * BLOCK, 'content'), 0, 9 * BLOCK, 0)
  await update()
})

for (const [change, isOpened] of [
  ['echo more >>a/file', true],
  ['rm a/file', false],
  ['rm a/file; mkfifo a/file', false],
  ['ln -sf ../b/file a/file', false],
  ['rm -r a; ln -s b a', false],
] as const) {
  test(`a listed file is ${isOpened ? '' : 'not '}opened after "${change}"`, async () => {
    const cwd = tempDir()
    execFileSync('sh', ['-ec', 'mkdir a b; touch a/file b/file'], { cwd })
    const { dev, ino } = statSync(join(cwd, 'a/file'), { bigint: true })
    execFileSync('sh', ['-ec', change], { cwd })
    await using file = await openListedFile(cwd, dev, { path: './a/file', inode: String(ino) })
    assert.is(file !== undefined, isOpened)
  })
}

test.run()
