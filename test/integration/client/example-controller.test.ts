// deadline: 60 s
/**
 * Follows docs/guides/controller.md with the example as a real process, and restarts the API server under it. No agent
 * runs the Units.
 */
import { mkdirSync, symlinkSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine, Unit } from '../../../crds/index.ts'
import type { ApiClient } from '../../../lib/client/client.ts'
import { type Guide, openGuide } from '../../faults/guides/guide.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { startControllers } from '../../support/api/control-plane.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { createManualRunner, type Shell } from '../../support/clients/manual.ts'
import { type RunningProcess, runProcess, startProcess } from '../../support/processes/process.ts'
import { BUNDLE, type Product, startProduct } from '../../support/processes/product.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const ROOT = resolve(import.meta.dirname, '../../..')
const PING_LABEL = { 'example.com/ping': 'true' }
const TIMEOUT_MS = 15_000

const test = suite('the example controller')
const step = scenario(test)

let directory: string
let env: Record<string, string>
/** The first server is a process, so that it can be killed. Its successors start faster in the test's process. */
let firstServer: Product
let server: Product | TestServer
let guide: Guide
let controller: RunningProcess
let controllerCommand: string

/** Replaces `npm install`: links the named packages from the repository, so that nothing is downloaded. */
function linkPackages(command: string): void {
  for (const argument of command.split(' ').slice(2)) {
    const name = argument.replace(/@\d+$/, '')
    const link = join(directory, 'node_modules', name)
    mkdirSync(dirname(link), { recursive: true })
    symlinkSync(join(ROOT, 'node_modules', name), link)
  }
}

const firstTerminal: Shell = async (command) => {
  if (command.startsWith('npm install ')) {
    linkPackages(command)
    return { code: 0, output: '' }
  }
  const options = { cwd: directory, env, timeoutMs: TIMEOUT_MS }
  const { code, stdout } = await runProcess(['sh', '-c', `exec 2>&1; ${command}`], options)
  return { code: code ?? 1, output: stdout }
}

const secondTerminal: Shell = async (command) => {
  controllerCommand = command
  await startController(command)
  await controller.waitForLine(/^watching/, { timeoutMs: TIMEOUT_MS })
  return { code: 0, output: controller.lines.join('\n') }
}

async function startController(command: string): Promise<void> {
  controller = await startProcess(['sh', '-c', `exec env ${command}`], { cwd: directory, env })
}

/** Starts a server on the first one's data, by default at its address. */
function startNextServer(listen = new URL(firstServer.endpoints.api ?? '').host): Promise<TestServer> {
  return startTestServer({ dataDir: firstServer.dataDir, store: 'embedded', listen })
}

async function stopServer(): Promise<void> {
  await server[Symbol.asyncDispose]()
}

async function setAddress(admin: ApiClient, name: string, address: string): Promise<void> {
  const body = { status: { addresses: [{ type: 'InternalIP', address }] } }
  await admin.patch(Machine, name, { type: 'merge', subresource: 'status', body })
}

async function addMachine(admin: ApiClient, name: string, address: string, labels = {}): Promise<void> {
  await admin.create(Machine, { metadata: { name, labels } })
  await setAddress(admin, name, address)
}

/** Waits until exactly these machines are pinged, at these addresses. */
async function expectTargets(expected: Record<string, string>): Promise<void> {
  const labelSelector = 'app.kubernetes.io/managed-by=ping-controller'
  const wanted = Object.entries(expected).map(([machine, address]) => `ping-${machine}.service ${address}`)
  const hasConverged = async () => {
    const { items } = await server.admin.list(Unit, { labelSelector })
    const found = items.map(({ metadata, spec }) => `${metadata.name} ${/ -i 10 (.*)/.exec(spec.content)?.[1]}`)
    if (found.join() !== wanted.join()) throw new Error(`[${found}], after ${controller.lines.slice(-3).join('; ')}`)
    return true
  }
  await until(hasConverged, { what: `the Units [${wanted}]`, timeoutMs: TIMEOUT_MS })
}

test.before(async () => {
  directory = tempDir()
  firstServer = await startProduct(['server'])
  server = firstServer
  const programs = tempDir()
  const [kubectl] = await kubectls()
  symlinkSync(kubectl?.path ?? '', join(programs, 'kubectl'))
  symlinkSync(process.execPath, join(programs, 'node'))
  const path = [programs, dirname(BUNDLE), process.env.PATH].join(':')
  env = { PATH: path, HOME: tempDir(), KUBECONFIG: server.kubeconfig, NO_COLOR: '1' }
  const shells = { '': firstTerminal, second: secondTerminal }
  guide = openGuide('guides/controller.md', directory, createManualRunner(shells, new Map([['~/flotilla', ROOT]])))
  await addMachine(server.admin, 'host1', '127.0.0.1')
  await addMachine(server.admin, 'host2', '127.0.0.2')
})

