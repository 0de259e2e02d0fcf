// deadline: 60 s
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { Unit } from '../../../crds/unit/unit.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type CommandOptions, type CommandResult, runCommand } from '../../support/clients/cli.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { manifest } from './manifest.ts'

const test = suite('flotilla apply')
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

test('apply reports created, then unchanged, then configured', async () => {
  const first = await flotilla('apply -f -', { stdin: manifest('web.service') })
  assert.equal(first, { code: 0, stdout: 'unit.flotilla.dev/web.service created\n', stderr: '' })
  const again = await flotilla('apply -f -', { stdin: manifest('web.service') })
  assert.is(again.stdout, 'unit.flotilla.dev/web.service unchanged\n')
  const changed = await flotilla('apply -f -', { stdin: manifest('web.service', { app: 'shop' }) })
  assert.is(changed.stdout, 'unit.flotilla.dev/web.service configured\n')
  assert.is((await fleet.admin.get(Unit, 'web.service')).metadata.labels?.app, 'shop')
})

test('apply keeps fields set by others and removes fields that it set before', async () => {
  await flotilla('apply -f -', { stdin: manifest('web.service') })
  const body = { metadata: { labels: { theirs: 'stays' } }, spec: { machineName: 'm1' } }
  await fleet.admin.patch(Unit, 'web.service', { type: 'merge', body })
  await flotilla('apply -f -', { stdin: manifest('web.service').replace('"2": two, ', '') })
  const { metadata, spec } = await fleet.admin.get(Unit, 'web.service')
  assert.equal(metadata.labels, { app: 'web', 10: 'ten', theirs: 'stays' })
  assert.is(spec.machineName, 'm1')
})

test('a dry run reports the result and persists nothing', async () => {
  const { stdout } = await flotilla('apply --dry-run -f -', { stdin: manifest('web.service') })
  assert.is(stdout, 'unit.flotilla.dev/web.service created (server dry run)\n')
  assert.is((await flotilla('get units')).stderr, 'No resources found\n')
})

test('one bad object does not keep the others from being applied', async () => {
  const bad = manifest('bad.service').replace('content:', 'contents:')
  const stdin = [
    manifest('a.service'),
    bad,
    manifest('b.service'),
    'kind: Unit\n',
    'apiVersion: x/v1\nkind: Gadget\nmetadata: {name: thing}\n',
  ]
  const { code, stdout, stderr } = await flotilla('apply -f -', { stdin: stdin.join('---\n') })
  assert.is(code, 1)
  assert.is(stdout, 'unit.flotilla.dev/a.service created\nunit.flotilla.dev/b.service created\n')
  assert.match(stderr, /spec\.content/)
  assert.match(stderr, /standard input: apiVersion is missing/)
  assert.match(stderr, /the server has no kind "Gadget" in version "x\/v1"/)
})

test('apply reads JSON and YAML from directories, recurses with -R, and reports empty ones', async () => {
  const directory = tempDir()
  mkdirSync(join(directory, 'inner'))
  writeFileSync(join(directory, 'a.yaml'), manifest('a.service'))
  writeFileSync(join(directory, 'notes.txt'), 'not: [a manifest')
  writeFileSync(join(directory, 'inner/b.json'), JSON.stringify(parse(manifest('b.service'))))
  assert.is((await flotilla(`apply -f ${directory}`)).stdout, 'unit.flotilla.dev/a.service created\n')
  assert.match(
    (await flotilla(`apply -R -f ${directory}`)).stdout,
    /a\.service unchanged\nunit\.flotilla\.dev\/b\.service created\n/,
  )
})

const UNREADABLE: readonly (readonly [path: string, why: RegExp])[] = [
  [
    'missing.yaml',
    /^error: missing\.yaml: no such file or directory; -f takes a readable file or directory, or - for standard input$/,
  ],
  ['/dev/null/x.yaml', /: not a directory; -f takes /],
  [
    'https://example.com/a.yaml',
    /: URLs are not supported: pipe "curl -fsSL https:\/\/example\.com\/a\.yaml \|" into /,
  ],
]

for (const [path, why] of UNREADABLE)
  test(`apply and delete report why ${path} cannot be used and suggest an alternative`, async () => {
    for (const verb of ['apply', 'delete']) {
      const { code, stderr } = await flotilla(`${verb} -f ${path}`)
      assert.is(code, 1)
      assert.match(stderr.trim(), why)
    }
  })

test('a namespace and hundreds of objects are applied in order by one command', async () => {
  const names = Array.from({ length: 200 }, (_, at) => `u${String(at).padStart(3, '0')}.service`)
  const stdin = [
    'apiVersion: v1\nkind: Namespace\nmetadata: {name: extra}\n',
    LEASE,
    ...names.map((name) => manifest(name)),
  ]
  const { code, stdout } = await flotilla('apply -f -', { stdin: stdin.join('---\n') })
  assert.is(code, 0)
  const lines = stdout.split('\n').slice(0, -1)
  assert.is(lines[1], 'lease.coordination.k8s.io/one created')
  assert.equal(
    lines.slice(2),
    names.map((name) => `unit.flotilla.dev/${name} created`),
  )
  assert.match((await flotilla('get leases -A')).stdout, /^NAMESPACE +NAME.*\n(.*\n)*extra +one/m)
  assert.is((await flotilla('delete namespace extra')).code, 0)
})

