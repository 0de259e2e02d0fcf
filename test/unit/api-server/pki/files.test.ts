import { execFile } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { mkdir, mkdtemp, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { newAuthority } from '../../../../api-server/pki/authorities.ts'
import { openPki } from '../../../../api-server/pki/files.ts'
import { generatePrivateKey, keyMatchesCertificate, renewalDueMs } from '../../../../lib/pki/certificates.ts'
import { readSubject } from '../../../../lib/pki/subject.ts'

const DAY_MS = 86_400_000
const NAMES = ['localhost', '127.0.0.1', 'flotilla']
const test = suite<{ dataDir: string; pki: string }>('pki')

test.before.each(async (context) => {
  context.dataDir = await mkdtemp(join(tmpdir(), 'pki-'))
  context.pki = join(context.dataDir, 'pki')
})
test.after.each(({ dataDir }) => rm(dataDir, { recursive: true, force: true }))

const dayOf = (pem: string): number => Date.parse(new X509Certificate(pem).validTo) / DAY_MS

test('reopening loads the same CA, server and admin certificates', async ({ dataDir }) => {
  const first = await openPki(dataDir)
  const server = await first.serverCredentials(NAMES)
  const admin = await first.adminCredentials()
  const again = await openPki(dataDir)
  assert.is(again.caCertificate, first.caCertificate)
  assert.is(again.caHash, first.caHash)
  assert.equal(await again.serverCredentials(NAMES), server)
  assert.equal(await again.adminCredentials(), admin)
})

test('a rotation survives a power cut between a new key and its certificate', async ({ dataDir, pki }) => {
  const step = { next: await newAuthority(Date.now()), signs: 'everything', dropsOldCa: false } as const
  const first = await openPki(dataDir)
  const old = await first.serverCredentials(NAMES)
  await first.applyRotationStep(step)
  await writeFile(join(pki, 'server.key'), await generatePrivateKey())

  const restarted = await openPki(dataDir)
  assert.ok(keyMatchesCertificate(await restarted.serverCredentials(NAMES)))
  await restarted.applyRotationStep(step)
  const { certificate, key } = await restarted.serverCredentials(NAMES)
  assert.ok(new X509Certificate(certificate).verify(new X509Certificate(step.next.certificate).publicKey))
  assert.is.not(key, old.key)
})

test('a restart with another address during a rotation does not return to the old CA', async ({ dataDir }) => {
  const next = await newAuthority(Date.now())
  const first = await openPki(dataDir)
  await first.applyRotationStep({ next, signs: 'everything', dropsOldCa: false })
  const before = await first.serverCredentials(NAMES)

  const restarted = await openPki(dataDir)
  const { certificate, key } = await restarted.serverCredentials([...NAMES, '192.0.2.1'])
  assert.ok(new X509Certificate(certificate).verify(new X509Certificate(next.certificate).publicKey))
  assert.is(key, before.key)
})

test('private keys are readable by their owner alone', async ({ dataDir, pki }) => {
  const opened = await openPki(dataDir)
  await opened.serverCredentials(NAMES)
  await opened.adminCredentials()
  assert.is((await stat(pki)).mode & 0o777, 0o700)
  for (const name of ['ca.key', 'server.key', 'admin.key']) {
    assert.is((await stat(join(pki, name))).mode & 0o777, 0o600, name)
  }
})

test('the served chain contains the CA that the hash pins', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const { certificate } = await pki.serverCredentials(NAMES)
  const chain = certificate.split(/(?<=-----END CERTIFICATE-----\n)/)
  assert.is(chain.length, 2)
  assert.is(chain[1], pki.caCertificate)
  assert.match(pki.caHash, /^sha256:[0-9a-f]{64}$/)
  assert.ok(new X509Certificate(certificate).verify(new X509Certificate(pki.caCertificate).publicKey))
})

test('the server certificate covers exactly the requested names', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const leaf = new X509Certificate((await pki.serverCredentials([...NAMES, '::1'])).certificate)
  assert.ok(leaf.checkHost('localhost'))
  assert.ok(leaf.checkHost('flotilla'))
  assert.ok(leaf.checkIP('127.0.0.1'))
  assert.ok(leaf.checkIP('::1'))
  assert.not(leaf.checkHost('example.org'))
})

test('adding a listen address reissues the server certificate, and removing one does not', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const before = await pki.serverCredentials(NAMES)
  assert.equal(await pki.serverCredentials(['localhost']), before)
  const after = await pki.serverCredentials([...NAMES, '10.77.0.1'])
  assert.is.not(after.certificate, before.certificate)
  assert.ok(new X509Certificate(after.certificate).checkIP('10.77.0.1'))
})

test('the server certificate is renewed after two thirds of its lifetime, with the same CA', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const { certificate } = await pki.serverCredentials(NAMES)
  const laterMs = Date.now() + 244 * DAY_MS
  const later = await openPki(dataDir, { now: () => laterMs })
  const renewed = await later.serverCredentials(NAMES)
  assert.is(later.caCertificate, pki.caCertificate)
  assert.ok(dayOf(renewed.certificate) > dayOf(certificate) + 200)
})

