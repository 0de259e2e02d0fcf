// deadline: 120 s
/** `flotilla status --production` and the commands that it prints, with real controllers and simulated machines. */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, Machine, NetworkPolicy, StatefulSet, Unit } from '../../../crds/index.ts'
import { HorizontalPodAutoscaler } from '../../../crds/kubernetes/autoscaling.ts'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { fixItem, type RunLine, splitArguments, statusCommand, untilItem } from '../../support/clients/production.ts'
import { registerSimulatedMachine } from '../../support/fakes/simulated-machine.ts'
import { simulatePods } from '../../support/fakes/simulated-pods.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import {
  deployment,
  ingress,
  inNamespace,
  listOf,
  manifest,
  podSpec,
  service,
  serviceUnit,
  workload,
} from '../../support/objects/workload-objects.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('the production checks')
const step = scenario(test)
const RBAC = 'rbac.authorization.k8s.io'
const LEASE_MS = 600_000
let fleet: ControlPlane

const run: RunLine = async (line) => {
  const { code, stdout, stderr } = await runCommand(splitArguments(line), fleet)
  return { code, output: stdout || stderr }
}

async function apply(...objects: object[]): Promise<void> {
  const { code, stderr } = await runCommand(['apply', '-f', '-'], {
    kubeconfig: fleet.kubeconfig,
    stdin: listOf(objects),
  })
  assert.is(code, 0, stderr)
}

async function addMachine(name: string): Promise<void> {
  await registerSimulatedMachine(fleet.admin, name, {}, LEASE_MS)
  const body = { status: { allocatable: { cpu: '4', memory: '4Gi', pods: '110' } } }
  await fleet.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body })
}

test.before(async () => {
  fleet = await startControlPlane()
  for (const name of ['m1', 'm2']) await addMachine(name)
})
test.after(async () => {
  await fleet?.[Symbol.asyncDispose]()
})

step('the example site passes as it is', async () => {
  assert.is(
    (await run(`flotilla apply -f '${join(import.meta.dirname, '../../../manifests/examples/site.yaml')}'`)).code,
    0,
  )
  for (const id of ['requests', 'probes', 'replicas', 'budgets', 'spare-room', 'dns'])
    await untilItem(run, id, 'passed')
})

step('applications pass after one command and one rollout each, and a database keeps its single replica', async () => {
  const unit = serviceUnit('api@.service', 'ExecStart=/bin/sleep infinity', {
    replicas: 1,
    ports: [{ port: 80 }],
    template: { labels: { app: 'api' } },
  })
  await apply(deployment('shop'), workload('StatefulSet', 'db'), unit, service('shop'), service('db'), service('api'))
  const ids = ['requests', 'probes', 'replicas', 'budgets']
  const { output: report } = await run(statusCommand(...ids))
  const commands = report.match(/^ +flotilla .*/gm) ?? []
  assert.is(commands.length, 3, report)
  for (const command of commands) {
    const { code, output } = await run(command.replace('CPU', '10m').replace('MEMORY', '16Mi'))
    assert.is(code, 0, output)
  }
  await using _pods = simulatePods(fleet.admin, { onlyBound: true })
  for (const id of ids) await untilItem(run, id, 'passed')
  const applications = [
    await fleet.admin.get(Deployment, 'shop', { namespace: 'default' }),
    await fleet.admin.get(StatefulSet, 'db', { namespace: 'default' }),
    await fleet.admin.get(Unit, 'api@.service'),
  ]
  for (const { metadata } of applications) assert.is(metadata.generation, 2, metadata.name)
  const { findings } = await untilItem(run, 'replicas', 'passed')
  assert.equal(
    findings.map(({ subject, state }) => `${subject} ${state}`),
    ['statefulset/default/db exempt'],
  )
  await run('flotilla set budget deployment/shop --max-unavailable 0')
  await fixItem(run, 'budgets')
})

step('a fleet without spare room passes with one more machine', async () => {
  await apply(deployment('large', podSpec(undefined, { resources: { requests: { cpu: '3' } } }), { replicas: 2 }))
  await using _pods = simulatePods(fleet.admin, { onlyBound: true })
  const { findings } = await untilItem(run, 'spare-room', 'failed')
  assert.match(findings[0]?.message ?? '', /large-.* would stay down: .*cpu/)
  await addMachine('m3')
  await untilItem(run, 'spare-room', 'passed')
})

step('access and maintenance pass after the printed commands', async () => {
  await using receiver = await startReceiver()
  await untilItem(run, 'unit-writers', 'passed')
  await run('flotilla user create anna --role edit')
  await run('flotilla token create')
  for (const id of ['unit-writers', 'join-tokens', 'legacy-clients', 'update-window']) await fixItem(run, id)
  await fixItem(run, 'notifications', { NAME: 'chat', FORMAT: 'json', URL: receiver.url, HEARTBEAT_URL: receiver.url })
})

