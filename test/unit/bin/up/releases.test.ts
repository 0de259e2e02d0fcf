import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { serveReleases } from '../../../../bin/up/releases.ts'
import { freePorts } from '../../../support/network/free-ports.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('releases of up')

test('the release server serves releases but not keys or other files', async () => {
  const directory = tempDir()
  for (const name of ['4.0.raucb', 'signer.key', '.hidden.raucb']) writeFileSync(join(directory, name), name)
  const [port = 0] = await freePorts(1)
  const close = await serveReleases({ directory, host: '127.0.0.1', port, log: { error: () => undefined } })
  try {
    const get = async (path: string): Promise<string> => {
      const response = await fetch(`http://127.0.0.1:${port}/${path}`)
      return `${response.status} ${response.ok ? await response.text() : ''}`
    }
    assert.is(await get('4.0.raucb'), '200 4.0.raucb')
    for (const path of ['signer.key', '.hidden.raucb', '5.0.raucb', 'constructor.raucb', '..%2f4.0.raucb', ''])
      assert.is(await get(path), '404 ', path)
  } finally {
    await close()
  }
})

test.run()
