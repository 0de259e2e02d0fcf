/** The diagnosis reads an object once per version. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readStatus } from '../../../../api-server/diagnosis/diagnosis-service.ts'
import { type Indexer, ObjectIndex } from '../../../../api-server/diagnosis/object-index.ts'
import { Pod } from '../../../../crds/index.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { createMemorySource } from './memory-source.ts'

const test = suite('diagnosis indexes')

function sourceOf(phases: Readonly<Record<string, string>>) {
  const pod = ([name, phase]: [string, string]) => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { namespace: 'a', name },
    status: phase,
  })
  return createMemorySource([Pod], Object.entries(phases).map(pod) as unknown as ApiObject[])
}

test('an index reads only what changed, and rescans if the changes are unknown', async () => {
  const source = sourceOf({ one: 'up', two: 'up', three: 'down' })
  const read: string[] = []
  const indexer: Indexer = (handle) => {
    read.push(handle.name)
    return [String(source.readStatus(handle))]
  }
  const index = new ObjectIndex(source, Pod, indexer, undefined)
  const after = async (phases: Readonly<Record<string, string>>, changed: string[] | undefined) => {
    Object.assign(source, sourceOf(phases), { changedSince: () => changed })
    read.length = 0
    await index.refresh()
    return [[...index.keys('down')], read]
  }
  await index.refresh()
  assert.equal(await after({ one: 'up', two: 'up', three: 'down' }, []), [['a/three'], []])
  assert.equal(await after({ one: 'down', two: 'up' }, ['a/one', 'a/three', 'a/one']), [['a/one'], ['one']])
  assert.equal(await after({ two: 'down' }, undefined), [['a/two'], ['two']])
  await index.refresh()
  assert.equal(read, ['two'], 'a rescan must skip unchanged objects')
})

test('the status is read correctly wherever it is in the object', () => {
  const status = { phase: 'Running' }
  const nested = { a: 1, status: { phase: 'nested' } }
  for (const object of [
    { spec: nested, status },
    { kind: 'Pod', status, spec: nested },
    { kind: 'Pod', status, spec: {} },
  ])
    assert.equal(readStatus(Buffer.from(JSON.stringify(object))), status)
  assert.is(readStatus(Buffer.from(JSON.stringify({ spec: nested }))), undefined)
})

test.run()