const LEASE =
  'apiVersion: coordination.k8s.io/v1\nkind: Lease\nmetadata: {name: one, namespace: extra}\nspec: {holderIdentity: me}\n'

test('the output of get can be applied again', async () => {
  await flotilla('apply -f -', { stdin: `${manifest('a.service')}---\n${manifest('b.service')}` })
  const { stdout } = await flotilla('get units -o yaml')
  assert.is((await flotilla('apply -f -', { stdin: stdout })).code, 0)
})

/** Applies each text as a file with the given name, in a new directory. */
async function applyFile(name: string, content: string | Buffer, more = ''): Promise<CommandResult> {
  const directory = tempDir()
  writeFileSync(join(directory, name), content)
  return await flotilla(`apply -f ${join(directory, name)}${more}`)
}

async function dataOf(name: string): Promise<unknown> {
  return JSON.parse((await flotilla(`get configmap ${name} -o json`)).stdout).data
}

const CONFIG =
  'apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: saved\ndata:\n  city: Zürich\n  rows: |\n    a\tb\n    c\n'
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le')

test('encoding and line endings do not change a manifest', async () => {
  const variants: Readonly<Record<string, string | Buffer>> = {
    'as it is': CONFIG,
    'with a byte-order mark': `\ufeff${CONFIG}`,
    'UTF-16, as PowerShell writes it': utf16(`\ufeff${CONFIG.replaceAll('\n', '\r\n')}`),
    'UTF-16, big-endian': utf16(`\ufeff${CONFIG}`).swap16(),
    'UTF-16 without a mark': utf16(CONFIG),
    'with CRLF line endings': CONFIG.replaceAll('\n', '\r\n'),
    'with CR line endings': CONFIG.replaceAll('\n', '\r'),
    'without a final newline': CONFIG.trimEnd(),
  }
  for (const [mode, content] of Object.entries(variants)) {
    const { code, stderr } = await applyFile('saved.yaml', content)
    assert.is(code, 0, `${mode}: ${stderr}`)
    assert.equal(await dataOf('saved'), { city: 'Zürich', rows: 'a\tb\nc\n' }, mode)
  }
})

test('a manifest in a legacy code page is rejected with its line number', async () => {
  const { code, stderr } = await applyFile('old.yaml', Buffer.from(CONFIG, 'latin1'))
  assert.is(code, 1)
  assert.match(stderr, /old\.yaml: line 6 is not valid UTF-8\. In Windows-1252 it reads "city: Zürich"/)
})

test('several JSON objects may follow each other in a file', async () => {
  const object = (name: string) => JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } }, null, 2)
  const { stdout } = await applyFile('stream.json', `${object('first')}\n${object('second')}${object('third')}`)
  assert.is(stdout, 'configmap/first created\nconfigmap/second created\nconfigmap/third created\n')
})

test('text that looks like a number stays text, integers keep all digits, and get prints what apply reads', async () => {
  const data = { machine: 'e2', commit: '7e860385', far: '12e999', mode: '"0o644"', table: '"\\t2025\\n1"' }
  const lines = Object.entries(data).map(([key, value]) => `  ${key}: ${value}\n`)
  await applyFile('n.yaml', `apiVersion: v1\nkind: ConfigMap\nmetadata: {name: numbers}\ndata:\n${lines.join('')}`)
  const expected = { machine: 'e2', commit: '7e860385', far: '12e999', mode: '0o644', table: '\t2025\n1' }
  assert.equal(await dataOf('numbers'), expected)
  const printed = (await flotilla('get configmap numbers -o yaml')).stdout
  assert.is((await flotilla('apply -f -', { stdin: printed })).code, 0)
  assert.equal(await dataOf('numbers'), expected)
})

test('a duplicate field causes a warning, and the last value wins', async () => {
  const { code, stderr } = await applyFile('t.yaml', `${CONFIG.replace('saved', 'twice')}  city: Bern\n`)
  assert.is(code, 0)
  assert.match(stderr, /^Warning: configmap\/twice: duplicate field data\.city in .*t\.yaml; the last value is used\n/)
  assert.is(((await dataOf('twice')) as { city: string }).city, 'Bern')
})

const SERVICE = '# a comment\r\n\r\n[Unit]\r\nDescription=Plain\r\n[Service]\r\nExecStart=/bin/sleep 1000'

