import { existsSync, mkdirSync, readdirSync, renameSync, utimesSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { buildOnce, digestFiles } from '../../support/builds/cache.ts'
import { runProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('the cache of builds')
const keyOf = (input: string) => ({ kind: 'example', inputs: [input] })
const writeResult = (output: string) => writeFile(join(output, 'result'), '')

test('concurrent callers share one build', async () => {
  const cache = tempDir()
  let buildCount = 0
  const build = (output: string) => runProcess(['touch', join(output, `build-${++buildCount}`)])
  const entries = await Promise.all([1, 2, 3].map(() => buildOnce(keyOf('a'), build, cache)))
  assert.is(buildCount, 1)
  for (const entry of entries) assert.equal(readdirSync(entry), ['build-1'])
})

test('a failed build publishes nothing, and the next caller builds again', async () => {
  const cache = tempDir()
  const fail = async (output: string): Promise<void> => {
    await writeFile(join(output, 'incomplete'), '')
    throw new Error('the disk is full')
  }
  assert.match(await buildOnce(keyOf('a'), fail, cache).catch(String), 'the disk is full')
  assert.equal(readdirSync(await buildOnce(keyOf('a'), writeResult, cache)), ['result'])
})

test('a build evicts the least recently used entries, unless they may be in use', async () => {
  const cache = tempDir()
  const use = (input: string) => buildOnce(keyOf(input), writeResult, cache)
  const entries = [await use('a'), await use('b'), await use('c')]
  assert.equal(entries.map(existsSync), [true, true, true])
  for (const [seconds, entry] of entries.entries()) utimesSync(entry, seconds, seconds)
  await use('a')
  await use('d')
  assert.equal(entries.map(existsSync), [true, false, false])
})

test('a digest depends on names and contents, but not on the location of the tree', () => {
  const createTree = (content: string): string => {
    const root = tempDir()
    mkdirSync(join(root, 'directory'))
    writeFileSync(join(root, 'directory/file'), content)
    return root
  }
  const digest = (root: string) => digestFiles(root, ['directory'])
  const [original, copy] = [createTree('one'), createTree('one')]
  assert.is(digest(copy), digest(original))
  assert.is.not(digest(createTree('two')), digest(original))
  renameSync(join(copy, 'directory/file'), join(copy, 'directory/other'))
  assert.is.not(digest(copy), digest(original))
})

test.run()
