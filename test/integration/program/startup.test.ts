// deadline: 60 s
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer } from 'node:net'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parse } from 'yaml'
import { openCodeCache } from '../../../bin/loader/code-cache.ts'
import { openModuleFile } from '../../../bin/loader/module-file.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createLauncher } from '../../support/builds/launcher.ts'
import { type Finished, runProcess } from '../../support/processes/process.ts'
import { BUNDLE } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { createRecorder, type Usage } from './daemons.ts'

const test = suite('the start of a command')
const GET = ['get', 'namespace', 'default', '-o', 'name']
let server: TestServer
let launcher: string
let loadedByGet: Usage

async function run(argv: readonly string[], variables: Record<string, string> = {}): Promise<Finished> {
  const env = { KUBECONFIG: server.kubeconfig, HOME: '/nonexistent', FLOTILLA_DEBUG: '1', ...variables }
  const result = await runProcess(argv, { env, timeoutMs: 60_000 })
  assert.is(result.code, 0, result.stderr)
  return result
}

test.before(async () => {
  server = await startTestServer()
  launcher = await createLauncher(dirname(BUNDLE), process.env.PACKAGE_NODE)
  const { program, env, read } = createRecorder()
  await run([...program, ...GET], env)
  loadedByGet = read()
})
test.after(() => server[Symbol.asyncDispose]())

test('every command starts from the code cache', async () => {
  for (const verb of ['get', 'apply', 'logs', 'volume', 'notify']) {
    const { stdout, stderr } = await run([launcher, '-n', 'get', '--kubeconfig=apply', verb, '--help'])
    assert.match(stdout, new RegExp(`^Usage: flotilla \\S*${verb}`))
    assert.is(stderr, '')
  }
})

test('the code cache omits the modules of daemons, and none that get loads', async () => {
  // Only the version of Node.js that wrote a cache opens it.
  const modules = openModuleFile(join(await createLauncher(dirname(BUNDLE)), '../dist'))
  const readBytecode = openCodeCache(modules)
  assert.ok(readBytecode)
  const omitted = modules.paths.filter((_, id) => !readBytecode(id, modules.readSource(id)))
  assert.ok(omitted.includes('packages/jsonpatch.js'))
  assert.equal(
    loadedByGet.modules.filter((path) => omitted.includes(path)),
    [],
  )
})

test('completion and help know all commands', async () => {
  assert.match((await run([launcher, '__complete', '--', 'get', 'namespace', 'def'])).stdout, /^default$/m)
  assert.match((await run([launcher, 'help', 'notify'])).stdout, /^Usage: flotilla notify/)
  assert.match((await run([launcher, 'version'])).stdout, /server/i)
})

test('get evaluates only the packages that it needs', () => {
  const packages = loadedByGet.modules.flatMap((path) => /^packages\/(?!chunk-)(.+)\.js$/.exec(path)?.[1] ?? [])
  // yaml maintains the list of servers in a user's kubeconfig.
  const others = packages.filter((name) => name !== 'yaml')
  assert.equal(others.toSorted(), ['@kubernetes+client-node', 'commander', 'undici'])
  const protocols = loadedByGet.builtins.filter((name) => /^NativeModule (?:tls|http2)$/.test(name))
  assert.equal(protocols, ['NativeModule tls'])
})

test('get makes its requests on one connection, here through a SOCKS proxy that is loaded on demand', async () => {
  const config = parse(readFileSync(server.kubeconfig, 'utf8'))
  const { cluster } = config.clusters[0]
  const { hostname, port } = new URL(cluster.server)
  let connections = 0
  // SOCKS5 without authentication: a greeting, then a request.
  await using proxy = createServer(async (socket) => {
    connections++
    await once(socket, 'data')
    socket.write(Buffer.from([5, 0]))
    await once(socket, 'data')
    socket.write(Buffer.from([5, 0, 0, 1, 0, 0, 0, 0, 0, 0]))
    pipeline(socket, connect(Number(port), hostname), socket, () => undefined)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  cluster['proxy-url'] = `socks5://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  const kubeconfig = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfig, JSON.stringify(config))
  assert.match((await run([launcher, 'get', 'clusterroles'], { KUBECONFIG: kubeconfig })).stdout, 'cluster-admin')
  assert.is(connections, 1)
})

test('a changed bundle, a damaged cache, another CPU or a missing snapshot only costs time', async () => {
  const own = await createLauncher(dirname(BUNDLE))
  const bundle = join(own, '../dist/modules.js')
  const source = readFileSync(bundle, 'utf8')
  writeFileSync(bundle, source.replaceAll('label selector', 'LABEL SELECTOR'))
  assert.match((await run([own, 'get', '--help'])).stdout, 'LABEL SELECTOR')

  writeFileSync(bundle, source)
  const cache = `${bundle}.${process.version}-${process.arch}.cache`
  writeFileSync(cache, readFileSync(cache).fill(0, 4096))
  const { stdout, stderr } = await run([own, ...GET])
  assert.is(stdout, 'namespace/default\n')
  assert.match(stderr, 'has no valid code cache')

  const node = join(own, '../node')
  rmSync(node)
  writeFileSync(node, `#!/bin/sh\nexec '${process.execPath}' --no-enable-avx2 "$@"`, { mode: 0o755 })
  // The launcher would skip a snapshot that is older than Node.js.
  utimesSync(node, 0, 0)
  assert.is((await run([own, ...GET])).stdout, 'namespace/default\n')

  rmSync(join(own, '../node.snapshot'), { force: true })
  assert.is((await run([own, ...GET])).stdout, 'namespace/default\n')
})

test('the snapshot is used only while it is intact', async () => {
  const snapshot = join(launcher, '../node.snapshot')
  // Node.js 20 creates none.
  const intact = existsSync(snapshot) ? readFileSync(snapshot) : Buffer.alloc(0)
  const trace = await run(['sh', '-x', launcher, '--version'])
  assert.is(trace.stderr.includes('--snapshot-blob'), intact.length > 0)
  const middle = Math.floor(intact.length / 2)
  for (const damaged of [intact.subarray(0, middle), Buffer.from(intact).fill(0, middle)]) {
    writeFileSync(snapshot, damaged)
    assert.is((await run([launcher, ...GET])).stdout, 'namespace/default\n')
  }
})

test.run()
