// deadline: 60 s
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { REBOOT_REQUEST } from '../../../crds/keys/machines.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type CommandOptions, type CommandResult, runCommand, startCommand } from '../../support/clients/cli.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { manifest } from './manifest.ts'

const test = suite('the command, with a server')
let fleet: TestServer

const flotilla = (args: string, options: CommandOptions = {}): Promise<CommandResult> =>
  runCommand(args.split(' '), { kubeconfig: fleet.kubeconfig, ...options })

test.before(async () => {
  fleet = await startTestServer()
})
test.after(() => fleet[Symbol.asyncDispose]())
test.after.each(async () => {
  await flotilla('delete units --all')
})

test('kinds are resolved by plural, singular, short or qualified name, case-insensitively', async () => {
  await flotilla('apply -f -', { stdin: manifest('web.service') })
  for (const kind of ['units', 'unit', 'un', 'Units', 'UNIT', 'units.flotilla.dev', 'unit.v1.flotilla.dev'])
    assert.is((await flotilla(`get ${kind} -o name`)).stdout, 'unit.flotilla.dev/web.service\n', kind)
  assert.match((await flotilla('get gadgets')).stderr, /^error: the server has no kind "gadgets"; available: .*units/)
})

test('get prints tables, wide tables, names and whole objects', async () => {
  await flotilla('apply -f -', { stdin: `${manifest('a.service')}---\n${manifest('b.service', { app: 'db' })}` })
  assert.match(
    (await flotilla('get units')).stdout,
    /^NAME +DESIRED +MACHINE .*AGE\na\.service +launched .*\nb\.service .*\n$/,
  )
  assert.match(
    (await flotilla('get units -o wide')).stdout,
    /^NAME .*SCHEDULED +PID +HASH +AGE +REASON +SINCE +HOLDER +SET +REPLICAS +LISTENS\n/,
  )
  assert.match((await flotilla('get units -l app=db --no-headers')).stdout, /^b\.service .*\n$/)
  assert.match(
    (await flotilla('get un --field-selector metadata.name=a.service -o name')).stdout,
    /^unit.flotilla.dev\/a.service\n$/,
  )
  const both = JSON.parse((await flotilla('get units -o json')).stdout)
  assert.equal([both.kind, both.items.length], ['List', 2])
  const one = parse((await flotilla('get unit/a.service -o yaml')).stdout) as Unit
  assert.is(one.metadata.name, 'a.service')
  assert.is(one.metadata.managedFields, undefined)
})

test('why explains where traffic to a Service fails and suggests a fix', async () => {
  const service = JSON.stringify({
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: 'db', namespace: 'default' },
    spec: { selector: { app: 'database' }, ports: [{ port: 5432 }] },
  })
  await flotilla('apply -f -', { stdin: `${manifest('a.service', { app: 'db' })}---\n${service}` })
  // The two commands read the clock at different times.
  const explain = async (word: string) => (await flotilla(`why ${word}`)).stdout.replace(/ +\d+s ago/g, ' AGE')
  const [output, ...others] = await Promise.all(['service/db', 'svc/default/db'].map(explain))
  assert.match(
    output ?? '',
    /^service\/db has no working endpoints\n.*app=database\n.*unit\/a\.service: it has app=db, not /,
  )
  assert.match(output ?? '', /\nNext\n {2}kubectl patch service db -n default /)
  assert.equal(others, [output])
  assert.match((await flotilla('why service/none')).stderr, /services "none" not found/)
})

test('get prints the existing objects and fails for the missing ones', async () => {
  await flotilla('apply -f -', { stdin: manifest('a.service') })
  const { code, stdout, stderr } = await flotilla('get unit a.service z.service')
  assert.is(code, 1)
  assert.match(stdout, /^NAME .*\na\.service .*\n$/)
  assert.is(stderr, 'Error from server (NotFound): units.flotilla.dev "z.service" not found\n')
  assert.match((await flotilla('get unit/a.service namespace/default')).stdout, /^unit\.flotilla\.dev\/a\.service/m)
})

test('delete removes by name, file and label, waits, and reports missing objects', async () => {
  const all = ['a', 'b', 'c', 'd'].map((name) => manifest(`${name}.service`, { app: name }))
  await flotilla('apply -f -', { stdin: all.join('---\n') })
  assert.is((await flotilla('delete unit a.service')).stdout, 'unit.flotilla.dev "a.service" deleted\n')
  assert.is((await flotilla('delete unit/b.service --wait=false')).code, 0)
  assert.is((await flotilla('delete -f -', { stdin: all[2] ?? '' })).code, 0)
  assert.is((await flotilla('delete units -l app=d')).code, 0)
  assert.is((await flotilla('get units')).stderr, 'No resources found\n')
  assert.is((await flotilla('delete unit a.service')).code, 1)
  assert.is((await flotilla('delete unit a.service --ignore-not-found')).code, 0)
  assert.match((await flotilla('delete units')).stderr, /^error: specify names/)
})

