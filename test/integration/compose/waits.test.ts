// deadline: 120 s
/** The results of `up` and `down` when their wait for the containers does not end normally. */
import * as assert from 'uvu/assert'
import { Pod } from '../../../crds/kubernetes/index.ts'
import { type CommandResult, runCommand } from '../../support/clients/cli.ts'
import { writeProject } from '../../support/compose/compose.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { useWorkloadFleet } from '../workloads/fleet.ts'
import { isPodOf } from './deployed-project.ts'

const test = suiteOf('the waits of the Compose commands', { needs: ['compose'] })
const fleet = useWorkloadFleet(test, { machines: { m1: {}, m2: {} } })

function up(name: string, keys: object, ...flags: string[]): Promise<CommandResult> {
  const services = { web: { image: 'busybox:1', pull_policy: 'never', restart: 'always', ...keys } }
  const directory = writeProject(name, { 'compose.yaml': JSON.stringify({ services }) })
  return runCommand(['compose', '--project-directory', directory, 'up', ...flags], fleet)
}

test('up announces no success if a container does not start', async () => {
  fleet.simulatedPods.hold(isPodOf('held', 'web'))
  const { stderr } = await up('held', {}, '-d', '--wait-timeout', '3')
  assert.match(stderr, 'service web did not start', stderr)
  assert.not.match(stderr, 'the project was applied')
})

test('down stops waiting when the machine is found lost, and fails only for a writer', async () => {
  assert.is((await runCommand(['cordon', 'm2'], fleet)).code, 0)
  for (const [name, keys] of Object.entries({ stateless: {}, writer: { volumes: ['/srv/data:/data'] } })) {
    const { code, stderr } = await up(name, keys, '--wait', '--min-ready', '0')
    assert.is(code, 0, stderr)
  }
  fleet.simulatedPods.silence('m1')
  const down = (name: string): Promise<CommandResult> => runCommand(['compose', '-p', name, 'down'], fleet)
  const results = Promise.all([down('stateless'), down('writer')])
  const areTerminating = async (): Promise<boolean> => {
    const { items } = await fleet.admin.list(Pod)
    return items.filter(({ metadata }) => metadata.deletionTimestamp).length === 2
  }
  await until(areTerminating, { what: 'both pods are terminating', timeoutMs: 30_000 })
  await fleet.lose('m1')

  const [stateless, writer] = await results
  assert.is(stateless.code, 0, stateless.stderr)
  assert.is(writer.code, 1)
  assert.match(writer.stderr, 'web has a container on m1, which does not respond', writer.stderr)
})

test.run()
