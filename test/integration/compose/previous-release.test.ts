// extended, deadline: 600 s
/** The commands and servers of 0.5.0 and of this release share a Compose project. The pods are simulated. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { runOrThrow } from '../../../lib/os/command.ts'
import { startControlPlane } from '../../support/api/control-plane.ts'
import { extractCommit } from '../../support/builds/commit-tree.ts'
import { simulatePods } from '../../support/fakes/simulated-pods.ts'
import { startProcess } from '../../support/processes/process.ts'
import { RELEASE_COMMITS, suiteOf } from '../../support/requirements.ts'
import { BROKEN_IMAGE, createProject, type DeployedProject, hasBrokenImage, isPodOf } from './deployed-project.ts'

const test = suiteOf('Compose projects and 0.5.0', { needs: ['compose', 'git history'] })
let tree: string

test.before(async () => {
  tree = await extractCommit(RELEASE_COMMITS['0.5.0'])
  await runOrThrow('npm', ['run', '--silent', 'build'], { cwd: tree, timeoutMs: 300_000 })
})

const release = (version: string, image = 'busybox:1') => ({
  db: { command: version, image },
  web: { command: version, depends_on: ['db'] },
})

async function readVersions(project: DeployedProject): Promise<string> {
  const deployments = await project.list('deployments')
  return deployments.map(({ metadata, spec }) => `${metadata.name}=${spec.template.spec.containers[0].args}`).join(' ')
}

const startOld = (args: readonly string[], options: Parameters<typeof startProcess>[1]) =>
  startProcess([process.execPath, join(tree, 'dist/flotilla.js'), ...args], options)

test('an old command waits for a Rollout, and either release rolls back the history of the other', async () => {
  await using fleet = await startControlPlane()
  await using pods = simulatePods(fleet.admin)
  const project = createProject(fleet, 'mixed')
  const options = { cwd: project.directory, env: { KUBECONFIG: fleet.kubeconfig } }
  const runOld = async (line: string): Promise<string> => {
    const command = await startOld(line.split(' '), options)
    assert.is((await command.exited).code, 0, command.lines.join('\n'))
    return command.lines.join('\n')
  }
  for (const version of ['1', '2']) {
    project.write(release(version))
    await runOld('apply -f compose.yaml')
  }
  assert.is((await project.flotilla('compose -p mixed rollback --wait --min-ready 0')).code, 0)
  assert.is(await readVersions(project), 'db=1 web=1')

  pods.hold(isPodOf('mixed', 'db'))
  project.write(release('3'))
  const first = await project.startBlockedApply('db', '--timeout 2m')
  project.write(release('4'))
  const second = await startOld(['apply', '-f', 'compose.yaml'], options)
  await second.waitForLine(/waiting for rollout\/mixed\/compose-/, { timeoutMs: 60_000 })
  assert.is(await readVersions(project), 'db=3 web=1')
  pods.hold(() => false)
  assert.equal([(await first.ended).code, (await second.exited).code], [0, 0])
  assert.is(await readVersions(project), 'db=4 web=4')

  project.write(release('5'))
  await project.apply(0)
  await runOld('compose rollback --wait --min-ready 0')
  assert.is(await readVersions(project), 'db=4 web=4')
  assert.match(await runOld('delete -f compose.yaml --volumes'), 'namespace "mixed" deleted')
})

test('against an old server, the command deploys, reverts and rolls back by itself', async () => {
  const old: { startControlPlane: typeof startControlPlane } = await import(
    join(tree, 'test/support/api/control-plane.ts')
  )
  await using fleet = await old.startControlPlane()
  await using pods = simulatePods(fleet.admin)
  pods.hold(hasBrokenImage)
  const project = createProject(fleet, 'old')
  for (const version of ['1', '2']) {
    project.write(release(version))
    assert.not.match((await project.apply(0, '--wait')).stderr, 'nothing reverts')
  }
  assert.is((await project.flotilla('compose -p old rollback --wait --min-ready 0')).code, 0)
  project.write(release('3', BROKEN_IMAGE))
  const { stderr } = await project.apply(1, '--atomic --timeout 3s')
  assert.match(stderr, /because the server is too old[\s\S]*the apply failed and was reverted/)
  assert.is(await readVersions(project), 'db=1 web=1')
})

test.run()
