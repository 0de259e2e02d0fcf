import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { watchForRemoval } from '../../../node-agent/state-copies/watch.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('the watch of state directories')

test('a deletion and a rename are reported, but not a write or a change after the watch has ended', async () => {
  const root = tempDir()
  const reported: string[] = []
  const names = ['written', 'unwatched', 'deleted', 'renamed']
  for (const name of names) mkdirSync(join(root, name))
  const absent = join(root, 'absent/nested')
  const stops = names.map((name) => watchForRemoval([absent, join(root, name)], () => reported.push(name)))
  try {
    stops[1]?.()
    rmSync(join(root, 'unwatched'), { recursive: true })
    writeFileSync(join(root, 'written/rows'), '1')
    rmSync(join(root, 'deleted'), { recursive: true })
    renameSync(join(root, 'renamed'), join(root, 'elsewhere'))
    await until(() => reported.includes('renamed'), { what: 'the report of the rename' })
    assert.equal(reported, ['deleted', 'renamed'])
  } finally {
    for (const stop of stops) stop()
  }
})

test.run()
