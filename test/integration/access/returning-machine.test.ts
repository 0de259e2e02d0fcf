/** What a machine can do with an expired certificate. */
import { X509Certificate } from 'node:crypto'
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../api-server/pki/files.ts'
import { MACHINES_GROUP, machineUser } from '../../../crds/access/identity.ts'
import { Machine } from '../../../crds/index.ts'
import { MACHINE_SIGNER } from '../../../crds/keys/access.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import { renderKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { requestCertificate } from '../../../node-agent/machine/certificate.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suite('a returning machine')

let server: TestServer
const clients: ApiClient[] = []

test.before(async () => {
  server = await startTestServer()
})
test.after(async () => {
  await Promise.all(clients.map((client) => client.close()))
  await server[Symbol.asyncDispose]()
})

const listKeys = (name: string, keyHashes: string[]) =>
  server.admin.patch(Machine, name, { type: 'merge', subresource: 'status', body: { status: { keyHashes } } })

/** Registers a machine whose certificate was issued 400 days ago. */
async function createMachine(name: string, { days = 365, dataDir = server.dataDir } = {}) {
  const subject = { commonName: machineUser(name), organizations: [MACHINES_GROUP] }
  const pki = await openPki(dataDir, { now: () => Date.now() - 400 * 86_400_000 })
  const { certificate, key, keyHash } = await pki.issueClient({ ...subject, days, dnsNames: [`machine-${name}`] })
  await server.admin.create(Machine, { metadata: { name }, spec: {} })
  await listKeys(name, [keyHash])
  const kubeconfig = new KubeConfig()
  const { caCertificate } = server.pki
  kubeconfig.loadFromString(renderKubeconfig({ server: server.url, user: name, caCertificate, certificate, key }))
  const client = connect({ kubeconfig })
  clients.push(client)
  const request = { client, host: name, signerName: MACHINE_SIGNER, subject, key }
  return { client, renew: () => requestCertificate({ ...request, signal: AbortSignal.timeout(20_000) }) }
}

async function assertUnauthorized(request: Promise<unknown>): Promise<void> {
  const result = await request.catch((error: unknown) => error)
  assert.ok(isApiError(result, 401), String(result))
}

test('gets a new certificate, and nothing else', async () => {
  const { client, renew } = await createMachine('back')
  assert.ok(Date.parse(new X509Certificate(await renew()).validTo) > Date.now())
  await assertUnauthorized(client.get(Machine, 'back'))
})

test('is rejected after its Machine was deleted', async () => {
  const { renew } = await createMachine('deleted')
  await server.admin.delete(Machine, 'deleted')
  await assertUnauthorized(renew())
})

test('is rejected after its key was revoked', async () => {
  const { renew } = await createMachine('revoked')
  await listKeys('revoked', [])
  await assertUnauthorized(renew())
})

test('is rejected if its certificate had a short lifetime on purpose', async () => {
  await assertUnauthorized((await createMachine('temporary', { days: 30 })).renew())
})

test('is rejected if the fleet does not trust the issuer', async () => {
  await assertUnauthorized((await createMachine('foreign', { dataDir: tempDir() })).renew())
})

test.run()
