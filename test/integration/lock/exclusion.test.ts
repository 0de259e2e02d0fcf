import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type EtcdMember, startEtcd } from '../../support/etcd/etcd.ts'
import { openFaultyNetwork } from '../../support/network/faulty-network.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { mustNotOverlap, readTenures, recorderCommand, startLock, TTL } from './contender.ts'

const test = suiteOf('exclusion by lock', { needs: ['etcd'] })
const LONG = 2_000
let etcd: EtcdMember

test.before(async () => {
  etcd = await startEtcd({ args: ['--enable-v2'] })
})
test.after(async () => {
  etcd.thaw()
  await etcd[Symbol.asyncDispose]()
})

const contend = (key: string, file: string, entries: number, url = etcd.url) =>
  startLock(['lock', key, ...TTL, '--endpoints', url, '--', ...recorderCommand(file, entries)])

test('six contenders never overlap, even if etcd freezes for longer than the TTL', async () => {
  const file = join(tempDir(), 'diary')
  const holder = await contend('six', file, LONG)
  await until(() => readTenures(file).length === 1, { what: 'the first run' })
  const others = await Promise.all(Array.from({ length: 5 }, () => contend('six', file, 5)))
  await Promise.all(others.map((other) => other.waitForLine(/waiting for \/six: held by/)))
  await etcd.freeze()
  assert.is((await holder.exited).code, 74, holder.lines.join('\n'))
  etcd.thaw()
  const exits = await Promise.all(others.map(({ exited }) => exited))
  assert.equal(
    exits.map(({ code }) => code),
    [0, 0, 0, 0, 0],
  )
  const runs = readTenures(file)
  assert.is(runs.length, 6)
  mustNotOverlap(runs)
})

test('the command of a killed lock holder has exited before the next holder starts', async () => {
  const file = join(tempDir(), 'diary')
  const holder = await contend('killed', file, LONG)
  await until(() => readTenures(file).length === 1, { what: 'the first run' })
  const next = await contend('killed', file, 5)
  await next.waitForLine(/waiting/)
  await holder.crash()
  assert.is((await next.exited).code, 0)
  const runs = readTenures(file)
  assert.is(runs.length, 2)
  mustNotOverlap(runs)
})

test('a partitioned holder stops its command before the next one starts', async () => {
  const file = join(tempDir(), 'diary')
  await using network = await openFaultyNetwork(Number(new URL(etcd.url).port))
  const holder = await contend('cut-off', file, LONG, `http://127.0.0.1:${network.port}`)
  await until(() => readTenures(file).length === 1, { what: 'the first run' })
  const next = await contend('cut-off', file, 5)
  await next.waitForLine(/waiting/)
  network.swallow()
  assert.is((await holder.exited).code, 74)
  assert.match(holder.lines.join('\n'), /could not be renewed before its TTL runs out/)
  assert.is((await next.exited).code, 0)
  const runs = readTenures(file)
  assert.is(runs.length, 2)
  mustNotOverlap(runs)
})

test.run()