test.after(async () => {
  await controller?.stop()
  await stopServer()
})

step('the guide starts the controller with its own credential', async () => {
  for (const heading of ['Install the example', 'Create its credential', 'Run it']) await guide.follow(heading)
  await expectTargets({ host2: '127.0.0.2' })
})

step('a changed Unit is repaired with one write, and stays on its machine', async () => {
  const name = 'ping-host2.service'
  const { spec } = await server.admin.get(Unit, name)
  const dropIns = [{ name: 'slow.conf', content: '[Service]\nNice=5\n' }]
  const body = { spec: { machineName: 'host1', desiredState: 'loaded', dropIns } }
  await server.admin.patch(Unit, name, { type: 'merge', body })
  await controller.waitForLine(/^updated ping-host2/)
  assert.equal((await server.admin.get(Unit, name)).spec, { ...spec, machineName: 'host1' })
  await addMachine(server.admin, 'host3', '127.0.0.3', PING_LABEL)
  await controller.waitForLine(/^created ping-host3/)
  assert.is(controller.lines.filter((line) => line.startsWith('updated')).length, 1)
})

step('a foreign Unit and an invalid address are left alone, and block no other machine', async () => {
  const { admin } = server
  const content = '[Service]\nExecStart=/bin/true\n'
  const foreign = await admin.create(Unit, { metadata: { name: 'ping-foreign.service' }, spec: { content } })
  await addMachine(admin, 'foreign', '127.0.0.8', PING_LABEL)
  await addMachine(admin, 'invalid', '127.0.0.9\nUser=root', PING_LABEL)
  await addMachine(admin, 'host4', '127.0.0.4', PING_LABEL)
  await controller.waitForLine(/^cannot write ping-foreign\.service: 409/)
  await expectTargets({ host2: '127.0.0.2', host3: '127.0.0.3', host4: '127.0.0.4' })
  assert.equal(await admin.get(Unit, 'ping-foreign.service'), foreign)
  await admin.delete(Machine, 'foreign')
})

step('changes after a crash and restart of the server are followed', async () => {
  await firstServer.process.crash()
  await stopServer()
  await controller.waitForLine(/^cannot watch machines/)
  server = await startNextServer()
  await setAddress(server.admin, 'host2', '127.0.0.22')
  await server.admin.delete(Unit, 'ping-host3.service')
  await expectTargets({ host2: '127.0.0.22', host3: '127.0.0.3', host4: '127.0.0.4' })
})

step('changes whose history has expired are followed', async () => {
  await stopServer()
  // On another port, the controller cannot see the changes.
  const hidden = await startNextServer('127.0.0.1:0')
  server = hidden
  const { store } = hidden.registry
  const lastVisibleRevision = store.revision
  await hidden.admin.delete(Unit, 'ping-host2.service')
  await setAddress(hidden.admin, 'host3', '127.0.0.33')
  await addMachine(hidden.admin, 'host5', '127.0.0.5', PING_LABEL)
  await store.compact(store.revision)
  await stopServer()
  const visible = await startNextServer()
  server = visible
  const resumed = `/apis/flotilla.dev/v1/machines?watch=1&timeoutSeconds=1&resourceVersion=${lastVisibleRevision}`
  assert.match((await visible.request('GET', resumed)).text, /"code":410/)
  await expectTargets({ host2: '127.0.0.22', host3: '127.0.0.33', host4: '127.0.0.4', host5: '127.0.0.5' })
})

step('the garbage collector deletes the Unit of a removed Machine while the controller is down', async () => {
  await controller.stop()
  await server.admin.delete(Machine, 'host5')
  const stopControllers = startControllers(server.admin)
  await expectTargets({ host2: '127.0.0.22', host3: '127.0.0.33', host4: '127.0.0.4' }).finally(stopControllers)
})

step('a controller that starts before the server deletes only the Units of removed Machines', async () => {
  await server.admin.delete(Machine, 'host3')
  await server.admin.delete(Machine, 'host4')
  await stopServer()
  const runsTypeScript = 'typescript' in process.features && Boolean(process.features.typescript)
  await startController(runsTypeScript ? controllerCommand.replace('--import tsx ', '') : controllerCommand)
  await controller.waitForLine(/^cannot watch machines/, { timeoutMs: TIMEOUT_MS })
  server = await startNextServer()
  await expectTargets({ host2: '127.0.0.22' })
  assert.not.match(controller.lines.join('\n'), /ping-host2/)
})

step('the guide removes the Unit and the credential, and the foreign Unit remains', async () => {
  await guide.follow('Remove it')
  guide.assertComplete()
  assert.ok(await server.admin.get(Unit, 'ping-foreign.service'))
})

test.run()
