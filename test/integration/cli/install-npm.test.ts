// extended, deadline: 180 s
/** An npm installation from an archive or a git URL is complete enough to run units. */
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Unit } from '../../../crds/unit/unit.ts'
import { runProcess, startProcess } from '../../support/processes/process.ts'
import { startProduct } from '../../support/processes/product.ts'
import { removeTempDirs, tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const NPM_TIMEOUT_MS = 120_000
const test = suite('installed by npm')

/** Runs npm without the variables that the enclosing `npm test` sets for its children. */
async function npm(cwd: string, ...args: readonly string[]): Promise<string> {
  const inherited = Object.keys(process.env).filter((name) => /^npm_(?!config_registry)/i.test(name))
  const env = Object.fromEntries(inherited.map((name) => [name, undefined]))
  const { code, stdout, stderr } = await runProcess(['npm', ...args], { cwd, env, timeoutMs: NPM_TIMEOUT_MS })
  assert.is(code, 0, `npm ${args.join(' ')}: ${stderr}`)
  return stdout
}

/** Runs a unit with the server, controllers and agent of the installed command. */
async function runsAUnit(command: string): Promise<void> {
  await using server = await startProduct(['server'], { program: [command] })
  const kubeconfig = ['--kubeconfig', server.kubeconfig]
  await using _controllers = await startProcess([command, 'controllers', ...kubeconfig])
  const place = ['--name', 'box', '--driver', 'process', '--listen', '127.0.0.1:0', '--etcd-v2-listen', '']
  await using agent = await startProcess([command, 'agent', ...kubeconfig, ...place, '--data-dir', tempDir()])
  const spec = { content: '[Service]\nExecStart=/bin/sleep infinity\n' }
  await server.admin.create(Unit, { metadata: { name: 'rest.service' }, spec })
  const state = async () => (await server.admin.get(Unit, 'rest.service')).status?.systemd?.activeState
  await until(async () => (await state()) === 'active', { what: 'the unit to run', timeoutMs: 20_000 })
  await server.admin.delete(Unit, 'rest.service')
  await until(async () => (await server.admin.list(Unit)).items.length === 0, { what: 'the unit to go' })
  await agent.stop()
}

test('the packed archive works as a command and a dependency, without install scripts or a network', async () => {
  const directory = tempDir() // Packs a copy of the existing build: rebuilding would remove it while concurrent tests use it.
  const source = tempDir()
  for (const path of ['package.json', 'bin/scripts', 'dist', 'prebuilds', 'manifests'])
    cpSync(join(ROOT, path), join(source, path), { recursive: true })
  writeFileSync(join(source, 'bin/scripts/prepare.mjs'), '')
  await npm(source, 'pack', '--pack-destination', directory)
  assert.is(readFileSync(join(source, 'package.json'), 'utf8'), readFileSync(join(ROOT, 'package.json'), 'utf8'))
  const [archive = ''] = readdirSync(directory)
  const alone = ['--offline', '--ignore-scripts', join(directory, archive)]
  await npm(directory, 'install', '--global', '--prefix', directory, ...alone)
  assert.equal(readdirSync(join(directory, 'lib/node_modules')), ['flotilla'])
  await runsAUnit(join(directory, 'bin/flotilla'))
  const project = tempDir()
  await npm(project, 'install', '--prefix', project, ...alone)
  const { stdout } = await runProcess([join(project, 'node_modules/.bin/flotilla'), '--version'])
  assert.match(stdout, /^\d+\.\d+\.\d+\n$/)
})

test('the package installs and runs from a git URL', async () => {
  const directory = tempDir()
  await npm(directory, 'install', '--global', '--prefix', directory, `git+file://${ROOT}`)
  await runsAUnit(join(directory, 'bin/flotilla'))
})

// Deleting the installations takes seconds, which the runner would report as a leak if it happened at exit.
test.after(removeTempDirs)

test.run()
