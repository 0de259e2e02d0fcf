import { appendFile, chmod, mkdtemp, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findWriteAfter } from '../../../../node-agent/data-copies/late-writes.ts'
import { until } from '../../../support/until.ts'

const test = suite('late writes')

test('a write is found, but neither a new mode nor a file that is dated in the future', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'late-writes-'))
  try {
    const orders = join(directory, 'orders')
    const future = join(directory, 'future')
    for (const file of [orders, future]) await writeFile(file, '')
    await utimes(future, new Date(), new Date(Date.now() + 3_600_000))
    const cutMs = Date.now() + 1
    const search = () => findWriteAfter([directory], new Date(cutMs).toISOString(), new AbortController().signal)
    const changeMode = async (): Promise<boolean> => {
      await chmod(orders, 0o600)
      return (await stat(orders)).ctimeMs > cutMs
    }
    await until(changeMode, { what: 'the file system has passed the time of the cut' })
    assert.is(await search(), undefined)
    await appendFile(orders, 'order')
    assert.ok(Date.parse((await search()) ?? '') >= cutMs)
  } finally {
    await rm(directory, { recursive: true })
  }
})

test.run()