step("a tenant's namespace is isolated, except for its published port", async () => {
  const binding = manifest(`${RBAC}/v1`, 'RoleBinding', 'anna', {
    roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'edit' },
    subjects: [{ apiGroup: RBAC, kind: 'User', name: 'anna' }],
  })
  const objects = [binding, service('web', 'web', 8080), service('db'), ingress('web', 'web')]
  await apply(manifest('v1', 'Namespace', 'team', {}), binding, ...objects.map((each) => inNamespace('team', each)))
  await fixItem(run, 'tenants')
  const readRules = async () =>
    (await fleet.admin.list(NetworkPolicy, { namespace: 'team' })).items.flatMap(({ spec }) => spec?.ingress)
  const sameNamespace = { from: [{ podSelector: {} }] }
  assert.equal(await readRules(), [{ ports: [{ protocol: 'TCP', port: 8080 }] }, sameNamespace])
  await run('flotilla delete ingress web -n team')
  await run('flotilla set isolation team')
  assert.equal(await readRules(), [sameNamespace])
})

step('an isolation that 0.4.0 has set stops selecting the pods of Compose projects', async () => {
  const scope = { namespace: 'team' }
  const readSelector = async () => (await fleet.admin.get(NetworkPolicy, 'same-namespace', scope)).spec?.podSelector
  const selector = await readSelector()
  const body = { spec: { podSelector: { matchExpressions: null } } }
  await fleet.admin.patch(NetworkPolicy, 'same-namespace', { ...scope, type: 'merge', body })
  await until(async () => (await readSelector())?.matchExpressions, { what: 'the narrowed policy' })
  assert.equal(await readSelector(), selector)
})

step('a missing permission makes an item unknown, with an exit code of its own', async () => {
  const kubeconfig = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfig, (await run('flotilla user create viewer --role view')).output)
  const command = `${statusCommand('join-tokens')} --kubeconfig ${kubeconfig}`
  const { code, output } = await run(command)
  assert.match(output, /^unknown +join-tokens .*\n.*forbidden/m)
  assert.is(code, 3)
  assert.is((await run(`${command} --check`)).code, 1)
  assert.is((await run(statusCommand('join-tokens'))).code, 0)
  assert.is((await run(statusCommand('requests'))).code, 1)
  assert.is((await run(`${statusCommand('requests')} --skip requests:deployment/default/large`)).code, 0)
})

step('with an autoscaler, --replicas sets its minimum, and the other settings still apply', async () => {
  const scope = { namespace: 'default' }
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'shop' }
  await apply(
    manifest('autoscaling/v2', 'HorizontalPodAutoscaler', 'shop', { spec: { scaleTargetRef, maxReplicas: 4 } }),
  )
  await run('flotilla set application deployment/shop --replicas 3 --probe-port 80 --probe-path /ready')
  assert.is((await fleet.admin.get(HorizontalPodAutoscaler, 'shop', scope)).spec.minReplicas, 3)
  assert.match(JSON.stringify((await fleet.admin.get(Deployment, 'shop', scope)).spec), '"path":"/ready"')
})

step('a setting that the server refuses leaves the others unapplied', async () => {
  await apply(deployment('no-budget'))
  const readSpecs = async (): Promise<unknown[]> => {
    const lists = [await fleet.admin.list(Deployment), await fleet.admin.list(HorizontalPodAutoscaler)]
    // The autoscaler changes the number of replicas by itself.
    return lists.map(({ items }) => items.map(({ spec }) => ({ ...spec, replicas: undefined })))
  }
  const before = await readSpecs()
  for (const name of ['shop', 'no-budget']) {
    const settings = '--cpu 7m --replicas 4 --max-unavailable many'
    const { code, output } = await run(`flotilla set application deployment/${name} ${settings}`)
    assert.is(code, 1, output)
    assert.match(output, 'maxUnavailable')
    assert.not.match(output, 'would')
  }
  assert.equal(await readSpecs(), before)
})

step('a setting that replaces a field of a manifest says so once', async () => {
  const budget = { spec: { minAvailable: 1, selector: { matchLabels: { app: 'replaced' } } } }
  await apply(deployment('replaced'), manifest('policy/v1', 'PodDisruptionBudget', 'replaced', budget))
  const readNotes = async (line: string): Promise<string> => {
    const { code, stderr } = await runCommand(splitArguments(`flotilla set ${line}`), fleet)
    assert.is(code, 0, stderr)
    return stderr
  }
  assert.match(await readNotes('budget deployment/replaced --max-unavailable 1'), "replaced the budget's minAvailable")
  assert.not.match(await readNotes('budget deployment/replaced --max-unavailable 2'), 'this replaced')
  assert.not.match(await readNotes('probe deployment/replaced --port 80'), 'this replaced')
  assert.match(await readNotes('probe deployment/replaced --port 80 --path /'), "the readiness probe's tcpSocket")
})

step('bad input is rejected with its cause', async () => {
  const errors = {
    'status --production --skip backup': 'there is no item "backup"',
    'status --skip backups': 'requires --production',
    'status --production web': 'checks the whole fleet',
    'set requests deployment/shop --memory 128': 'at least 1Mi',
    'set requests api@1 --cpu 1': 'change api@.service instead',
    'set probe deployment/shop --port http': 'no port named',
    'set application deployment/shop': 'at least one setting',
    'set application deployment/shop --probe-path /': 'requires --probe-port',
    'set application deployment/shop --cpu 1 --failover none': 'is not a unit',
    'set replicas site 2': 'has no replicas',
    'set budget service/shop': 'is not a unit',
    'update window 25:00': 'invalid window',
    'volume schedule missing --backups @daily': 'add --all',
  }
  for (const [line, expected] of Object.entries(errors)) {
    const { code, output } = await run(`flotilla ${line}`)
    assert.is(code, 1, line)
    assert.match(output, expected, output)
  }
})

test.run()
