import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readManifests } from '../../../../../bin/cli/objects/manifests.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite('manifests')

/** Returns the objects on standard input as kind/name. */
async function namesOf(text: string): Promise<string[]> {
  const found = await readManifests(['-'], { stdin: Readable.from([Buffer.from(text)]) })
  return found.map((one) => ('error' in one ? one.error.message : `${one.object.kind}/${one.object.metadata.name}`))
}

test('the items of a typed list may omit their kind', async () => {
  const lists: Readonly<Record<string, readonly string[]>> = {
    'kind: ConfigMapList\nitems: [{metadata: {name: a}}, {metadata: {name: b}}]': ['ConfigMap/a', 'ConfigMap/b'],
    'kind: List\nitems: [{apiVersion: v1, kind: Secret, metadata: {name: a}}]': ['Secret/a'],
    'kind: List\nitems: [{apiVersion: v1, metadata: {name: a}}]': ['kind is missing or not a string'],
    'kind: List\nitems:': [],
    'kind: AllowList\nmetadata: {name: a}\nspec: {items: [b]}': ['AllowList/a'],
  }
  for (const [yaml, names] of Object.entries(lists)) assert.equal(await namesOf(`apiVersion: v1\n${yaml}`), names, yaml)
})

test('a directory is read with its symlinks, and a unit file with its drop-ins', async () => {
  const directory = tempDir()
  const dropIns = join(directory, 'web.service.d')
  mkdirSync(dropIns)
  writeFileSync(join(directory, 'web.service'), '[Service]\nExecStart=sleep 9')
  writeFileSync(join(dropIns, '20-b.conf'), '[Service]\r\nNice=1\r\n')
  writeFileSync(join(dropIns, '10-a.conf'), '[Service]\nNice=2\n')
  writeFileSync(join(dropIns, 'README'), 'not read')
  writeFileSync(join(directory, 'data'), 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n')
  symlinkSync('data', join(directory, 'map.yaml'))
  const [map, unit] = await readManifests([directory], { stdin: Readable.from([]) })
  assert.is(map && 'object' in map && map.object.kind, 'ConfigMap')
  assert.equal(unit && 'object' in unit && unit.object.spec, {
    content: '[Service]\nExecStart=sleep 9\n',
    dropIns: [
      { name: '10-a.conf', content: '[Service]\nNice=2\n' },
      { name: '20-b.conf', content: '[Service]\nNice=1\n' },
    ],
  })
  const [alone] = await readManifests([join(dropIns, '10-a.conf')], { stdin: Readable.from([]) })
  assert.match(alone && 'error' in alone ? alone.error.message : '', /^this is a drop-in: apply web\.service from/)
})

test.run()
