import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { checkClaimPath, MAX_FILE_ENTRIES } from '../../../../lib/domain/agent-api/volume-files.ts'
import { errorMessage } from '../../../../lib/util/errors.ts'
import { processFiles } from '../../../../node-agent/volume-transfers/files.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('the files of a claim')
const { signal } = new AbortController()

function createTree(sizes: Readonly<Record<string, number>>): string {
  const root = tempDir()
  for (const [path, bytes] of Object.entries(sizes)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), Buffer.alloc(bytes, 1))
  }
  return root
}

async function list(root: string, path: string): Promise<string[]> {
  const { entries } = await processFiles(root, { path, deletes: false }, signal)
  return entries.map((entry) => `${entry.path} ${entry.files}`)
}

const remove = (root: string, path: string) => processFiles(root, { path, deletes: true }, signal)

test('a listing has the largest first, and counts the contents of directories', async () => {
  const root = createTree({ small: 1, 'día/a/large': 900_000, 'día/b': 1, medium: 200_000 })
  assert.equal(await list(root, ''), ['día 4', 'medium 1', 'small 1'])
  assert.equal(await list(root, '/día/'), ['día/a 2', 'día/b 1'])
  assert.equal(await list(root, 'm*i*m'), ['medium 1'])
})

test('a listing is bounded, and its totals are not', async () => {
  const empty = Array.from({ length: 2 * MAX_FILE_ENTRIES + 1 }, (_, index) => [`f${index}`, 0])
  const root = createTree({ large: 100_000, ...Object.fromEntries(empty) })
  const { entries, count } = await processFiles(root, { path: '', deletes: false }, signal)
  assert.equal([entries.length, entries[0]?.path, count], [MAX_FILE_ENTRIES, 'large', empty.length + 1])
})

test('a pattern deletes only its matches, and a file with that name takes precedence', async () => {
  const root = createTree({ 'a.log': 1, 'old.log/x/y': 1, '.hidden.log': 1, 'a.log.1': 1, 'b*': 1, bb: 1 })
  writeFileSync(Buffer.from(`${root}/\xff.log`, 'latin1'), '')
  assert.is((await remove(root, '*.log')).files, 5)
  await remove(root, 'b*')
  assert.equal(readdirSync(root).sort(), ['.hidden.log', 'a.log.1', 'bb'])
  for (const path of ['bb*b', 'missing'])
    assert.is(await remove(root, path).catch(errorMessage), `no file matches ${path}`)
})

test('links are deleted, but never followed', async () => {
  const outside = createTree({ kept: 1 })
  const root = createTree({ 'directory/file': 1 })
  for (const path of ['link', 'directory/link']) symlinkSync(outside, join(root, path))
  assert.equal(await list(root, 'link'), ['link 1'])
  assert.is(await remove(root, 'link/kept').catch(errorMessage), 'link is not a directory')
  for (const path of ['link/', 'directory']) await remove(root, path)
  assert.equal([readdirSync(root), readdirSync(outside)], [[], ['kept']])
})

test('a path can neither leave the claim nor delete its top', () => {
  for (const path of ['..', 'a/../..', 'a\0']) assert.ok(checkClaimPath(path, false), path)
  for (const path of ['', '/', './']) assert.ok(checkClaimPath(path, true) && !checkClaimPath(path, false), path)
})

test('a client that has disconnected deletes nothing more', async () => {
  const root = createTree({ file: 1 })
  const deletion = processFiles(root, { path: 'file', deletes: true }, AbortSignal.abort(new Error('gone')))
  assert.is(await deletion.catch(errorMessage), 'gone')
  assert.equal(readdirSync(root), ['file'])
})

test.run()
