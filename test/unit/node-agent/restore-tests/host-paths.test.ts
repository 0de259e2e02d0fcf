import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/index.ts'
import { restrictHostPaths } from '../../../../node-agent/restore-tests/host-paths.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('host paths of a restore test')

test('only read-only paths that do not overlap the live data are mounted', async () => {
  const root = tempDir()
  for (const name of ['live/inner', 'live-tools']) mkdirSync(join(root, name), { recursive: true })
  symlinkSync('live', join(root, 'link'))
  writeFileSync(join(root, 'file'), '')
  const mounted = async (name: string, readOnly: boolean) => {
    const volumes = [{ name: 'v', hostPath: { path: join(root, name) } }]
    const containers = [{ name: 'c', volumeMounts: [{ name: 'v', mountPath: '/v', readOnly }] }]
    const spec = await restrictHostPaths({ volumes, containers } as Pod['spec'], [join(root, 'live')])
    if (spec.containers[0]?.volumeMounts?.length === 0) return 'nothing'
    return spec.volumes?.[0]?.hostPath ? 'host' : 'empty'
  }
  for (const name of ['live-tools', 'file']) assert.is(await mounted(name, true), 'host', name)
  for (const name of ['.', 'live', 'live/inner', 'link']) assert.is(await mounted(name, true), 'empty', name)
  assert.is(await mounted('live-tools', false), 'empty')
  assert.is(await mounted('file', false), 'nothing')
})

test.run()
