// extended, deadline: 180 s
/** Commands, the console and kubectl with one kubeconfig, while all three servers fail and are replaced. */
import { lstatSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import * as assert from 'uvu/assert'
import { readKubeconfigFile } from '../../../bin/cli/client/kubeconfig-files.ts'
import { requestUpstream } from '../../../bin/console/server/proxy.ts'
import { createFileSource, createUpstream } from '../../../bin/console/server/upstream.ts'
import { ConfigMap } from '../../../crds/index.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { runCommand, startCommand } from '../../support/clients/cli.ts'
import {
  crashServers,
  joinServer,
  memberNotes,
  PORTS,
  restartFromDataDir,
  startThreeServers,
} from '../../support/etcd/managed-etcd.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { runProcess } from '../../support/processes/process.ts'
import { flotilla, type Product } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

moveToOwnNetwork()

const test = suiteOf('failover of commands', { needs: ['etcd', 'kubectl'] })
const step = scenario(test)
const TIMEOUT_MS = 60_000
let servers: Product[] = []
let originals: readonly Product[]
let kubeconfig: string
let outdated: string

const readMainUrl = (): string => readKubeconfigFile(kubeconfig).config.getCurrentCluster()?.server ?? ''
const findMain = (): Product => servers.find(({ endpoints }) => endpoints.api === readMainUrl()) as Product
const listRunningUrls = (): unknown[] => servers.map(({ endpoints }) => endpoints.api).toSorted()

function listSavedUrls(path: string): string[] {
  const [, ...members] = readKubeconfigFile(path).config.clusters
  return members.map(({ server }) => server).toSorted()
}

function saveCopy(text: string, mode = 0o640): string {
  const path = join(tempDir(), 'config')
  writeFileSync(path, text, { mode })
  return path
}

async function succeed(args: readonly string[], path = kubeconfig): Promise<string> {
  const { code, stdout, stderr } = await runCommand(args, { kubeconfig: path })
  assert.is(code, 0, stderr)
  return stdout
}

async function assertKubectlWorks(...args: string[]): Promise<void> {
  const { code, stderr } = await runProcess(['kubectl', '--kubeconfig', kubeconfig, ...args, 'get', '--raw', '/api'])
  assert.is(code, 0, stderr)
}

async function learnServers(): Promise<void> {
  const isCurrent = async (): Promise<boolean> => {
    await succeed(['get', 'machines'])
    return String(listSavedUrls(kubeconfig)) === String(listRunningUrls())
  }
  await until(isCurrent, { what: 'a context for each server', timeoutMs: TIMEOUT_MS })
}

async function crash(server: Product): Promise<void> {
  servers = servers.filter((each) => each !== server)
  await crashServers([server])
}

test.before(async () => {
  servers = await startThreeServers()
  originals = [...servers]
  const { dataDir, endpoints } = servers[0] as Product
  const read = (name: string): string => readFileSync(join(dataDir, 'pki', name), 'utf8')
  const credentials = { caCertificate: read('ca.crt'), certificate: read('admin.crt'), key: read('admin.key') }
  kubeconfig = join(tempDir(), 'link')
  symlinkSync(saveCopy(renderKubeconfig({ server: endpoints.api ?? '', user: 'admin', ...credentials })), kubeconfig)
})

test.after(() => crashServers(servers))

step('concurrent commands add a context for each server, and keep the link and the mode', async () => {
  const text = readFileSync(kubeconfig, 'utf8')
  const readOnly = saveCopy(text, 0o400)
  await succeed(['get', 'machines'], readOnly)
  assert.is(readFileSync(readOnly, 'utf8'), text)

  await Promise.all([learnServers(), learnServers(), learnServers()])
  assert.ok(lstatSync(kubeconfig).isSymbolicLink())
  assert.is(statSync(kubeconfig).mode & 0o777, 0o640)
  for (const { name } of readKubeconfigFile(kubeconfig).config.contexts) await assertKubectlWorks('--context', name)
  outdated = readFileSync(kubeconfig, 'utf8')
})

step('issued kubeconfigs list every server', async () => {
  const user = saveCopy(await succeed(['user', 'create', 'anna', '--role', 'view']))
  assert.equal(listSavedUrls(user), listRunningUrls())
  await until(() => listSavedUrls(findMain().kubeconfig).length === 3, { what: "the server's own kubeconfig" })
})

step('a running watch and a new command leave a server that hangs', async () => {
  const watch = startCommand(['get', 'configmaps', '-w'], { kubeconfig })
  await watch.waitForOutput(/kube-root-ca/, { timeoutMs: TIMEOUT_MS })
  const hung = findMain()
  const copy = saveCopy(readFileSync(kubeconfig, 'utf8'))
  process.kill(hung.process.pid, 'SIGSTOP')
  try {
    const { code, stdout, stderr } = await flotilla(['token', 'create'], { kubeconfig: copy })
    assert.is(code, 0, stderr)
    assert.not.match(stdout, `${hung.endpoints.api} `)
    const other = servers.find((server) => server !== hung)
    await other?.admin.create(ConfigMap, { metadata: { name: 'during-hang', namespace: 'default' } })
    await watch.waitForOutput(/during-hang/, { timeoutMs: TIMEOUT_MS })
    await assertKubectlWorks()
  } finally {
    process.kill(hung.process.pid, 'SIGCONT')
    await watch.interrupt()
  }
})

step("the console's next write goes to another server after a crash", async () => {
  const upstream = createUpstream(createFileSource([kubeconfig]))
  const create = async (name: string): Promise<number> => {
    const { statusCode, body } = await requestUpstream(upstream, async () => ({}), '/api/v1/namespaces?dryRun=All', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: Readable.from([Buffer.from(JSON.stringify({ apiVersion: 'v1', kind: 'Namespace', metadata: { name } }))]),
    })
    await body.dump()
    return statusCode
  }
  try {
    assert.is(await create('before'), 201)
    await crash(findMain())
    assert.is(await create('after'), 201)
  } finally {
    await upstream.close()
  }
})

