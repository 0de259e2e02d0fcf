// extended, deadline: 240 s
/** `volume move` and `drain` report an application that does not run on its new machine. */
import * as assert from 'uvu/assert'
import { runCommand } from '../support/clients/cli.ts'
import { buildClaimPod, claimWorkloads, IDLE } from '../support/lab/claim-workloads.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { suiteOf } from '../support/requirements.ts'

const test = suiteOf('failures after moves', { needs: ['lab', 'nftables', 'docker', 'kubectl', 'rsync'] })
const ONLY_ON_M1 = '/var/lib/only-on-m1'
const EXITS_ON_M2 = `sleep 0.5; test -d ${ONLY_ON_M1} && exec sleep infinity`
let fleet: LabFleet

test.before(async () => {
  fleet = await startLabFleet(2)
  await fleet.on('m1', `mkdir ${ONLY_ON_M1}`)
})
test.after.each(async () => {
  await fleet.kubectl('delete', 'units.flotilla.dev,statefulsets,pvc', '--all')
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

/** Resolves with standard error. */
async function run(command: string, exitCode = 0): Promise<string> {
  const { code, stdout, stderr } = await runCommand(command.split(' '), fleet.product)
  assert.is(code, exitCode, stdout + stderr)
  return stderr
}

async function startOnM1(name: string, ...settings: readonly string[]): Promise<void> {
  await run('uncordon m1')
  await run('cordon m2')
  await fleet.apply({ [name]: { service: ['ExecStart=/bin/sleep infinity', ...settings] } })
  await fleet.activeOn(name)
  await run('uncordon m2')
}

test('a move fails if its Unit fails on the target, and a revert repairs that', async () => {
  await startOnM1('db.service', 'StateDirectory=db', `WorkingDirectory=${ONLY_ON_M1}`)
  await startOnM1('cache.service', 'StateDirectory=cache')
  const stderr = await run('volume move unit/db.service unit/cache.service --to m2', 1)
  assert.match(stderr, 'the data of unit/db.service has moved, but')
  assert.match(stderr, 'unit/db.service has failed on m2: ')
  assert.match(stderr, 'flotilla volume revert unit/db.service')
  assert.match(stderr, 'not moved: unit/cache.service')
  assert.not.match(stderr, 'discard')
  await run('volume revert unit/db.service')
  assert.equal(await fleet.activeOn('db.service', 'cache.service'), ['m1', 'm1'])

  await run('volume move unit/cache.service --to m2')
  assert.match(await run('volume revert unit/cache.service'), 'warning: unit/cache.service will be stopped')
})

test('a move fails if its pod does not become ready, unless it was unready before', async () => {
  const workloads = claimWorkloads(fleet.product.admin)
  await workloads.createClaim('data')
  const pod = buildClaimPod(`/usr/bin/mkdir /data/first-run && /usr/bin/touch /ready; ${IDLE}`, ['data'])
  const readinessProbe = { exec: { command: ['/usr/bin/test', '-e', '/ready'] }, periodSeconds: 1, timeoutSeconds: 10 }
  await workloads.createSet('app', { ...pod, containers: pod.containers.map((one) => ({ ...one, readinessProbe })) })
  const source = (await workloads.readyPod('app-0')).spec.nodeName
  const stderr = await run(`volume move pvc/data --to ${source === 'm1' ? 'm2' : 'm1'} --timeout 5s`, 1)
  assert.match(stderr, 'flotilla why pod/default/app-0')
  assert.match(stderr, 'flotilla volume revert pvc/default/data')
  await run(`volume move pvc/data --to ${source}`)
})

test('a drain names the units that have failed on their new machine', async () => {
  await startOnM1('broken.service', `WorkingDirectory=${ONLY_ON_M1}`)
  await startOnM1('healthy.service')
  const stderr = await run('drain m1')
  await run('uncordon m1')
  assert.match(stderr, /warning: unit\/broken.service has failed on m2: .*flotilla why unit\/broken.service/)
  assert.not.match(stderr, 'healthy.service')
})

test('a drain with volume moves does not continue after a Unit that runs only briefly', async () => {
  await startOnM1('brief.service', 'StateDirectory=brief', 'ExecStart=', `ExecStart=/bin/sh -c "${EXITS_ON_M2}"`)
  assert.match(await run('drain m1 --move-volumes --timeout 8s', 1), 'waiting for unit/brief.service')
  await run('uncordon m1')
})

test.run()
