// deadline: 120 s
/** Static objects with the real agent and the built-in supervisor, with and without a server. */
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { machineIdentity } from '../../../bin/up/machines.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { Unit } from '../../../crds/unit/unit.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { findCondition } from '../../../lib/controller/conditions.ts'
import { runAgent } from '../../../node-agent/main.ts'
import type { UnitDriver } from '../../../node-agent/units/driver.ts'
import { openUnitDriver } from '../../../node-agent/units/open.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { log } from '../../support/log.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('static objects')
const step = scenario(test)
const manifests = join(tempDir(), 'etc', 'manifests')
const dataDir = tempDir()
const serverDir = tempDir()

let server: TestServer
let admin: ApiClient
let kubeconfig: string
let driver: UnitDriver
let agent: { stop(): Promise<void> }

test.before(async () => {
  // Another test's listener could take an ephemeral port while the server is down.
  const [port] = await freePorts(1)
  // The machine has joined a fleet whose server is unreachable.
  server = await startTestServer({ dataDir: serverDir, listen: `127.0.0.1:${port}`, store: 'embedded' })
  kubeconfig = (await machineIdentity(server, 'm1', server.url, '127.0.0.1')).kubeconfig
  await server.close()
  ;({ driver } = await openUnitDriver({ kind: 'process', dataDir, log }))
  agent = startAgent()
})
test.after(async () => {
  await agent.stop()
  await driver.close({ stopUnits: true })
  await server[Symbol.asyncDispose]()
})

function startAgent() {
  const stopping = new AbortController()
  const config = new KubeConfig()
  config.loadFromString(kubeconfig)
  const client = connect({ kubeconfig: config })
  const running = runAgent({
    client,
    name: 'm1',
    driver,
    dataDir,
    manifests,
    log,
    signal: stopping.signal,
    serverWaitMs: 100,
    dockerSocket: join(dataDir, 'no-docker.sock'),
  })
  return {
    stop: async () => {
      stopping.abort()
      await running
      await client.close()
    },
  }
}

const unit = (name: string, seconds = 1_000, more = '') =>
  `apiVersion: flotilla.dev/v1\nkind: Unit\nmetadata: {name: ${name}}\nspec:\n${more}  content: |\n    [Service]\n    ExecStart=/bin/sleep ${seconds}\n`

function save(file: string, text: string): void {
  mkdirSync(manifests, { recursive: true })
  writeFileSync(join(manifests, `.${file}.new`), text)
  renameSync(join(manifests, `.${file}.new`), join(manifests, file))
}

async function pidOf(name: string): Promise<number> {
  const seen = (await driver.observe([name])).get(name)
  return seen?.activeState === 'active' ? seen.mainPID : 0
}

const runs = (name: string, other = 0) =>
  until(async () => ((await pidOf(name)) === other ? undefined : pidOf(name)), {
    what: `${name} runs`,
  }) as Promise<number>
const ends = (name: string) => until(async () => (await pidOf(name)) === 0, { what: `${name} ends` })

function mirror(name: string, holds: (unit: Unit) => unknown): Promise<Unit> {
  const check = async () => {
    const unit = await admin.get(Unit, name).catch((error: unknown) => {
      if (isApiError(error, 404)) return undefined
      throw error
    })
    return unit && holds(unit) ? unit : undefined
  }
  return until(check, { what: `${name}: ${holds}` }) as Promise<Unit>
}

const isRunning = ({ status }: Unit) => findCondition(status?.conditions, 'Active')?.reason === 'Running'

let web = 0

step('a static unit runs without a server, from a directory that is created later', async () => {
  save('web.yaml', `\ufeff${unit('web.service').replaceAll('\n', '\r\n')}`)
  web = await runs('web.service')
})

step('files that are not manifests are ignored, and each file is independent', async () => {
  for (const name of ['.hidden.yaml', 'web.yaml~', '#web.yaml#', 'web.yaml.bak']) save(name, unit('other.service'))
  mkdirSync(join(manifests, 'folder.yaml'))
  save('two.json', JSON.stringify({ apiVersion: 'v1', kind: 'List', items: [] }))
  save('broken.yaml', 'kind: [')
  save('a.yaml', `${unit('a1.service')}---\n${unit('a2.service')}`)
  await Promise.all([runs('a1.service'), runs('a2.service')])
  assert.is(await pidOf('other.service'), 0)
  assert.is(await pidOf('web.service'), web)
})

