// deadline: 60 s
/** `-n` takes effect in every command that has it. The objects exist only in the namespace `shop`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type ControlPlane, startControlPlane } from '../../support/api/control-plane.ts'
import { type CommandResult, runCommand, startCommand } from '../../support/clients/cli.ts'
import { NAMESPACED_COMMANDS } from '../../support/commands/classes.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('the namespace option')
const MANIFESTS = `
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web:1, ports: [{containerPort: 80}]}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data, namespace: shop}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: old, namespace: shop}
---
apiVersion: flotilla.dev/v1
kind: LoadedImage
metadata: {name: shared}
spec: {reference: 'shared:1', id: 'sha256:${'0'.repeat(64)}', sizeBytes: 1, loadedAt: '${new Date().toISOString()}'}
`
const CONFIG_MAP = '{apiVersion: v1, kind: ConfigMap, metadata: {name: new}}'
const CLAIM = /pvc\/shop\/data/
let fleet: ControlPlane

const flotilla = (line: string, stdin = CONFIG_MAP): Promise<CommandResult> =>
  runCommand(line.split(' '), { kubeconfig: fleet.kubeconfig, stdin })

async function outputOf(line: string): Promise<string> {
  const { stdout, stderr } = await flotilla(line)
  return stdout + stderr
}

/** A command, its arguments, and output that shows that it chose the object in `shop`. There is no machine. */
const CASES: readonly (readonly [command: string, args: string, found: RegExp])[] = [
  ['get', 'deployments', /^web /m],
  ['history', 'deployment/web', /Created/i],
  ['status', 'deployment/web', /has 0 of 1 pods available/],
  ['why', 'deployment/web', /has 0 of 1 pods available/],
  ['journal', 'deployment/web', /has no container that has started: flotilla why deployment\/web -n shop/],
  ['top', 'deployment/web', /pod\/shop\/web-/],
  ['exec', 'deployment/web', /deployment\/shop\/web has no pod that is running/],
  ['apply', '-f - -o yaml', /namespace: shop/],
  ['delete', 'configmap/old', /deleted/],
  ['expose', 'deployment/web --host shop.example --dry-run -o yaml', /namespace: shop/],
  ['set requests', 'deployment/web --cpu 100m', /shop\/web configured/],
  ['set limits', 'deployment/web --memory 64Mi', /shop\/web configured/],
  ['set probe', 'deployment/web --port 80', /shop\/web configured/],
  ['set replicas', 'deployment/web 2', /shop\/web configured/],
  ['set spread', 'deployment/web', /shop\/web configured/],
  ['set budget', 'deployment/web', /poddisruptionbudget\/shop\/web/],
  ['set application', 'deployment/web --memory 16Mi', /shop\/web configured/],
  ['undo', 'deployment/web --dry-run', /shop\/web restored to revision/],
  ['restart', 'deployment/web --timeout 1s', /deployment\/shop\/web is /],
  ['volume list', 'pvc/data', CLAIM],
  ['volume backup', 'pvc/data', CLAIM],
  ['volume restore', 'pvc/data --dry-run', CLAIM],
  ['volume revert', 'pvc/data', CLAIM],
  ['volume discard', 'pvc/data', CLAIM],
  ['volume reset', 'pvc/data', CLAIM],
  ['volume accept', 'pvc/data', CLAIM],
  ['volume move', 'pvc/data --to m2', CLAIM],
  ['volume import', `pvc/data --from ${tempDir()}`, CLAIM],
  ['volume export', `pvc/data --to ${join(tempDir(), 'data.tar')}`, CLAIM],
  ['volume files', 'pvc/data', CLAIM],
  ['volume delete-files', 'pvc/data old', CLAIM],
  ['volume check', 'pvc/data', CLAIM],
  ['image list', '--output=json', /^\[\]/],
  ['image remove', 'web:1', /shop/],
]

test.before(async () => {
  fleet = await startControlPlane()
  const { code, stderr } = await flotilla('apply -f -', MANIFESTS)
  assert.is(code, 0, stderr)
  await until(async () => (await flotilla('get pods -n shop')).stdout.includes('web-'), { what: 'a pod' })
})
test.after(() => fleet[Symbol.asyncDispose]())

test('every command with the option has a case', () => {
  // For `image load` and `acme status`, see suites/namespace-images-suite.ts and team/fleet-facts.test.ts.
  assert.equal(
    ['watch', 'user create', 'acme status', 'image load', ...CASES.map(([command]) => command)].toSorted(),
    NAMESPACED_COMMANDS.toSorted(),
  )
})

/** Release 0.3.0 let a reference override `-n` in these commands. */
const OVERRIDING = /^(?:history|undo|top|expose|volume (?:list|backup|restore|discard|move))$/

