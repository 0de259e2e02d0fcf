import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openUnitDirectory, validateDropIns } from '../../../../node-agent/units/unit-directory.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('directory of installed unit files')
const A = { name: 'a.service', content: 'a' }
const withDropIns = (...names: string[]) => ({ ...A, dropIns: names.map((name) => ({ name, content: name })) })

test('a write reports whether the unit or its drop-ins changed', async () => {
  const dir = await openUnitDirectory(tempDir())
  const write = async (file: typeof A) => (await dir.write([file])).get('a.service')
  assert.is(await write(A), 'new')
  assert.is(await write(A), 'same')
  assert.is(await write(withDropIns('2.conf', '1.conf')), 'changed')
  assert.is(await write(withDropIns('1.conf', '2.conf')), 'same')
  assert.is(await write(withDropIns('1.conf')), 'changed')
  assert.equal([...(await dir.read()).values()], [withDropIns('1.conf')])
  assert.is(await write(A), 'changed')
  assert.equal([...(await dir.read()).values()], [A])
})

test('removal deletes drop-ins and partially written files', async () => {
  const path = tempDir()
  const dir = await openUnitDirectory(path)
  await dir.write([withDropIns('1.conf'), { name: 'b.service', content: 'b' }])
  writeFileSync(join(dir.dropInsOf('a.service'), '.1.conf'), 'half')
  await dir.remove(['a.service', 'never.service'])
  assert.equal(readdirSync(path), ['b.service'])
})

test('orphaned drop-ins are not listed as a unit, and the next write clears them', async () => {
  const dir = await openUnitDirectory(tempDir())
  await dir.write([withDropIns('1.conf')])
  await openUnitDirectory(dir.dropInsOf('b.service'))
  writeFileSync(join(dir.dropInsOf('b.service'), 'old.conf'), 'old')
  assert.equal([...(await dir.read()).keys()], ['a.service'])
  await dir.write([{ name: 'b.service', content: 'b' }])
  assert.not(existsSync(dir.dropInsOf('b.service')))
})

test('path traversal and duplicate drop-in names are rejected', () => {
  assert.is(validateDropIns(withDropIns('1.conf', 'a:b_c-d.e.conf')), undefined)
  for (const name of ['../x.conf', '.x.conf', 'x', 'a b.conf', 'x.conf\n', ''])
    assert.match(validateDropIns(withDropIns(name)) ?? '', 'is not a valid drop-in name', JSON.stringify(name))
  assert.is(validateDropIns(withDropIns('1.conf', '1.conf')), 'duplicate drop-in 1.conf')
})

test.run()