test('delete names the finalizers of an object that remains', async () => {
  const held = manifest('held.service').replace('metadata:', 'metadata:\n  finalizers: [example.org/hold]')
  await flotilla('apply -f -', { stdin: held })
  const { code, stderr } = await flotilla('delete unit held.service --timeout 100ms')
  assert.is(code, 1)
  assert.match(stderr, /still exists; it is held by example\.org\/hold\n$/)
  await fleet.admin.patch(Unit, 'held.service', { type: 'merge', body: { metadata: { finalizers: null } } })
})

test('watch prints a line per change, with the event type on request', async () => {
  const rows = startCommand(['watch', 'units'], { kubeconfig: fleet.kubeconfig })
  const events = startCommand(['get', 'units', '-w', '--output-watch-events', '--no-headers'], {
    kubeconfig: fleet.kubeconfig,
  })
  await flotilla('apply -f -', { stdin: manifest('web.service') })
  await Promise.all([rows, events].map((each) => each.waitForOutput(/web\.service/)))
  await fleet.admin.patch(Unit, 'web.service', { type: 'merge', body: { spec: { desiredState: 'inactive' } } })
  await rows.waitForOutput(/web\.service +inactive/)
  await flotilla('delete unit web.service')
  await events.waitForOutput(
    /ADDED +web\.service +launched.*\nMODIFIED +web\.service +inactive.*\nDELETED +web\.service/,
  )
  for (const each of [rows, events]) {
    const { code, stderr } = await each.interrupt()
    assert.equal([code, stderr], [0, ''])
  }
})

test('a watch of one object shows only that object and rejects a missing one', async () => {
  await flotilla('apply -f -', { stdin: `${manifest('a.service')}---\n${manifest('b.service')}` })
  const watch = startCommand(['watch', 'unit', 'a.service', '-o', 'name'], { kubeconfig: fleet.kubeconfig })
  await watch.waitForOutput(/a\.service/)
  await fleet.admin.patch(Unit, 'b.service', { type: 'merge', body: { metadata: { labels: { x: 'y' } } } })
  await fleet.admin.patch(Unit, 'a.service', { type: 'merge', body: { metadata: { labels: { x: 'y' } } } })
  await watch.waitForOutput(/a\.service\n.*a\.service/)
  assert.not.match((await watch.interrupt()).stdout, /b\.service/)
  assert.is((await flotilla('watch unit z.service')).code, 1)
})

test('completion offers kinds and names, and nothing on failure', async () => {
  await flotilla('apply -f -', { stdin: manifest('web.service') })
  const complete = async (...words: string[]): Promise<string> =>
    (await runCommand(['__complete', '--', ...words], { kubeconfig: fleet.kubeconfig })).stdout
  assert.is(await complete('get', 'un'), 'units\n')
  assert.is(await complete('delete', '-l', 'x=y', 'unit', 'w'), 'web.service\n')
  assert.is(await complete('get', 'unit/'), 'unit/web.service\n')
  assert.is(await complete('why', 'unit/w'), 'unit/web.service\n')
  assert.match(await complete('why', ''), /^web.service\nunit\/\nmachine\/\npod\/\nservice\/\ndeployment\/\n/)
  assert.is(await complete('why', 'service/kubern'), 'service/kubernetes\n')
  assert.is(await complete('why', 'po/kube-s'), 'po/kube-system/\n')
  assert.is(await complete('why', 'svc/default/k'), 'svc/default/kubernetes\n')
  assert.is(await complete('journal', 'w'), 'web.service\n')
  assert.is(await complete('logs', 'd'), 'deployment/\ndaemonset/\n')
  assert.is(await complete('restart', 'deploy/kube-s'), 'deploy/kube-system/\n')
  assert.is(await complete('top', 'de'), 'deployments\ndeployment/\n')
  assert.is(await complete('undo', 'configm'), 'configmap/\n')
  assert.is(await complete('history', 'namespace/def'), 'namespace/default\n')
  assert.is(await complete('get', 'gadget', ''), '')
  const away = await runCommand(['__complete', '--', 'get', ''], { kubeconfig: '/nowhere' })
  assert.equal(away, { code: 0, stdout: '', stderr: '' })
})