test('a certificate issued while the clock is ahead stays valid and needs no renewal later', async ({ dataDir }) => {
  const ahead = await openPki(dataDir, { now: () => Date.now() + 300 * DAY_MS })
  const server = await ahead.serverCredentials(NAMES)
  const machine = await ahead.issueClient({ commonName: 'machine:m1' })
  for (const pem of [ahead.caCertificate, server.certificate, machine.certificate]) {
    const certificate = new X509Certificate(pem)
    assert.ok(Date.parse(certificate.validFrom) < Date.now())
    assert.ok(renewalDueMs(certificate) > Date.now() + 500 * DAY_MS)
  }
  assert.equal(await (await openPki(dataDir)).serverCredentials(NAMES), server)
})

test('an aging CA is reissued with the same key, and its certificates stay valid', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const client = await pki.issueClient({ commonName: 'machine:m1', days: 5000 })
  const laterMs = Date.now() + 3300 * DAY_MS
  const later = await openPki(dataDir, { now: () => laterMs })
  assert.is(later.caHash, pki.caHash)
  assert.ok(dayOf(later.caCertificate) > dayOf(pki.caCertificate) + 3000)
  const leaf = new X509Certificate(client.certificate)
  assert.ok(leaf.checkIssued(new X509Certificate(later.caCertificate)))
  assert.ok(leaf.verify(new X509Certificate(later.caCertificate).publicKey))
})

test('a crash between writing key and certificate keeps the CA key', async ({ dataDir, pki }) => {
  const { caHash } = await openPki(dataDir)
  await rm(join(pki, 'ca.crt'))
  assert.is((await openPki(dataDir)).caHash, caHash)
})

test('a corrupt CA certificate is repaired', async ({ dataDir, pki }) => {
  const { caHash } = await openPki(dataDir)
  await writeFile(join(pki, 'ca.crt'), '-----BEGIN CERT')
  const repaired = await openPki(dataDir)
  assert.is(repaired.caHash, caHash)
  assert.is(await readFile(join(pki, 'ca.crt'), 'utf8'), repaired.caCertificate)
})

test('a partial key from a crashed first start is ignored', async ({ dataDir, pki }) => {
  await mkdir(pki)
  await writeFile(join(pki, 'ca.key'), '-----BEGIN PRIV')
  assert.match((await openPki(dataDir)).caHash, /^sha256:/)
})

test('a missing CA key is an error and is never silently replaced', async ({ dataDir, pki }) => {
  await openPki(dataDir)
  await rm(join(pki, 'ca.key'))
  let message = ''
  await openPki(dataDir).catch((error: Error) => {
    message = error.message
  })
  assert.match(message, /restore the key from a backup/)
  assert.not((await readdir(pki)).includes('ca.key'))
})

test('a server key with a mismatched certificate gets a matching pair', async ({ dataDir, pki }) => {
  const opened = await openPki(dataDir)
  await opened.serverCredentials(NAMES)
  const other = await opened.issueClient({ commonName: 'x' })
  await writeFile(join(pki, 'server.key'), other.key)
  const pair = await opened.serverCredentials(NAMES)
  assert.is(await readFile(join(pki, 'server.key'), 'utf8'), pair.key)
  assert.is.not(pair.key, other.key)
})

test('stale temporary files are removed, and recent ones are kept', async ({ dataDir, pki }) => {
  await openPki(dataDir)
  const [old, young] = ['ca.key.0123456789ab.tmp', 'ca.key.ba9876543210.tmp'].map((name) => join(pki, name))
  if (old === undefined || young === undefined) throw new Error('two paths')
  await writeFile(old, 'x')
  await writeFile(young, 'x')
  const now = new Date()
  await utimes(old, 1, 1)
  await utimes(young, now, now)
  await openPki(dataDir, { now: () => now.getTime() })
  assert.equal(
    (await readdir(pki)).filter((name) => name.endsWith('.tmp')),
    ['ca.key.ba9876543210.tmp'],
  )
})

test('concurrent callers get the same stored pair', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const pairs = await Promise.all([1, 2, 3].map(() => pki.adminCredentials()))
  assert.is(new Set(pairs.map(({ key }) => key)).size, 1)
})

test('a subject name that contains separators is encoded as a single name', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const { certificate } = await pki.issueClient({ commonName: 'a, O=system:masters', organizations: ['b+CN=c', 'd'] })
  const subject = readSubject(new X509Certificate(certificate))
  assert.equal(JSON.parse(JSON.stringify(subject)), { O: ['b+CN=c', 'd'], CN: 'a, O=system:masters' })
})

test('a machine certificate is valid for both client and server authentication', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  const machine = { commonName: 'machine:m1', organizations: ['flotilla:machines'], dnsNames: ['machine-m1'] }
  const { certificate, keyHash } = await pki.issueClient(machine)
  const leaf = new X509Certificate(certificate)
  assert.ok(leaf.checkHost('machine-m1'))
  assert.equal(leaf.keyUsage, ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'])
  assert.match(keyHash, /^sha256:[0-9a-f]{64}$/)
})

test('a start with all certificates on disk does not load the x509 library', async ({ dataDir }) => {
  const pki = await openPki(dataDir)
  await pki.serverCredentials(NAMES)
  const script = `
    const { openPki } = await import(${JSON.stringify(join(process.cwd(), 'api-server/pki/files.ts'))})
    const pki = await openPki(${JSON.stringify(dataDir)})
    await pki.serverCredentials(${JSON.stringify(NAMES)})
    console.log(typeof Reflect.getMetadata)`
  const args = ['--import', 'tsx/esm', '--input-type=module', '-e', script]
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 20_000 })
  assert.is(stdout.trim(), 'undefined')
})

test.run()
