/** The verification of images on a slow or failing disk. */
import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pino } from 'pino'
import { test } from 'uvu'
import * as assert from 'uvu/assert'
import { createImageChecker, type ImageChecker } from '../../../node-agent/images/integrity/checker.ts'
import type { Layer } from '../../../node-agent/images/integrity/layer.ts'
import { openLayerVerifier } from '../../../node-agent/images/integrity/verifier.ts'
import { tempDir } from '../../support/temp-dir.ts'

/** The layer is intact if `content` is "good". */
function createLayer(content: string): Layer {
  const directory = tempDir()
  writeFileSync(join(directory, 'file'), content)
  const checksum = createHash('sha256').update('good').digest('base64')
  return {
    chainId: directory,
    directory,
    index: join(directory, 'index'),
    readIndex: async () => new Map([['/file', { size: 4, checksum }]]),
    createChecksum: () => createHash('sha256'),
  }
}

function createChecker(layer: Layer): ImageChecker {
  const openStorage = async () => ({ listLayers: async () => [layer], flush: async () => {} })
  const options = { dataDir: tempDir(), log: pino({ level: 'silent' }), openStorage, onChange: async () => {} }
  return createImageChecker(options, new AbortController().signal)
}

test('a start waits for the sizes, and slow checksums follow in the background', async () => {
  let resume = (): void => {}
  const resumed = new Promise<undefined>((resolve) => {
    resume = () => resolve(undefined)
  })
  const checkers = ['', 'goof'].map((content) => {
    const delays = [resumed]
    return createChecker({ ...createLayer(content), checkMetadata: async () => delays.pop() })
  })
  const [truncated, flipped] = await Promise.all(checkers.map((checker) => checker.check('id', 'background')))
  resume()
  assert.match(truncated?.description ?? '', 'has 0 bytes')
  assert.is(flipped, undefined)
  assert.match((await checkers[1]?.check('id', 'now'))?.description ?? '', 'wrong checksum')
})

test('an unreadable layer is damaged until the disk recovers', async () => {
  const layer = createLayer('good')
  let isFailing = true
  const checker = createChecker({
    ...layer,
    createChecksum: () => {
      if (isFailing) throw Object.assign(new Error('EIO'), { errno: -5, syscall: 'read' })
      return layer.createChecksum()
    },
  })
  assert.match((await checker.check('id', 'now'))?.description ?? '', 'unreadable')
  isFailing = false
  assert.is(await checker.check('id', 'now'), undefined)
})

test('saving the results flushes the disk only if a verified layer may not be on it', async () => {
  const verifier = openLayerVerifier(tempDir())
  const verifyAndSave = async (isFlushed: boolean, flush: () => Promise<void>): Promise<string> => {
    await verifier.verify([createLayer('good')], { isFlushed }, new AbortController().signal)
    return verifier.save(flush).then(() => 'saved', String)
  }
  const fail = (): Promise<void> => Promise.reject(new Error('EIO'))
  assert.match(await verifyAndSave(false, fail), 'EIO')
  assert.match(await verifyAndSave(true, fail), 'EIO', 'the first layer is still not on disk')
  assert.is(await verifyAndSave(true, async () => {}), 'saved')
  assert.is(await verifyAndSave(true, fail), 'saved')
})

test.run()
