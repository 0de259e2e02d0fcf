// extended, deadline: 90 s
/** The CA is rotated while a machine runs a unit and clients send requests. No request is rejected. */
import { X509Certificate } from 'node:crypto'
import { copyFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Machine, Namespace, Unit } from '../../../crds/index.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { fetchServedCertificate } from '../../support/auth/served-certificate.ts'
import type { RunningProcess } from '../../support/processes/process.ts'
import { flotilla, type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('CA rotation in a fleet')
const CALLERS = 4
const [configDir, agentDir, lateDir, newDir] = [tempDir(), tempDir(), tempDir(), tempDir()]
/** A copy of the administrator's kubeconfig from before the rotation. */
const carried = join(tempDir(), 'kubeconfig')
let server: Product
let agent: RunningProcess
/** Like the controllers, reads the files that the kubeconfig references. */
let client: ApiClient
let callers: Promise<unknown>
const stop = new AbortController()

const run = async (...args: string[]): Promise<string> => {
  const { code, stdout, stderr } = await flotilla(args, server)
  assert.is(code, 0, stderr)
  return stdout
}
const startAgent = () => {
  const place = ['--driver', 'process', '--listen', '127.0.0.1:0', '--etcd-v2-listen', '', '--data-dir', agentDir]
  return startFlotilla(['agent', '--kubeconfig', join(configDir, 'kubeconfig'), ...place], server.kubeconfig)
}
const joinAs = (line: string, name: string, directory: string) =>
  run(...line.trim().split(' ').slice(1), '--name', name, '--config-dir', directory, '--no-start')

test.before(async () => {
  server = await startProduct(['server'])
  await joinAs(await run('token', 'create'), 'm1', configDir)
  agent = await startAgent()
  client = connect({ kubeconfigPath: join(server.dataDir, 'controllers.kubeconfig') })
  const isReady = async () => (await client.get(Machine, 'm1')).status?.agent
  await until(isReady, { what: 'the machine', timeoutMs: 15_000 })
  const call = async () => {
    while (!stop.signal.aborted) await client.get(Namespace, 'default')
  }
  callers = Promise.all(Array.from({ length: CALLERS }, call))
  callers.catch(() => undefined) // checked by the last test
})

test.after(async () => {
  stop.abort()
  await client?.close()
  await agent?.stop()
  await server?.stop()
})

const issuerShown = async () => (await fetchServedCertificate(Number(new URL(server.endpoints.api ?? '').port))).issuer
/** Sends a request over a new connection. */
async function machineAs(kubeconfigPath: string, name: string): Promise<Machine> {
  const own = connect({ kubeconfigPath })
  return own.get(Machine, name).finally(() => own.close())
}
const machineIssuer = () => new X509Certificate(readFileSync(join(configDir, 'pki/machine.crt'))).issuer

test('after "replace" both CAs are trusted: the machine renews, and old and new join commands work', async () => {
  copyFileSync(server.kubeconfig, carried)
  const [before, issuer] = [await run('token', 'create'), machineIssuer()]
  assert.match(await run('authority', 'replace'), /^CA sha256:[0-9a-f]{64} now signs certificates/)
  await until(async () => /machine\/m1 +new/.test(await run('authority', 'status')), { what: 'the machine to renew' })
  assert.is.not(machineIssuer(), issuer)
  assert.is(await issuerShown(), issuer, 'who knows the old one alone still finds the server')
  const after = await run('token', 'create')
  assert.is.not(/sha256:\w+/.exec(after)?.[0], /sha256:\w+/.exec(before)?.[0])
  await Promise.all([joinAs(before, 'm2', lateDir), joinAs(after, 'm3', newDir)])
})

test('a client with an old certificate is accepted and reported', async () => {
  await machineAs(carried, 'm1')
  const isNamed = async () => /^user\/admin +old, \d+s ago$/m.test(await run('authority', 'status'))
  await until(isNamed, { what: 'the kubeconfig that was carried away', timeoutMs: 15_000 })
})

test('the rotation cannot finish while machines need the old CA', async () => {
  const { code, stderr } = await flotilla(['authority', 'finish'], server)
  assert.is(code, 1)
  assert.match(stderr, /is forbidden: m2, m3 still use certificates from the old CA: start the agent there/)
})

test('after "finish" only the new CA is trusted, the machine keeps working, and no request has failed', async () => {
  const [issuer, old] = [machineIssuer(), readFileSync(server.kubeconfig, 'utf8')]
  // Connects as late as possible, because an idle connection is closed.
  await server.admin.get(Namespace, 'default')
  assert.is(await run('authority', 'finish', '--force'), 'the old CA is no longer trusted\n')
  assert.is(await issuerShown(), issuer)
  assert.is.not(readFileSync(server.kubeconfig, 'utf8'), old)
  const isAlone = async () => (await client.get(Machine, 'm1')).status?.authorities?.length === 1
  await until(isAlone, { what: 'the machine to forget the old one', timeoutMs: 15_000 })
  const refusal = await server.admin.get(Namespace, 'default').catch((error: unknown) => error)
  assert.ok(isApiError(refusal, 401), `expected 401 on the existing connection, got ${refusal}`)
  const content = "[Service]\nExecStart=/bin/sh -c 'echo still here; sleep 60'\n"
  const admin = connect({ kubeconfigPath: server.kubeconfig })
  await admin.create(Unit, { metadata: { name: 'a.service' }, spec: { content, machineName: 'm1' } })
  const reports = async () => /still here/.test(await run('journal', 'a.service', '-o', 'cat'))
  await until(reports, { what: "the unit's log, through server and agent", timeoutMs: 15_000 })
  await admin.delete(Unit, 'a.service')
  await admin.close()
  stop.abort()
  await callers
  assert.equal(
    agent.lines.filter((line) => /"level":(?:40|50)/.test(line)),
    [],
  )
})

test('a machine that missed the rotation can rejoin, and one that joined during it is unaffected', async () => {
  const machineOf = (directory: string, name: string) => machineAs(join(directory, 'kubeconfig'), name)
  assert.is((await machineOf(newDir, 'm3')).metadata.name, 'm3')
  const refusal = await machineOf(lateDir, 'm2').catch(String)
  assert.match(String(refusal), /certificate/)
  await joinAs(await run('token', 'create'), 'm2', lateDir)
  assert.is((await machineOf(lateDir, 'm2')).metadata.name, 'm2')
})

test.run()