test('update commands show and control rollouts', async () => {
  assert.match((await flotilla('update status')).stderr, /^there is no UpdatePolicy/)
  await fleet.admin.create(Machine, { metadata: { name: 'm1' } })
  const staged = { bootID: 'b1', update: { phase: 'Staged', version: '1.0', staged: { version: '2.0' } } }
  await fleet.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body: { status: staged } })
  assert.match((await flotilla('why machine/m1')).stdout, /update: Staged 2\.0\n.*no UpdatePolicy selects it/)
  assert.match((await flotilla('reboot m1')).stderr, /no UpdatePolicy selects m1.*flotilla exec m1 -- systemctl reboot/)
  assert.match((await flotilla('reboot --help')).stdout, /An UpdatePolicy must select the machine.*update window/s)
  for (const name of ['web', 'db'])
    await fleet.admin.create(UpdatePolicy, {
      metadata: { name },
      spec: {
        release: { version: '2.0' },
        ...(name === 'db' && { machineSelector: { matchLabels: { db: '1' } } }),
      } as never,
    })
  const spec = async () => (await fleet.admin.get(UpdatePolicy, 'web')).spec
  assert.is((await flotilla('update pause')).stdout.match(/paused: no more reboot locks are granted/g)?.length, 2)
  assert.match(
    (await flotilla('update status web')).stdout,
    /^updatepolicy\/web Paused: .*\n {2}flotilla update resume web\nMACHINE/,
  )
  assert.match(
    (await flotilla('why machine/m1')).stdout,
    /UpdatePolicy web grants no reboot locks: the policy is paused\n/,
  )
  assert.is((await flotilla('update resume')).stderr, 'error: specify a policy: db, web\n')
  assert.is((await flotilla('update resume web')).stdout, 'updatepolicy/web resumed\n')
  assert.is((await spec()).paused, false)
  assert.is((await flotilla('update approve web')).stdout, 'updatepolicy/web is not waiting for approval\n')
  const awaiting = { approval: '2.0/stage/all', message: 'stage all of 2.0' }
  await fleet.admin.patch(UpdatePolicy, 'web', {
    type: 'merge',
    subresource: 'status',
    body: { status: { awaiting } },
  })
  assert.is((await flotilla('update approve updatepolicy/web')).stdout, 'updatepolicy/web approved: stage all of 2.0\n')
  assert.match((await flotilla('update rollback web')).stdout, /is rolling back from 2\.0/)
  assert.equal((await spec()).approvals, ['2.0/stage/all', '2.0/rollback'])
})

test('reboot requests a reboot lock, and machine names are completed', async () => {
  const { stdout: requested } = await flotilla('reboot m1')
  assert.match(requested, /^machine\/m1 will reboot when updatepolicy\/web grants it a reboot lock/)
  assert.is((await fleet.admin.get(Machine, 'm1')).metadata.annotations?.[REBOOT_REQUEST], 'b1')
  const [status] = JSON.parse((await flotilla('update status web -o json')).stdout)
  assert.equal([status.name, status.machines[0].phase], ['web', 'Staged'])
  const complete = async (...words: string[]): Promise<string> =>
    (await runCommand(['__complete', '--', ...words], { kubeconfig: fleet.kubeconfig })).stdout
  assert.is(await complete('update', 'r'), 'resume\nrollback\n')
  assert.is(await complete('update', 'pause', 'w'), 'web\n')
  assert.is(await complete('reboot', ''), 'm1\n')
  await flotilla('delete updatepolicy web db')
  await flotilla('delete machine m1')
})

test('a missing kubeconfig or server is reported with the next step', async () => {
  const empty = tempDir()
  const none = await runCommand(['get', 'units', '--data-dir', empty], {})
  assert.is(none.code, 1)
  assert.is(
    none.stderr,
    `error: there is no kubeconfig at ${empty}/kubeconfig: start a fleet with "flotilla up", or name one with --kubeconfig FILE\n`,
  )
  const path = join(empty, 'kubeconfig')
  writeFileSync(
    path,
    'clusters: [{name: c, cluster: {server: "https://127.0.0.1:1"}}]\nusers: [{name: u, user: {}}]\ncontexts: [{name: x, context: {cluster: c, user: u}}]\ncurrent-context: x\n',
  )
  const away = await runCommand(['get', 'units', '--kubeconfig', path], {})
  assert.is(away.code, 1)
  assert.is(
    away.stderr,
    'The API server at https://127.0.0.1:1 does not answer: connection refused. Is "flotilla up" running?\n',
  )
})

test('a watch continues across a server restart without losing changes', async () => {
  const dataDir = tempDir()
  const before = await startTestServer({ dataDir, store: 'embedded' })
  const options = { kubeconfig: before.kubeconfigPath }
  const watch = startCommand(['watch', 'units'], options)
  await runCommand(['apply', '-f', '-'], { ...options, stdin: manifest('first.service') })
  await watch.waitForOutput(/first\.service/)
  await before.close()
  await watch.waitForOutput(/lost the connection to the server/)
  const after = await startTestServer({ dataDir, listen: new URL(before.url).host, store: 'embedded' })
  await runCommand(['apply', '-f', '-'], { ...options, stdin: manifest('second.service') })
  await watch.waitForOutput(/second\.service/, { timeoutMs: 10_000 })
  const { code, stdout } = await watch.interrupt()
  assert.is(code, 0)
  assert.is(stdout.match(/first\.service/g)?.length, 1)
  await after.close()
})

test.run()