for (const [command, args, found] of CASES) {
  const rest = command === 'exec' ? ' -- true' : ''
  test(`${command} chooses the object in the namespace only with -n`, async () => {
    const without = await outputOf(`${command} ${args}${rest}`)
    const within = await outputOf(`${command} ${args} -n shop${rest}`)
    assert.not.match(without, found)
    assert.match(within, found)
  })

  if (!/^(?:deployment|pvc)\//.test(args)) continue
  // A repeated `set` changes nothing, and reports that.
  const expected = command.startsWith('set ') ? /shop\/web/ : found

  test(`${command} accepts KIND NAME`, async () => {
    assert.match(await outputOf(`${command} ${args.replace('/', ' ')} -n shop${rest}`), expected)
  })

  test(`${command} reports a reference that conflicts with -n`, async () => {
    const { code, stdout, stderr } = await flotilla(`${command} ${args.replace('/', '/shop/')} -n blog${rest}`)
    const [first = '', ...others] = stderr.split('\n')
    assert.match(first, 'is in the namespace "shop", but --namespace is "blog"')
    if (OVERRIDING.test(command)) assert.match(stdout + others.join('\n'), expected)
    else assert.equal([code, stdout, first.split(':')[0]], [1, '', 'error'])
  })
}

test('watch finds the object with -n', async () => {
  const watching = startCommand(['watch', 'deployments', '-n', 'shop'], fleet)
  await watching.waitForOutput(/^web /m).finally(watching.interrupt)
})

test('user create limits the role to the namespace, and makes it the default of the kubeconfig', async () => {
  const kubeconfig = join(tempDir(), 'anna.kubeconfig')
  writeFileSync(kubeconfig, (await flotilla('user create anna --role view -n shop')).stdout)
  assert.match((await runCommand(['get', 'deployments'], { kubeconfig })).stdout, /^web /m)
  assert.match((await runCommand(['status', 'deployment', 'web'], { kubeconfig })).stdout, 'deployment/web')
  const [user] = JSON.parse((await flotilla('user list -o json')).stdout)
  assert.equal([user.name, user.namespace], ['anna', 'shop'])
})

test('the option may precede the command, and may repeat the namespace of the reference', async () => {
  const found = 'has no container that has started'
  assert.match(await outputOf('-n shop logs deployment/web'), found)
  assert.match(await outputOf('logs deployment/shop/web --namespace shop -n 5'), found)
})

test('without -n, a word is a kind unless a unit has that name', async () => {
  assert.match(await outputOf('logs deploy web'), 'deployments.apps "web" not found')
  assert.match(await outputOf('exec deploy web -- true'), 'deployments.apps "web" not found')
  const spec = { content: '[Service]\nExecStart=/bin/true\n' }
  for (const name of ['job.service', 'mail.service'])
    await flotilla(
      'apply -f -',
      JSON.stringify({ apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name }, spec }),
    )
  const units: { unit: { metadata: { name: string } } }[] = JSON.parse(
    (await flotilla('status job mail -o json')).stdout,
  )
  assert.equal(
    units.map(({ unit }) => unit.metadata.name),
    ['job.service', 'mail.service'],
  )
  assert.match(await outputOf('status job mail -n shop'), 'jobs.batch "mail" not found')
  assert.match(await outputOf('why job.service mail.service'), 'too many arguments')
})

test('no command silently ignores -n', async () => {
  for (const line of ['top -n shop', 'top units -n shop']) {
    const { code, stdout, stderr } = await flotilla(`${line} -o json`)
    assert.equal([code, JSON.parse(stdout)], [0, []])
    assert.match(stderr, 'have no namespace; for pods, run "flotilla top pods -n shop"')
  }
  assert.not.match(await outputOf('top pods -n shop'), 'warning')
  await until(async () => (await flotilla('get service kubernetes')).code === 0, { what: 'the Service' })
  assert.match(await outputOf('why service/kubernetes -n shop'), 'not found')
})

test('a bare name with a namespace is refused, because it would select a unit or a machine', async () => {
  for (const line of [
    'restart web -n shop',
    'logs web -n shop',
    'exec web -n shop -- true',
    'set spread web -n shop',
  ]) {
    const { code, stderr } = await flotilla(line)
    assert.is(code, 1)
    assert.match(stderr, 'as in deployment/web or pod/web')
  }
})

test('status -n reports only the problems of that namespace, which must exist', async () => {
  const problemsOf = async (flags: string): Promise<string[]> => {
    const { problems } = JSON.parse((await flotilla(`status -o json ${flags}`)).stdout)
    return problems.map(({ object }: { object: { namespace: string } }) => object.namespace)
  }
  await until(async () => (await problemsOf('--all')).includes('shop'), { what: 'a problem', timeoutMs: 30_000 })
  assert.equal([...new Set(await problemsOf('-n shop'))], ['shop'])
  assert.is((await flotilla('status --check -n shop')).code, 1)
  const other = await flotilla('status --check -n kube-system')
  assert.is(other.code, 0)
  assert.match(other.stdout, /problems outside it: \d+; run "flotilla status"/)
  assert.match(await outputOf('status -n shpo'), 'namespaces "shpo" not found')
})

test('completion offers the objects of the namespace on the line', async () => {
  assert.is(await outputOf('__complete -- exec -n shop deployment/w'), 'deployment/web\n')
  assert.is(await outputOf('__complete -- logs -n shop -n 5 deployment/w'), 'deployment/web\n')
  assert.is(await outputOf('__complete -- exec deployment/w'), '')
  assert.is(await outputOf('__complete -- authority r'), 'rotate\n')
})

test('completion follows options, groups and both forms of a reference', async () => {
  const expected = {
    'get pods -n sh': 'shop',
    'logs -n sh': 'shop',
    'compose -p sh': 'shop',
    'set isolation sh': 'shop',
    '-n shop get deployments w': 'web',
    'logs --namespace=shop deployment w': 'web',
    'set replicas -n shop deployment/w': 'deployment/web',
    'history -o y': 'yaml',
    'ingress dns st': 'status',
    'help und': 'undo',
    'get namespaces -l sh': '',
  }
  for (const [line, word] of Object.entries(expected))
    assert.is((await outputOf(`__complete -- ${line}`)).trim(), word, line)
})

test.run()