step('a change restarts only the affected object, and removing a file stops its objects', async () => {
  const [one, two] = [await pidOf('a1.service'), await pidOf('a2.service')]
  save('a.yaml', `${unit('a1.service')}---\n${unit('a2.service', 2_000)}`)
  await runs('a2.service', two)
  assert.is(await pidOf('a1.service'), one)
  rmSync(join(manifests, 'a.yaml'))
  await Promise.all([ends('a1.service'), ends('a2.service')])
})

step('a ConfigMap volume is read through its links', async () => {
  const put = (version: string, seconds: number) => {
    mkdirSync(join(manifests, version))
    writeFileSync(join(manifests, version, 'linked.yaml'), unit('linked.service', seconds))
    symlinkSync(version, join(manifests, '..new'))
    renameSync(join(manifests, '..new'), join(manifests, '..data'))
  }
  put('..1', 1_000)
  symlinkSync('..data/linked.yaml', join(manifests, 'linked.yaml'))
  const first = await runs('linked.service')
  put('..2', 2_000)
  await runs('linked.service', first)
  rmSync(join(manifests, 'linked.yaml'))
  await ends('linked.service')
})

step('the objects of a broken file keep running, even after an agent restart', async () => {
  save('web.yaml', 'apiVersion: flotilla.dev/v1\nkind: Unit\nmetadata: {name: web.service}\nspec: {contents: x}\n')
  await agent.stop()
  agent = startAgent()
  save('later.yaml', unit('later.service'))
  await runs('later.service')
  assert.is(await pidOf('web.service'), web)
})

step('a server that starts later shows the mirror objects and the errors of invalid manifests', async () => {
  const { host } = new URL(server.url)
  server = await startTestServer({ dataDir: serverDir, listen: host, store: 'embedded' })
  admin = server.admin
  const { metadata, spec, status } = await mirror('web.m1.service', isRunning)
  assert.is(spec.unitName, 'web.service')
  assert.is(metadata.annotations?.['kubernetes.io/config.source'], 'file')
  assert.is(status?.systemd?.mainPID, web)
  const check = async () => findCondition((await admin.get(Machine, 'm1')).status?.conditions, 'ManifestsRead')?.message
  const why = await until(check, { what: 'what the machine says of its files' })
  assert.match(why ?? '', /web\.yaml: Unit web\.service: .*contents/)
  assert.match(why ?? '', /broken\.yaml: /)
})

step('a changed or deleted mirror is restored without affecting the unit', async () => {
  const first = await mirror('web.m1.service', isRunning)
  await admin.delete(Unit, 'web.m1.service')
  const second = await mirror('web.m1.service', (unit) => unit.metadata.uid !== first.metadata.uid && isRunning(unit))
  const body = { spec: { desiredState: 'inactive', content: '[Service]\nExecStart=/bin/false\n' } }
  await admin.patch(Unit, 'web.m1.service', { type: 'merge', body })
  const third = await mirror('web.m1.service', (unit) => unit.metadata.uid !== second.metadata.uid && isRunning(unit))
  assert.equal(third.spec, first.spec)
  assert.is(await pidOf('web.service'), web)
})

step('a static Unit takes precedence over a Unit of the same name until it is removed', async () => {
  const content = '[Service]\nExecStart=/bin/sleep 3000\n'
  await admin.create(Unit, { metadata: { name: 'web.service' }, spec: { content, machineName: 'm1' } })
  const refused = await mirror('web.service', ({ status }) => findCondition(status?.conditions, 'Active'))
  assert.match(findCondition(refused.status?.conditions, 'Active')?.message ?? '', /web\.m1\.service/)
  assert.is(await pidOf('web.service'), web)
  rmSync(join(manifests, 'web.yaml'))
  await runs('web.service', web)
  const isGone = (error: unknown) => isApiError(error, 404)
  const check = () => admin.get(Unit, 'web.m1.service').then(() => false, isGone)
  await until(check, { what: 'the mirror goes with the file' })
})

step('removing the directory stops everything, and a recreated one is read', async () => {
  rmSync(manifests, { recursive: true })
  await ends('later.service')
  save('again.yaml', unit('again.service'))
  await runs('again.service')
  await mirror('again.m1.service', isRunning)
})

test.run()