test('a plain unit file becomes the Unit of its name', async () => {
  const { stdout } = await applyFile('plain.service', SERVICE)
  assert.is(stdout, 'unit.flotilla.dev/plain.service created\n')
  const { spec } = await fleet.admin.get(Unit, 'plain.service')
  assert.is(spec.content, '# a comment\n\n[Unit]\nDescription=Plain\n[Service]\nExecStart=/bin/sleep 1000\n')
  assert.is((await applyFile('plain@.service', SERVICE)).code, 0)
  const directory = tempDir()
  mkdirSync(join(directory, 'inner'))
  writeFileSync(join(directory, 'inner/tick.timer'), '[Timer]\nOnUnitActiveSec=1h\nUnit=plain.service\n')
  assert.is((await flotilla(`apply -R -f ${directory}`)).stdout, 'unit.flotilla.dev/tick.timer created\n')
  assert.is((await flotilla(`delete -R -f ${directory}`)).stdout, 'unit.flotilla.dev "tick.timer" deleted\n')
})

test('a file that is neither a manifest nor a unit file gets a specific error', async () => {
  assert.match(
    (await flotilla('apply -f -', { stdin: SERVICE })).stderr,
    /is used as the Unit's name: pass it as a file/,
  )
  assert.match(
    (await applyFile('10-more.conf', SERVICE)).stderr,
    /invalid unit type: "conf"; rename it, for example to web\.service/,
  )
  for (const text of ['hello', 'int main() { return 0; }', '- a\n- b\n', 'jobs:\n  test: {runs-on: linux}\n'])
    assert.match((await applyFile('x.yaml', text)).stderr, /x\.yaml: not a manifest .* or a unit file/, text)
  assert.match((await applyFile('x.yaml', Buffer.from('89504e470d0a1a0a0000000d', 'hex'))).stderr, /binary data/)
})

test('server-side apply takes over fields of other managers only when forced', async () => {
  const created = await applyFile('s.yaml', CONFIG.replace('saved', 'shared'), ' --server-side --field-manager me')
  assert.is(created.stdout, 'configmap/shared serverside-applied\n')
  const other = CONFIG.replace('saved', 'shared').replace('Zürich', 'Bern')
  const refused = await applyFile('s.yaml', other, ' --server-side')
  assert.is(refused.code, 1)
  assert.match(refused.stderr, /conflict with "me".*\n(.*\n)*? *--force-conflicts takes ownership of these fields/)
  const forced = await applyFile('s.yaml', other, ' --server-side --force-conflicts -o json')
  assert.is(JSON.parse(forced.stdout).data.city, 'Bern')
  assert.match((await applyFile('s.yaml', other, ' --force-conflicts')).stderr, /only works with --server-side/)
})

test('a custom resource can be applied in every served version, and keeps 64-bit integers', async () => {
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } }
  const definition = {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: 'blobs.example.org' },
    spec: {
      group: 'example.org',
      scope: 'Namespaced',
      names: { plural: 'blobs', kind: 'Blob' },
      versions: ['v1', 'v1beta1'].map((name) => ({ name, served: true, storage: name === 'v1', schema })),
    },
  }
  const blob = 'apiVersion: example.org/v1beta1\nkind: Blob\nmetadata: {name: big}\nsize: 9223372036854775807\n'
  const stdin = `${JSON.stringify(definition)}\n---\n${blob}`
  const { stdout, stderr } = await flotilla('apply -f -', { stdin })
  assert.match(stdout, /\nblob\.example\.org\/big created\n$/, stderr)
  assert.match((await flotilla('get blob big -o yaml')).stdout, /^size: 9223372036854775807$/m)
  const again = await flotilla('apply -f -', { stdin: blob })
  assert.is(again.stdout, 'blob.example.org/big unchanged\n')
  assert.match(
    (await flotilla('get blobs.v1beta1.example.org big -o json')).stdout,
    /"apiVersion": "example.org\/v1beta1"/,
  )
})

test('--kubeconfig may precede the verb', async () => {
  const args = ['--kubeconfig', fleet.kubeconfig, 'get', 'namespace', 'default', '-o', 'name']
  assert.is((await runCommand(args, {})).stdout, 'namespace/default\n')
})

test.run()

const mixed = suiteOf('the CLI together with kubectl', { needs: ['kubectl'] })

mixed('each tool reports objects applied by the other as unchanged', async () => {
  await using server = await startTestServer()
  const kubeconfig = server.kubeconfigPath
  for (const [at, kubectl] of (await kubectls()).entries()) {
    const [ours, theirs] = [manifest(`ours-${at}.service`), manifest(`theirs-${at}.service`)]
    await runCommand(['apply', '-f', '-'], { kubeconfig, stdin: ours })
    const kept = await kubectl.run(['apply', '-f', '-'], { kubeconfig, input: ours })
    assert.is(kept.stdout, `unit.flotilla.dev/ours-${at}.service unchanged\n`, kept.stderr)
    await kubectl.run(['apply', '-f', '-'], { kubeconfig, input: theirs })
    const again = await runCommand(['apply', '-f', '-'], { kubeconfig, stdin: theirs })
    assert.is(again.stdout, `unit.flotilla.dev/theirs-${at}.service unchanged\n`, again.stderr)
  }
})

mixed.run()
