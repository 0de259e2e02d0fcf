import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { errorMessage } from '../../../lib/util/errors.ts'
import { assembleLayer } from '../../../node-agent/images/integrity/tar-split.ts'
import { tempDir } from '../../support/temp-dir.ts'

async function assemble(directory: string, name: string): Promise<string> {
  const index = join(tempDir(), 'tar-split.json.gz')
  const entries = [
    { type: 2, payload: btoa('header ') },
    { type: 1, name, size: 4, payload: '' },
  ]
  writeFileSync(index, gzipSync(entries.map((entry) => `${JSON.stringify(entry)}\n`).join('')))
  const { content } = await assembleLayer(index, directory, new AbortController().signal)
  return text(content)
}

test('a layer is assembled only from its own regular files', async () => {
  const [layer, outside] = [tempDir(), tempDir()]
  writeFileSync(join(layer, 'file'), 'mine')
  writeFileSync(join(outside, 'file'), 'host')
  symlinkSync(outside, join(layer, 'directory'))
  symlinkSync(join(outside, 'file'), join(layer, 'link'))
  assert.is(await assemble(layer, '../file'), 'header mine')
  for (const name of ['link', 'directory/file'])
    assert.match(await assemble(layer, name).catch(errorMessage), 'is not a regular file')
})

test.run()
