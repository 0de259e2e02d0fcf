// deadline: 240 s
/** Runs the commands of "After a compromise", and then tries everything that an administrator's laptop held. */
import { X509Certificate } from 'node:crypto'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { API_AUDIENCE, createAccountTokens } from '../../../api-server/auth/account-tokens.ts'
import { readPkiFiles } from '../../../api-server/backups/key-files.ts'
import { openPki } from '../../../api-server/pki/files.ts'
import { ServiceAccount } from '../../../crds/index.ts'
import { createCredentials } from '../../../lib/client/credentials.ts'
import { writeKubeconfig } from '../../../lib/client/kubeconfig.ts'
import { opensWith } from '../../../lib/domain/restic/passwords.ts'
import { generatePrivateKey, type KeyPair, keyHash } from '../../../lib/pki/certificates.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { recentKubectl } from '../../support/clients/kubectl.ts'
import { commandsBelow } from '../../support/clients/manual.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { findToken, isAccepted } from './credentials.ts'

const test = suiteOf('a lost laptop', { needs: ['kubectl 1.34', 'restic', 'rclone'] })
const step = scenario(test)
const directory = tempDir()
const backupFile = join(directory, 'fleet.backup')
/** The content of the laptop's backup. */
const extracted = join(directory, 'extracted')
const namedAdmin = join(directory, 'named-admin')
const copiedDuringRotation = join(directory, 'copied-during-rotation')
const credentials = new Map<string, string | KeyPair>()
let server: TestServer
let storage: Storage
let oldBackupKey: string
let oldSecretKeys: string[]

test.before(async () => {
  server = await startTestServer({ store: 'embedded' })
  storage = await startRestServer()
})
test.after(async () => {
  await server?.[Symbol.asyncDispose]()
  await storage?.[Symbol.asyncDispose]()
})

async function flotilla(command: string, kubeconfig = server.kubeconfig): Promise<string> {
  const { code, stdout, stderr } = await runCommand(command.split(' '), { kubeconfig })
  assert.is(code, 0, `${command}: ${stderr}`)
  if (command === 'ca finish') assert.match(stderr, /user tokens stay valid.*: anna, ci\n/)
  return stdout
}

async function listSecretKeys(): Promise<string[]> {
  const { keys } = JSON.parse(await flotilla('secrets status -o json')) as { keys: { name: string }[] }
  return keys.map(({ name }) => name)
}

function opensRepository(url: string, key: string): Promise<boolean> {
  return opensWith({ url, credentials: storage.env }, Buffer.from(key.trim()), AbortSignal.timeout(60_000))
}

step('the credentials on the laptop work, including those made with the keys in its backup', async () => {
  const { metadata } = await server.admin.create(ServiceAccount, { metadata: { name: 'robot', namespace: 'default' } })
  credentials.set("administrator's certificate", await server.pki.adminCredentials())
  writeFileSync(namedAdmin, await flotilla('user create anna --role cluster-admin'))
  credentials.set('named administrator', findToken(readFileSync(namedAdmin, 'utf8')))
  credentials.set('tenant', findToken(await flotilla('user create ci --role edit -n default')))
  credentials.set('join token', findToken(await flotilla('token create --ttl 0')))
  credentials.set('requested token', (await recentKubectl().run(['create', 'token', 'robot'], server)).stdout.trim())
  await flotilla(`backups enable ${storage.flags.join(' ')}`)
  oldBackupKey = await flotilla('backups key')
  oldSecretKeys = await listSecretKeys()

  await flotilla(`backup ${backupFile} --with-pki --data-dir ${server.dataDir}`)
  await flotilla(`restore ${backupFile} --data-dir ${extracted}`)
  const pki = await openPki(extracted)
  const holder = { namespace: 'default', serviceaccount: { name: 'robot', uid: metadata.uid ?? '' } }
  const terms = { audiences: [API_AUDIENCE], issuedMs: Date.now(), seconds: 3_600 }
  credentials.set('certificate from the backup', await pki.adminCredentials())
  credentials.set("token from the backup's signing key", await createAccountTokens(pki.tokenKeys).sign(holder, terms))
  for (const [name, credential] of credentials) assert.ok(await isAccepted(server, credential), name)
})

