import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApiObject } from '../../../crds/kind/kind.ts'
import { type ObjectCache, openObjectCache } from '../../../node-agent/object-cache.ts'
import { openUnitRecords } from '../../../node-agent/units/agent-state.ts'
import { captureDamage } from '../../support/fakes/record-damage.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('agent: copies of bound objects')

const MODULE = join(import.meta.dirname, '../../../node-agent/object-cache.ts')

function unit(uid: string, note = ''): ApiObject {
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name: `${uid}.service`, uid }, spec: { note } }
}

async function loadIntact(cache: ObjectCache<ApiObject>): Promise<ReadonlyMap<string, ApiObject>> {
  const damage = captureDamage()
  const found = await cache.load()
  assert.equal(damage.files, [])
  return found
}

test('a cached object is found by its UID', async () => {
  const copies = openObjectCache(tempDir(), 'Unit')
  await copies.save([unit('a'), unit('b')])
  await copies.save([unit('b', 'newer')])
  await copies.remove(['a', 'never-kept'])
  const found = await loadIntact(copies)
  assert.equal([...found], [['b', unit('b', 'newer')]])
})

test('a cached object is readable only by its owner', async () => {
  const dataDir = tempDir()
  await openObjectCache(dataDir, 'Unit').save([unit('a')])
  assert.is(statSync(join(dataDir, 'agent/objects/Unit/a.json')).mode & 0o777, 0o600)
})

test('a new cache directory has no objects', async () => {
  assert.is((await loadIntact(openObjectCache(tempDir(), 'Unit'))).size, 0)
})

test('a corrupt cached object is reported and does not hide the others', async () => {
  const dataDir = tempDir()
  const copies = openObjectCache(dataDir, 'Unit')
  await copies.save([unit('a')])
  writeFileSync(join(dataDir, 'agent/objects/Unit/b.json'), '{"metadata":')
  const damaged = captureDamage().files
  const found = await copies.load()
  assert.equal([...found.keys()], ['a'])
  assert.equal(damaged, [join(dataDir, 'agent/objects/Unit/b.json')])
})

test('an invalid UID is never used as a path', async () => {
  const copies = openObjectCache(tempDir(), 'Unit')
  for (const uid of ['../../etc/cron.d/x', '', 'a/b', '.'])
    await copies.save([unit(uid)]).then(
      () => assert.unreachable(uid),
      (error: Error) => assert.match(error.message, 'not a uid'),
    )
})

test('no acknowledged cache write is lost or torn by kill -9', async () => {
  const dataDir = tempDir()
  const script = `import { openObjectCache } from ${JSON.stringify(MODULE)}
    const copies = openObjectCache(${JSON.stringify(dataDir)}, 'Unit')
    for (let n = 0; ; n++) {
      const batch = [0, 1, 2, 3].map((k) => ({ apiVersion: 'v', kind: 'Unit', metadata: { name: 'x', uid: 'k' + k }, spec: { n, pad: 'x'.repeat(20000) } }))
      await copies.save(batch)
      process.stdout.write(n + '\\n')
    }`
  const child = spawn(process.execPath, ['--import', 'tsx/esm', '--input-type=module', '-e', script], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  let acknowledged = -1
  for await (const chunk of child.stdout) {
    acknowledged = Number(String(chunk).trim().split('\n').at(-1))
    if (acknowledged >= 20) break
  }
  child.kill('SIGKILL')
  await once(child, 'exit')
  const found = await loadIntact(openObjectCache(dataDir, 'Unit'))
  assert.is(found.size, 4)
  for (const copy of found.values()) assert.ok((copy.spec as { n: number }).n >= acknowledged)
})

test('records persist, and a partially written file is read as empty', async () => {
  const dataDir = tempDir()
  const records = openUnitRecords(dataDir)
  assert.is((await records.load()).size, 0)
  const record = { uid: 'a', name: 'a.service', unitName: 'a.service', hash: 'h', epoch: 'e', started: true }
  await records.save(new Map([['a', record]]))
  assert.equal([...(await openUnitRecords(dataDir).load())], [['a', record]])
  mkdirSync(join(dataDir, 'agent'), { recursive: true })
  const file = join(dataDir, 'agent', 'records.json')
  writeFileSync(file, readFileSync(file, 'utf8').slice(0, 20))
  assert.is((await records.load()).size, 0)
  assert.equal(readdirSync(join(dataDir, 'agent')), ['records.json'])
})

test.run()
