import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readBootID } from '../../../../lib/os/boot.ts'
import { createConditionRegistry } from '../../../../node-agent/machine/conditions.ts'
import { crashDetector, describeCrashes } from '../../../../node-agent/machine/crashes.ts'
import { log } from '../../../support/log.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('crashes of the host')
const HOUR_MS = 3_600_000

/** Starts and stops the agent's detector on a stored record, and returns the record that it leaves. */
async function runOn(text: string): Promise<{ bootID?: string; crashesMs: number[] }> {
  const dataDir = tempDir()
  const path = join(dataDir, 'agent/boot.json')
  mkdirSync(join(dataDir, 'agent'))
  writeFileSync(path, text)
  const stop = new AbortController()
  const conditions = createConditionRegistry()
  conditions.subscribe(() => stop.abort())
  await crashDetector({ dataDir, log, conditions }).start(stop.signal)
  return JSON.parse(readFileSync(path, 'utf8'))
}

test('a boot that ended under a running agent is counted once', async () => {
  const record = await runOn(JSON.stringify({ bootID: 'earlier', crashesMs: [] }))
  assert.equal([record.bootID, record.crashesMs.length], [undefined, 1])
  assert.equal(await runOn(JSON.stringify(record)), record)
})

test('a killed agent and a damaged record are not crashes of the host', async () => {
  for (const text of [JSON.stringify({ bootID: readBootID(), crashesMs: [] }), ''])
    assert.equal(await runOn(text), { crashesMs: [] })
})

test('the third crash within a day is a problem for an hour, and a notice until it is a day old', () => {
  const reasonOf = (...hoursAgo: number[]) =>
    describeCrashes(
      hoursAgo.map((hours) => -hours * HOUR_MS),
      0,
    )?.reason
  assert.is(reasonOf(25, 1, 0), 'UncleanShutdown')
  assert.is(reasonOf(20, 10, 0.5), 'RepeatedCrashes')
  assert.is(reasonOf(20, 10, 2), 'UncleanShutdown')
  assert.is(reasonOf(25), undefined)
})

test.run()
