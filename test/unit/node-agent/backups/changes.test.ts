import { Readable } from 'node:stream'
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { selectChangedFiles } from '../../../../node-agent/backups/staging/changes.ts'
import type { Entry } from '../../../../node-agent/backups/staging/listing.ts'

const file = (path: string, fields = {}) => ({ path, type: 'f', inode: path, links: 1, ...fields }) as Entry
const directory = (path: string, ctime = '1') => file(path, { type: 'd', mtime: '1', ctime })

async function select(changed: Entry[], unchanged: Entry[], isCautious = false): Promise<string[]> {
  const listings = { changed: () => Readable.from([changed]), all: () => Readable.from([changed, unchanged]) }
  return [...(await selectChangedFiles(listings, isCautious)).keys()]
}

test('every name of a changed file is selected', async () => {
  const linked = { inode: '7', links: 2 }
  assert.equal(await select([file('./a', linked)], [file('./b', linked), file('./c')]), ['./a', './b'])
})

test('unchanged files are selected if their directory may have moved away and back', async () => {
  const files = [file('./a/deep/file'), file('./ab')]
  assert.equal(await select([directory('.'), directory('./a', '2')], files), ['./a/deep/file'])
  assert.equal(await select([directory('.'), directory('./a')], files), [])
  assert.equal(await select([directory('.'), directory('./a')], files, true), ['./a/deep/file'])
  assert.equal(await select([directory('./a', '2')], files, true), [])
})

test.run()
