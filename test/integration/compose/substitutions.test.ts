// deadline: 90 s
/** Variables in commands: real Compose substitutes them, and they reach only the container. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { loadProject } from '../../../bin/compose/project.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { writeFiles, writeProject } from '../../support/compose/compose.ts'
import { suiteOf } from '../../support/requirements.ts'
import { createProject } from './deployed-project.ts'

const test = suiteOf('variables in the commands of a Compose project', { needs: ['compose'] })

test('substituted words are found in every form and file, whatever their value', async () => {
  const directory = writeProject('shop', {
    '.env': "A=run\nB='two words'\nC=1\n",
    'base.yaml': 'services: {base: {image: a, command: "serve --db $B"}}',
    'included.yaml': 'services: {included: {image: a, entrypoint: [tini, $A, $$HOME]}}',
    'compose.yaml': `
      include: [included.yaml]
      services:
        extended: {extends: {file: base.yaml, service: base}}
        literal: {image: a, command: "run 'a b' $$A 1", healthcheck: {test: run}}
        check: {image: a, healthcheck: {test: ping $$$C}}`,
  })
  const project = await loadProject({ files: [join(directory, 'compose.yaml')] }, new AbortController().signal)
  const found = Object.fromEntries([...project.substitutedWords].map(([name, words]) => [name, [...words]]))
  assert.equal(found, { extended: ['two', 'words'], included: ['run'], check: ['ping $1'] })
})

test('a value is only in a Secret, whose name changes only with the value', async () => {
  await using fleet = await startControlPlane({ controllers: false })
  const project = createProject(fleet, 'shop', { '.env': 'URL=hunter-1' })
  project.write({ web: { command: 'serve --db=$URL', healthcheck: { test: ['CMD', 'ping', '$URL'] } } })
  const { stdout: planned } = await project.apply(0, '--dry-run')
  assert.is((await project.apply(0, '--dry-run')).stdout, planned)
  await project.apply(0)
  assert.match((await project.names('secrets')).join(), /web-env-\w+/.exec(planned)?.[0] ?? 'a planned Secret')
  assert.match((await project.apply(0)).stderr, 'is up to date')

  writeFiles(project.directory, { '.env': 'URL=hunter-2' })
  assert.match((await project.apply(0)).stdout, /web configured/)
  for (const line of ['get deployments,events -o json', 'history deployment/web -o json']) {
    const { stdout } = await project.flotilla(line)
    assert.match(stdout, 'web')
    assert.not.match(stdout, 'hunter')
  }
})

test.run()