step('the file works for flotilla and kubectl after all servers are replaced', async () => {
  const crashed = originals.filter((server) => !servers.includes(server))
  for (const server of [...crashed, findMain(), ...servers.filter((each) => each !== findMain())]) {
    const remove = ['cluster', 'remove', memberNotes(server.dataDir).name]
    const isRemoved = async (): Promise<boolean> => (await runCommand(remove, { kubeconfig })).code === 0
    await until(isRemoved, { what: 'the removal', timeoutMs: TIMEOUT_MS })
    if (servers.includes(server)) await crash(server)
    await assertKubectlWorks()
    servers.push(await joinServer(kubeconfig))
    await learnServers()
    await assertKubectlWorks()
  }
  const { stderr } = await runCommand(['get', 'machines'], { kubeconfig: saveCopy(outdated) })
  assert.match(stderr, /does not answer.*Also tried https/)
})

step('a restored copy and the original never get the commands of the other', async () => {
  const backup = join(tempDir(), 'backup')
  const dataDir = tempDir()
  const reused = findMain()
  await succeed(['backup', backup, '--with-pki', '--data-dir', reused.dataDir])
  await succeed(['restore', backup, '--data-dir', dataDir, '--store', 'etcd', '--cluster-init', ...PORTS])
  await crash(reused)
  const copy = await restartFromDataDir(dataDir, ['--listen', new URL(readMainUrl()).host])
  servers.push(copy)

  // The command is refused, unless the original wins the race.
  const { code, stderr } = await runCommand(['token', 'create', '--description', 'original'], { kubeconfig })
  if (code !== 0) assert.match(stderr, 'belongs to another fleet')
  const rehearsal = saveCopy(readFileSync(copy.kubeconfig, 'utf8'))
  assert.not.match(await succeed(['token', 'list'], rehearsal), 'original')
  assert.equal(listSavedUrls(rehearsal), [copy.endpoints.api])
  await crash(copy)
  assert.is((await runCommand(['get', 'machines'], { kubeconfig: rehearsal })).code, 1)
})

step('without a quorum, the last server still reports the outage', async () => {
  await succeed(['get', 'machines'])
  await crash(findMain())
  const { stdout, stderr } = await runCommand(['status'], { kubeconfig })
  assert.match(stdout + stderr, /quorum/)
})

test.run()
