// deadline: 90 s
/** Users' kubeconfigs near and past their expiry. */
import { X509Certificate } from 'node:crypto'
import { chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { newAuthority } from '../../../api-server/pki/authorities.ts'
import { ADMIN, type ClientRequest, openPki } from '../../../api-server/pki/files.ts'
import { readKubeconfigFile } from '../../../bin/cli/client/kubeconfig-files.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { connect } from '../../../lib/client/client.ts'
import { RENEWAL_PATH } from '../../../lib/client/client-config.ts'
import { writeKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { signCaCertificate } from '../../../lib/pki/certificates.ts'
import { readSubject } from '../../../lib/pki/subject.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

type Server = Awaited<ReturnType<typeof startTestServer>>

const test = suiteOf('kubeconfig renewal', { needs: ['kubectl'] })
const DAY_MS = 86_400_000

async function issue(
  server: Server,
  daysAgo: number,
  request: ClientRequest = ADMIN,
  caCertificate = server.pki.caCertificate,
): Promise<string> {
  const pki = await openPki(dirname(server.kubeconfigPath), { now: () => Date.now() - daysAgo * DAY_MS })
  const path = join(tempDir(), 'config')
  await writeKubeconfig(path, { server: server.url, user: 'admin', caCertificate, ...(await pki.issueClient(request)) })
  return path
}

function countDaysLeft(base64 = ''): number {
  return Math.round((Date.parse(new X509Certificate(atob(base64)).validTo) - Date.now()) / DAY_MS)
}

async function readKubectlErrors(kubeconfig: string): Promise<string> {
  const { stderr } = await runProcess(['kubectl', '--kubeconfig', kubeconfig, '--cache-dir', tempDir(), 'get', 'ns'])
  return stderr
}

async function diagnose(server: Server): Promise<string> {
  return (await runCommand(['why', 'controlplane/credentials'], { kubeconfig: server.kubeconfigPath })).stdout
}

async function waitForProblem(server: Server): Promise<void> {
  await until(async () => /kubeconfig of admin, .* expires at/.test(await diagnose(server)), { what: 'the problem' })
}

async function assertRenewalIsRefused(kubeconfigPath: string, code: number): Promise<void> {
  const client = connect({ kubeconfigPath })
  const result = await client.request('POST', RENEWAL_PATH).catch((error: unknown) => error)
  await client.close()
  assert.ok(isApiError(result, code), String(result))
}

test('a kubeconfig that only kubectl uses is a problem until flotilla renews it', async () => {
  await using server = await startTestServer()
  const kubeconfig = await issue(server, 345)
  assert.match(await diagnose(server), 'not about to expire')
  assert.match(await readKubectlErrors(kubeconfig), /Warning: .* expires at .*flotilla status/)
  await waitForProblem(server)

  chmodSync(kubeconfig, 0o400)
  assert.match((await runCommand(['get', 'namespaces'], { kubeconfig })).stderr, /warning: .* must be writable/)
  chmodSync(kubeconfig, 0o600)
  const commands = [1, 2].map(() => runCommand(['get', 'namespaces'], { kubeconfig }))
  for (const { stderr } of await Promise.all(commands)) assert.is(stderr, '')
  assert.is(countDaysLeft(readKubeconfigFile(kubeconfig).config.getCurrentUser()?.certData), 365)
  assert.is(await readKubectlErrors(kubeconfig), '')
  assert.match(await diagnose(server), 'not about to expire')
})

test('a kubeconfig in UTF-16, or with a comment in a legacy code page, is read and renewed', async () => {
  await using server = await startTestServer()
  const encoders = [
    (text: string) => Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le'),
    (text: string) => Buffer.from(`# Zürich\n${text}`, 'latin1'),
  ]
  for (const encode of encoders) {
    const kubeconfig = await issue(server, 345)
    writeFileSync(kubeconfig, encode(readFileSync(kubeconfig, 'utf8')))
    const { stdout, stderr } = await runCommand(['get', 'namespaces'], { kubeconfig })
    assert.is(stderr, '')
    assert.match(stdout, 'default')
    assert.is(countDaysLeft(readKubeconfigFile(kubeconfig).config.getCurrentUser()?.certData), 365)
    assert.is(await readKubectlErrors(kubeconfig), '')
  }
})

test('an older certificate of the CA is replaced', async () => {
  await using server = await startTestServer()
  const commonName = String(readSubject(new X509Certificate(server.pki.caCertificate)).CN)
  const issuer = { subject: { commonName }, key: server.pki.authorityKeys()[0] ?? '' }
  const olderCa = await signCaCertificate(issuer, new Date(0), new Date(Date.now() + DAY_MS))
  const kubeconfig = await issue(server, 0, ADMIN, olderCa)
  await runCommand(['get', 'namespaces'], { kubeconfig })
  assert.is(countDaysLeft(readKubeconfigFile(kubeconfig).config.getCurrentCluster()?.caData), 3_650)
})

test('a chosen lifetime is reported but not extended, and the printed command dismisses the problem', async () => {
  await using server = await startTestServer()
  const kubeconfig = await issue(server, 75, { ...ADMIN, days: 90 })
  const before = readFileSync(kubeconfig, 'utf8')
  assert.match((await runCommand(['get', 'namespaces'], { kubeconfig })).stderr, 'not renewed automatically')
  assert.is(readFileSync(kubeconfig, 'utf8'), before)
  await assertRenewalIsRefused(kubeconfig, 403)
  await waitForProblem(server)
  const [command = ''] = /delete lease .*/.exec(await diagnose(server)) ?? []
  await runCommand(command.split(' '), { kubeconfig: server.kubeconfigPath })
  assert.match(await diagnose(server), 'not about to expire')
})

test('expired certificates, other users and the old CA of a rotation get no renewal', async () => {
  await using server = await startTestServer()
  const expired = await issue(server, 366)
  await assertRenewalIsRefused(expired, 401)
  const remedy = /has expired; use a new kubeconfig .* in each server's data directory/
  assert.match((await runCommand(['status'], { kubeconfig: expired })).stderr, remedy)
  assert.match(await readKubectlErrors(expired), remedy)

  await assertRenewalIsRefused(await issue(server, 300, { commonName: 'admin' }), 403)
  const revoked = await issue(server, 300)
  await server.pki.applyRotationStep({ next: await newAuthority(Date.now()), signs: 'clients', dropsOldCa: false })
  await assertRenewalIsRefused(revoked, 403)
})

test.run()