step('a client keeps working while its key is replaced and its certificate is not yet', async () => {
  const files = {
    caFile: join(extracted, 'pki/ca.crt'),
    certificateFile: join(extracted, 'pki/admin.crt'),
    keyFile: join(directory, 'client.key'),
  }
  const kubeconfigPath = join(directory, 'client.kubeconfig')
  cpSync(join(extracted, 'pki/admin.key'), files.keyFile)
  await writeKubeconfig(kubeconfigPath, { server: server.url, user: 'admin', ...files })
  const client = createCredentials({ kubeconfigPath })
  const { dispatcher } = await client.access()
  writeFileSync(files.keyFile, await generatePrivateKey())
  client.invalidate()
  assert.is((await client.access()).dispatcher, dispatcher)
  await client.close()
})

step('the commands of the manual succeed for a named administrator', async () => {
  let kubeconfig = namedAdmin
  for (const { text } of commandsBelow('operations/security.md', 'After a compromise')) {
    const [command = '', outputFile] = text
      .replace('flotilla ', '')
      .replace('kubeconfigs', directory)
      .replace(/s3:\S+/, `${storage.url}-new`)
      .replace('new-s3.env', storage.flags.at(-1) ?? '')
      .split(' > ')
    const output = await flotilla(command, kubeconfig)
    if (command === 'ca rotate') cpSync(server.kubeconfig, copiedDuringRotation)
    if (command.startsWith('user rotate')) kubeconfig = join(directory, 'anna.kubeconfig')
    if (outputFile) writeFileSync(join(directory, outputFile), output)
  }
})

step('no old credential or key is valid', async () => {
  for (const [name, credential] of credentials) assert.not(await isAccepted(server, credential), name)
  for (const url of [storage.url, `${storage.url}-new`]) assert.not(await opensRepository(url, oldBackupKey), url)
  for (const name of await listSecretKeys()) assert.not(oldSecretKeys.includes(name), `the Secret key ${name}`)
  const oldFiles = await readPkiFiles(extracted)
  const unchanged = (await readPkiFiles(server.dataDir)).filter(({ content }) =>
    oldFiles.some((old) => Buffer.compare(old.content, content) === 0),
  )
  assert.equal(
    unchanged.map(({ path }) => path),
    [],
  )
})

step('the new kubeconfigs and the new backup key work', async () => {
  for (const user of ['anna', 'ci']) {
    const { code, stderr } = await recentKubectl().run(['get', 'secrets'], {
      kubeconfig: join(directory, `${user}.kubeconfig`),
    })
    assert.is(code, 0, stderr)
  }
  assert.ok(await opensRepository(`${storage.url}-new`, readFileSync(join(directory, 'new-backup.key'), 'utf8')))
})

step("a new kubeconfig does not inherit the issuer's trust in the old CA", async () => {
  const kubeconfig = await flotilla('user rotate ci', copiedDuringRotation)
  const [, bundle = ''] = /certificate-authority-data: (\S+)/.exec(kubeconfig) ?? []
  assert.is(atob(bundle), server.pki.caCertificate)
})

step('restoring the old backup names the access that returns', async () => {
  const dataDir = tempDir()
  cpSync(join(server.dataDir, 'pki'), join(dataDir, 'pki'), { recursive: true })
  const output = await flotilla(`restore ${backupFile} --data-dir ${dataDir} --force`)
  const oldCa = new X509Certificate(readFileSync(join(extracted, 'pki/ca.crt')))
  assert.match(output, 'users: anna, ci (')
  assert.match(output, `join tokens: ${String(credentials.get('join token')).split('.')[0]} (`)
  assert.match(output, `CA: ${keyHash(oldCa.publicKey)} (`)
  assert.match(output, "the backup's CA has replaced a different one")
})

test.run()
