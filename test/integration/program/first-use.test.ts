// deadline: 240 s
/** Modules are loaded on first use, which must work at any time and in any order. */
import { cpSync, renameSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openModuleFile } from '../../../bin/loader/module-file.ts'
import { openProgram } from '../../../bin/loader/run.ts'
import { Job, Pod } from '../../../crds/kubernetes/index.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { recentKubectl } from '../../support/clients/kubectl.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until, untilMatches } from '../../support/until.ts'
import { config, db, definition, job, service, unit, version, workload } from '../cli/atomic-manifests.ts'
import { PATIENT, startDaemons } from './daemons.ts'

const test = suite('the first use of a module')
const DIST = dirname(BUNDLE)
const stream = (...objects: object[]) => objects.map((each) => JSON.stringify(each)).join('\n')

function copyBuild(): string {
  const root = tempDir()
  cpSync(DIST, join(root, 'dist'), { recursive: true, filter: (path) => path !== join(DIST, 'package') })
  cpSync(join(DIST, '../prebuilds'), join(root, 'prebuilds'), { recursive: true })
  return join(root, 'dist')
}

test('every export of every module can be evaluated, also after the package was replaced', () => {
  const dist = copyBuild()
  const { paths, readSource } = openModuleFile(dist)
  const link = openProgram(dist)
  writeFileSync(join(dist, 'next'), 'another build')
  renameSync(join(dist, 'next'), join(dist, 'modules.js'))
  // This package needs a polyfill, which its only user loads first.
  link(paths.indexOf('packages/reflect-metadata.js'), 0)
  let exportCount = 0
  // The first module would run a command.
  for (let id = paths.length - 1; id > 0; id--) {
    const source = readSource(id).toString()
    // The build cannot check the names that are imported from a package.
    for (const [, from, name = ''] of source.matchAll(/\?\?=\$\$\((\d+),0\)\.(\w+)\)/g)) {
      const namespace = link(Number(from), 0) as Record<string, unknown>
      assert.is.not(namespace[name], undefined, `${paths[id]} imports ${name}, which ${paths[Number(from)]} lacks`)
    }
    const table = source.split('switch($$0)').at(-1) ?? ''
    for (const [, number] of table.matchAll(/case (\d+):/g)) {
      exportCount++
      link(id, Number(number))
    }
  }
  assert.ok(exportCount > paths.length)
})

test('the daemons load features without reading their program again, which a hung disk would not allow', async () => {
  const dist = copyBuild()
  await using fleet = await startDaemons(join(dist, 'flotilla.js'))
  const { admin, kubeconfig } = fleet.server
  const daemons = ['server', 'standby', 'agent'] as const
  const before = daemons.map((name) => fleet.usageOf(name).modules.length)
  // The processes have this file open, so any read of a module now fails.
  truncateSync(join(dist, 'modules.js'))
  await fleet.leader.stop()

  const objects = [unit('first', 'echo started; exec sleep 1000'), config('first', {})]
  await fleet.run('apply -f - --atomic --min-ready 0 --timeout 60s', stream(...objects))
  await untilMatches(async () => (await fleet.run('logs unit/first.service')).stdout, /started/, PATIENT)
  assert.match((await fleet.run('exec m1 -- echo reached')).stdout, 'reached')
  const rule = [{ rule: 'self.size > 0' }]
  await fleet.run('apply -f - --wait', stream(definition('example.com', version('v1', 'size', true, rule))))
  await fleet.run('apply -f -', stream(db('example.com/v1', 'first', { size: 1 })))
  await fleet.run('apply -f -', stream(workload('Deployment', 'web'), job('task', {}), service('web', 'web')))
  const countPods = async () => (await admin.list(Pod, { namespace: 'default' })).items.length
  await until(async () => (await countPods()) === 2, { what: 'the pods of the workloads', ...PATIENT })
  for (const line of [
    'create configmap typed',
    'explain units.spec',
    'get all -A',
    'drain m1 --dry-run=server --force',
  ]) {
    const { code, stderr } = await recentKubectl().run(line.split(' '), { kubeconfig })
    assert.is(code, 0, `${line}: ${stderr}`)
  }
  await admin.delete(Job, 'task', { namespace: 'default' })
  await fleet.run('delete unit/first.service')
  await until(async () => (await admin.list(Unit)).items.length === 0, { what: 'the unit has stopped', ...PATIENT })

  for (const [at, name] of daemons.entries())
    assert.ok(fleet.usageOf(name).modules.length > (before[at] ?? 0), `${name} has loaded nothing`)
})

test.run()
