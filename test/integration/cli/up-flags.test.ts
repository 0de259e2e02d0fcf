/** Flags, environment variables, ports and usage errors of `up` and `server`. */
import { once } from 'node:events'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Namespace } from '../../../crds/index.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { runProcess } from '../../support/processes/process.ts'
import { flotilla, type Product, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('flags of up and server')

async function busyPort(): Promise<{ server: Server; port: number }> {
  const server = createServer().listen(0, '127.0.0.1')
  await new Promise((resolve) => server.once('listening', resolve))
  const address = server.address()
  return { server, port: typeof address === 'object' && address !== null ? address.port : 0 }
}

test('up --machines 0 runs only the control plane', async () => {
  await using product = await startProduct(['up', '--machines', '0'])
  assert.is((await product.admin.list(Machine)).items.length, 0)
  await until(() => product.admin.get(Namespace, 'flotilla-machines'), { what: 'the namespace of the leases' })
})

test('port 0 picks a free port, which the ready line and endpoints.json report', async () => {
  await using product = await startProduct(['server', '--listen', '127.0.0.1:0'])
  const { api = '' } = product.endpoints
  assert.match(api, /^https:\/\/127\.0\.0\.1:[1-9]\d+$/)
  assert.is(product.kubeconfig, join(product.dataDir, 'kubeconfig'))
  assert.match(readFileSync(product.kubeconfig, 'utf8'), new RegExp(`server: "?${api}"?$`, 'm'))
  assert.is(statSync(product.kubeconfig).mode & 0o077, 0, 'nobody else may read the admin credentials')
})

test('environment variables set flags, and explicit flags take precedence', async () => {
  const dataDir = tempDir()
  const env = { FLOTILLA_DATA_DIR: dataDir, FLOTILLA_LISTEN: '127.0.0.1:0' }
  {
    await using product = await startProduct(['server'], { dataDir, env })
    assert.is(product.kubeconfig, join(dataDir, 'kubeconfig'))
  }
  const { server, port } = await busyPort()
  const listen = ['--listen', '127.0.0.1:0']
  await using product = await startProduct(['server', ...listen], { env: { FLOTILLA_LISTEN: `127.0.0.1:${port}` } })
  assert.not.match(product.endpoints.api ?? '', `:${port}`)
  server.close()
})

test('a port that is in use gives a one-line error', async () => {
  const { server, port } = await busyPort()
  const dataDir = tempDir()
  const argv = ['up', '--machines', '0', '--data-dir', dataDir, '--listen', `127.0.0.1:${port}`]
  const { code, stderr } = await flotilla(argv, { kubeconfig: '/dev/null' })
  server.close()
  assert.is(code, 1)
  assert.match(stderr, new RegExp(`^flotilla: .*127\\.0\\.0\\.1:${port}.*\\n$`))
})

test('the etcd v2 API is served at --legacy-listen, and on the TLS port for authorized clients', async () => {
  await using product = await startProduct(['server', '--legacy-listen', '127.0.0.1:0'])
  const { api = '', etcdV2 = '' } = product.endpoints
  const put = await fetch(`${etcdV2}/v2/keys/x`, { method: 'PUT', body: new URLSearchParams({ value: '1' }) })
  assert.is(put.status, 201)
  const anonymous = await runProcess(['curl', '-sk', '-w', '%{http_code}', `${api}/v2/keys/x`])
  assert.match(anonymous.stdout, /"errorCode":110.*401$/s)
})

test('the server does not start if an explicit etcd v2 address is in use', async () => {
  const { server, port } = await busyPort()
  const argv = ['server', '--data-dir', tempDir(), '--listen', '127.0.0.1:0', '--legacy-listen', `127.0.0.1:${port}`]
  const { code, stderr } = await flotilla(argv, { kubeconfig: '/dev/null' })
  server.close()
  assert.is(code, 1)
  assert.match(
    stderr,
    new RegExp(`^flotilla: the etcd v2 API cannot listen on 127\\.0\\.0\\.1:${port}: .*already in use.*\\n$`, 'm'),
  )
})

test('an invalid flag value gives an error with the flag and its valid values', async () => {
  const ends = (...args: readonly string[]) => flotilla(args, { kubeconfig: '/dev/null' })
  const wrong: readonly (readonly [args: readonly string[], expected: RegExp])[] = [
    [['up', '--machines', 'three'], /--machines.*whole number from 0 to 50/],
    [['up', '--log-level', 'loud'], /--log-level.*debug, info, warn, error, silent/],
    [['server', '--store', 'paper'], /--store.*embedded, etcd, memory/],
    [['server', '--tls-san', 'https://fleet.example.com'], /--tls-san.*such as fleet\.example\.com/],
    [['up', '--listen', 'nowhere', '--machines', '0', '--data-dir', tempDir()], /nowhere/],
    [['upp'], /unknown command 'upp'/],
  ]
  for (const [args, expected] of wrong) {
    const { code, stderr } = await ends(...args)
    assert.is(code, 1, args.join(' '))
    assert.match(stderr, expected)
    assert.not.match(stderr, /^ +at /m)
  }
})

test('data and credentials survive a restart on the same data directory', async () => {
  const first = await startProduct(['server'])
  const { dataDir } = first
  await first.admin.create(Namespace, { metadata: { name: 'kept' } })
  const kubeconfig = readFileSync(first.kubeconfig, 'utf8')
  assert.is((await first.stop('SIGTERM')).code, 0)
  await using second = await startProduct(['server'], { dataDir })
  assert.is((await second.admin.get(Namespace, 'kept')).metadata.name, 'kept')
  const certificate = (text: string) => /client-certificate-data: (\S+)/.exec(text)?.[1]
  assert.is(certificate(readFileSync(second.kubeconfig, 'utf8')), certificate(kubeconfig))
  assert.ok(existsSync(join(dataDir, 'pki')))
})

test('--advertise-host and --tls-san are added to an existing certificate, and the kubeconfig uses the host', async () => {
  const namesOf = async ({ endpoints }: Product) => {
    const { port } = new URL(endpoints.api ?? '')
    const socket = connect({ host: '127.0.0.1', port: Number(port), rejectUnauthorized: false })
    await once(socket, 'secureConnect')
    const { subjectaltname = '' } = socket.getPeerCertificate()
    socket.destroy()
    return subjectaltname
  }
  const first = await startProduct(['server'])
  const { dataDir } = first
  assert.not.match(await namesOf(first), 'fleet.example.com')
  await first.stop()
  const names = ['--advertise-host', 'localhost', '--tls-san', 'fleet.example.com,10.9.8.7']
  await using second = await startProduct(['server', ...names], { dataDir })
  assert.match(await namesOf(second), /DNS:fleet\.example\.com, IP Address:10\.9\.8\.7/)
  assert.match(readFileSync(second.kubeconfig, 'utf8'), /server: "https:\/\/localhost:\d+"/)
  await second.admin.list(Machine)
})

test.run()
