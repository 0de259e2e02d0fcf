/** The usage history, from an agent's store through the collector to a server's series. */
import { readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { collect, copyFromPeer } from '../../../../api-server/usage/collector.ts'
import { exportBlocks } from '../../../../api-server/usage/peers.ts'
import { readUsage } from '../../../../api-server/usage/read.ts'
import { planSteps } from '../../../../api-server/usage/steps.ts'
import { MAX_BLOCK_BYTES } from '../../../../lib/domain/usage/block.ts'
import { fileOfHour, JOURNAL } from '../../../../lib/domain/usage/files.ts'
import { HOUR_MS, hourOf, MINUTE_MS, type UsageSubject } from '../../../../lib/domain/usage/points.ts'
import { addSeries, createCells, encodeSeries } from '../../../../lib/domain/usage/series.ts'
import { UsageStore } from '../../../../lib/domain/usage/store.ts'
import { log } from '../../../support/log.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('usage history')
const START_MS = Date.parse('2026-01-01T10:00:00Z')
const subject = { namespaceUid: 'a', kind: 'Ingress', name: 'web' }
const at = (minute: number): number => START_MS + minute * MINUTE_MS
const open = (directory = tempDir(), nowMs = at(30)): UsageStore => new UsageStore(directory, log, () => nowMs)

async function read(store: UsageStore, from: number, to: number, points = 100, selected: UsageSubject = subject) {
  const selection = { ...selected, resolve: (found: UsageSubject) => found }
  return (await readUsage(store, selection, planSteps(at(from), at(to), points))).subjects[0]?.series
}

/** Returns the number of requests. */
async function copy(
  store: UsageStore,
  agents: Readonly<Record<string, UsageStore>>,
  missingHours = new Map<string, readonly number[]>(),
): Promise<number> {
  let requests = 0
  const fetchHour = async (machine: string, hour: number) => {
    requests += 1
    return agents[machine]?.export(machine, hour)
  }
  await collect(
    { store, log, fetchHour, missingHours, listMachines: () => Object.keys(agents) },
    new AbortController().signal,
  )
  return requests
}

test('a series keeps zeros, gaps and large values', () => {
  const [cells, decoded] = [createCells(), createCells()]
  cells.set([0, 0, Number.NaN, 2 ** 46, 1, 1, 31, 63, Number.NaN, 63, 2 ** 32 + 5, 0], 55)
  assert.is(addSeries(encodeSeries(cells), decoded), 0b11)
  assert.is(decoded.join(), cells.join())
})

test('minutes are summed over machines before they are reduced to steps', async () => {
  const [m1, m2, server] = [open(), open(), open()]
  await m1.record('m1', at(-1), [{ subject, cpu: 0.5, memory: 4_096, requests: 90, latency: [90] }])
  await m1.record('m1', at(0), [{ subject, cpu: 0.5, memory: 1_024 }])
  await m2.record('m2', at(0), [{ subject, cpu: 1, memory: 4_096, requests: 10, latency: [0, 10] }])
  await copy(server, { m1, m2 })
  assert.equal((await read(server, -2, 2))?.cpu, [null, 0.5, 1.5, null])
  const expected = { cpu: [1], memory: [5_120], requests: [100], latencyP50: [0.0028], latencyP95: [0.0075] }
  assert.equal(await read(server, -2, 2, 1), expected)
})

test('repeated copies, late counts and a wiped agent leave the counts exact', async () => {
  const [m1, wiped, server] = [open(), open(), open()]
  await m1.record('m1', at(-1), [{ subject, requests: 2 }])
  await m1.record('m1', at(0), [{ subject, requests: 5 }])
  await m1.save()
  assert.equal([await copy(server, { m1 }), await copy(server, { m1 })], [2, 1])
  await m1.record('m1', at(-1), [{ subject, requests: 1 }])
  await copy(server, { m1 })
  await wiped.record('m1', at(1), [{ subject, requests: 7 }])
  await copy(server, { m1: wiped })
  assert.equal(await read(server, -1, 2), { requests: [3, 5, 7] })
})

test('a machine that is restored to an earlier state erases nothing, and is copied once', async () => {
  const [m1, restored, server] = [open(), open(), open()]
  for (const store of [m1, restored]) await store.record('m1', at(-2), [{ subject, requests: 1 }])
  for (const minute of [-2, -1]) await m1.record('m1', at(minute), [{ subject, requests: 2 }])
  await copy(server, { m1 })
  assert.equal([await copy(server, { m1: restored }), await copy(server, { m1: restored })], [2, 1])
  assert.equal(await read(server, -2, 0), { requests: [3, 2] })
})

test('a server copies what it missed of lost and reinstalled machines from another', async () => {
  const [lost, reinstalled, other, server] = [open(), open(), open(), open()]
  await lost.record('lost', at(0), [{ subject, requests: 2 }])
  await copy(server, { lost })
  await lost.record('lost', at(1), [{ subject, requests: 3 }])
  await reinstalled.record('reinstalled', at(-1), [{ subject, requests: 1 }])
  await copy(other, { lost, reinstalled })
  const get = (query: Readonly<Record<string, string>>) => exportBlocks(other, new URLSearchParams(query))
  assert.ok(await copyFromPeer({ store: server, log }, { get }, new Set(['reinstalled']), new AbortController().signal))
  assert.equal(await read(server, -1, 2), { requests: [1, 2, 3] })
})

test('a server that cannot save knows which hours it lacks', async () => {
  const file = join(tempDir(), 'file')
  writeFileSync(file, '')
  const [m1, server] = [open(), open(file)]
  const missingHours = new Map<string, readonly number[]>()
  await m1.record('m1', at(-61), [{ subject, requests: 1 }])
  await copy(server, { m1 }, missingHours)
  assert.equal([...missingHours], [['m1', [hourOf(at(-61))]]])
  rmSync(file)
  await copy(server, { m1 }, missingHours)
  assert.is(missingHours.size, 0)
})

test('a torn journal loses only its last save', async () => {
  const directory = tempDir()
  const before = open(directory)
  for (const minute of [0, 0, 1, 2]) {
    await before.record('m1', at(minute), [{ subject, requests: 1 }])
    await before.save()
  }
  const journal = join(directory, JOURNAL)
  truncateSync(journal, statSync(journal).size - 3)
  const after = open(directory)
  await after.record('m1', at(3), [{ subject, requests: 4 }])
  await after.save()
  assert.equal(await read(open(directory, at(600)), 0, 4), { requests: [2, 1, null, 4] })
})

test('any damaged byte hides its block, which a server copies again', async () => {
  const directory = tempDir()
  const [m1, server] = [open(), open(directory)]
  await m1.record('m1', at(-1), [{ subject, requests: 2 }])
  await copy(server, { m1 })
  const path = join(directory, fileOfHour(hourOf(at(-1))))
  const intact = readFileSync(path)
  for (const [offset, byte] of intact.entries()) {
    writeFileSync(path, intact.with(offset, byte ^ 0x41))
    assert.is(await read(server, -1, 0), undefined, `offset ${offset}`)
  }
  await copy(server, { m1 })
  assert.equal(await read(server, -1, 0), { requests: [2] })
})

test('an unwritable store keeps the current and the previous hour, and saves them later', async () => {
  const file = join(tempDir(), 'file')
  writeFileSync(file, '')
  const store = open(file)
  for (const minute of [-61, -1, 0]) await store.record('m1', at(minute), [{ subject, requests: 1 }])
  assert.is(await store.save(), false)
  rmSync(file)
  assert.is(await store.save(), true)
  assert.equal(await read(open(file), -120, 60, 3), { requests: [null, 1, 1] })
})

test('a clock that jumps ahead does not erase the week', async () => {
  const directory = tempDir()
  for (const nowMs of [at(0), at(0) + 1_000 * HOUR_MS]) {
    const store = open(directory, nowMs)
    await store.record('m1', nowMs - MINUTE_MS, [{ subject, requests: 1 }])
    await store.save()
  }
  assert.equal(await read(open(directory), -1, 0), { requests: [1] })
})

test('one namespace cannot displace another', async () => {
  const store = open()
  const pods = Array.from({ length: 3_000 }, (_, index) => ({
    namespaceUid: 'b',
    kind: 'Pod',
    name: `${index}`.repeat(40),
  }))
  await store.record(
    'm1',
    at(0),
    [...pods, subject].map((each) => ({ subject: each, cpu: 1 })),
  )
  assert.equal(await read(store, 0, 1), { cpu: [1] })
  const { block = '' } = await store.export('m1', hourOf(at(0)))
  assert.ok(Buffer.byteLength(block, 'base64') <= MAX_BLOCK_BYTES)
})

test('a machine cannot report for another', async () => {
  const [m1, store] = [open(), open()]
  const victim = { kind: 'Machine', name: 'm2' }
  for (const machine of ['m1', 'm2']) await m1.record(machine, at(0), [{ subject: victim, cpu: 1 }])
  await copy(store, { m1 })
  const fetchHour = (_: string, hour: number) => m1.export('m2', hour)
  await collect(
    { store, log, fetchHour, missingHours: new Map(), listMachines: () => ['m1'] },
    new AbortController().signal,
  )
  assert.is(await read(store, 0, 1, 1, victim), undefined)
})

test.run()
