/** Races between a start and Docker's listing, which a real Docker produces only by chance. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import type { EngineContainer } from '../../../../node-agent/pods/engine.ts'
import { requestedRun } from '../../../../node-agent/pods/history.ts'
import { isExitUnknown } from '../../../../node-agent/pods/observed-pod.ts'
import { openRecords } from '../../../../node-agent/pods/records.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('container records')
const log = pino({ level: 'silent' })
const pod = { metadata: { name: 'p', namespace: 'default', uid: 'u' } } as Pod
const run = requestedRun(pod, { id: 'c0', name: 'c', image: 'web:1', attempt: 0, sandboxId: 's0' })
const EMPTY = { ping: async () => undefined, containers: async (): Promise<EngineContainer[]> => [] }

test('a container is considered lost only if it is missing from a listing that began after its start', async () => {
  const records = await openRecords(tempDir(), log)
  const slow = { ...EMPTY, containers: () => records.start(run, true, async () => undefined).then(EMPTY.containers) }
  assert.equal(await records.observe(slow, [pod]), [])
  assert.equal((await records.observe(EMPTY, [pod])).map(isExitUnknown), [true])
})

test('a container start is persisted before it is requested, so the next agent detects a repeat', async () => {
  const dataDir = tempDir()
  const repeats: boolean[] = []
  await (await openRecords(dataDir, log)).start(run, true, async (isRepeat) => {
    repeats.push(isRepeat)
    await (await openRecords(dataDir, log)).start(run, true, async (again) => void repeats.push(again))
  })
  assert.equal(repeats, [false, true])
})

test('a start that Docker refused leaves no record', async () => {
  const records = await openRecords(tempDir(), log)
  const refusal = new Error('No such container', { cause: { statusCode: 404 } })
  assert.is(await records.start(run, true, () => Promise.reject(refusal)).catch((error) => error), refusal)
  assert.equal(await records.observe(EMPTY, [pod]), [])
})

test('without a writable disk, only a container that may run twice is started', async () => {
  const dataDir = tempDir()
  const records = await openRecords(dataDir, log)
  mkdirSync(join(dataDir, 'agent'))
  writeFileSync(join(dataDir, 'agent/objects'), '')
  const started: boolean[] = []
  for (const mustPersist of [true, false])
    await records.start(run, mustPersist, async () => void started.push(mustPersist)).catch(() => undefined)
  assert.equal(started, [false])
})

test.run()
