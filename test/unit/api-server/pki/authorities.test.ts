/** Which certificates a server accepts at each stage of CA rotation. */
import { X509Certificate } from 'node:crypto'
import { rm, writeFile } from 'node:fs/promises'
import { createServer, get, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { TLSSocket } from 'node:tls'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { newAuthority } from '../../../../api-server/pki/authorities.ts'
import { openPki, type Pki, type RotationStep } from '../../../../api-server/pki/files.ts'
import { verifyServer } from '../../../../bin/daemons/join/verify-server.ts'
import type { KeyPair } from '../../../../lib/pki/certificates.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('CA rotation')
const signal = new AbortController().signal

interface Client {
  readonly ca: string
  readonly pair: KeyPair
}

let dataDir: string
let pki: Pki
let next: KeyPair
let server: Server
let stopRenewal: () => Promise<void>
/** A client with credentials from before the rotation. */
let old: Client & { readonly hash: string }

const clientOf = async (): Promise<Client> => ({
  ca: pki.caCertificate,
  pair: await pki.issueClient({ commonName: 'anna' }),
})

test.before(async () => {
  dataDir = tempDir()
  pki = await openPki(dataDir)
  next = await newAuthority(Date.now())
  const settings = async () => {
    const { certificate: cert, key } = await pki.serverCredentials(['flotilla'])
    return { cert, key, ca: pki.caCertificate }
  }
  server = createServer({ ...(await settings()), requestCert: true, rejectUnauthorized: false }, (request, response) =>
    response.end((request.socket as TLSSocket).authorized ? 'in' : 'out'),
  )
  stopRenewal = pki.startRenewal(async () => server.setSecureContext(await settings()), pino({ level: 'silent' }))
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  old = { ...(await clientOf()), hash: pki.caHash }
})

test.after(async () => {
  await stopRenewal()
  server.close()
})

const port = () => (server.address() as AddressInfo).port

/** Returns the server's response to `client`, or 'server refused' if the connection fails. */
function outcome({ ca, pair }: Client): Promise<string> {
  const options = { host: '127.0.0.1', port: port(), servername: 'flotilla', ca, cert: pair.certificate, key: pair.key }
  return new Promise((resolve) => {
    get({ ...options, agent: false }, (response) => response.on('data', (data) => resolve(String(data)))).on(
      'error',
      () => resolve('server refused'),
    )
  })
}

const signerOf = ({ pair }: Client): string => new X509Certificate(pair.certificate).issuer
const authoritiesFor = async (caHash: string) => {
  const server = new URL(`https://127.0.0.1:${port()}`)
  return (await verifyServer({ server, caHash }, signal)).split(/(?<=END CERTIFICATE-----\n)/)
}

const STEPS: readonly (readonly [
  Omit<RotationStep, 'next'>,
  { readonly old: string; readonly signer: 'old' | 'next' },
])[] = [
  [
    { signs: 'nothing', dropsOldCa: false },
    { old: 'in', signer: 'old' },
  ],
  [
    { signs: 'clients', dropsOldCa: false },
    { old: 'in', signer: 'next' },
  ],
  [
    { signs: 'everything', dropsOldCa: false },
    { old: 'server refused', signer: 'next' },
  ],
  [
    { signs: 'everything', dropsOldCa: true },
    { old: 'server refused', signer: 'next' },
  ],
]

for (const [turn, expected] of STEPS)
  test(`signs ${turn.signs}${turn.dropsOldCa ? ', alone' : ''}: old clients are ${expected.old}, new ones are accepted`, async () => {
    await pki.applyRotationStep({ next, ...turn })
    await pki.applyRotationStep({ next, ...turn })
    assert.is(await outcome(old), expected.old)
    const client = await clientOf()
    assert.is(await outcome(client), 'in')
    assert.is(signerOf(client) === signerOf(old), expected.signer === 'old')
    const knowing = { ...old, ca: client.ca }
    assert.is(await outcome(knowing), turn.dropsOldCa ? 'out' : 'in', 'an old certificate counts until the end')
    assert.is(pki.authorityKeys().length, turn.dropsOldCa ? 1 : 2)
    assert.is(pki.authorityKeys()[0], next.key)
  })

test('a joining host can verify the server with the hash of either CA during a rotation', async () => {
  const other = await newAuthority(Date.now())
  const before = pki.caHash
  await pki.applyRotationStep({ next: other, signs: 'clients', dropsOldCa: false })
  assert.is.not(pki.caHash, before)
  const certificates = pki.caCertificate.split(/(?<=END CERTIFICATE-----\n)/)
  assert.equal(await authoritiesFor(before), certificates.slice(1))
  assert.equal((await authoritiesFor(pki.caHash)).toSorted(), certificates.toSorted())
  const [client, byNewHash] = [await clientOf(), (await authoritiesFor(pki.caHash)).join('')]
  assert.is(await outcome({ ...client, ca: byNewHash }), 'in')
  assert.match(String(await authoritiesFor(old.hash).catch(String)), /does not match --ca-hash/)
})

test('a server that crashed between two file writes keeps both CAs', async () => {
  const both = pki.caCertificate
  const [newest = '', before = ''] = both.split(/(?<=END CERTIFICATE-----\n)/)
  await writeFile(join(dataDir, 'pki/ca.crt'), before)
  const again = await openPki(dataDir)
  assert.equal(again.authorityKeys(), pki.authorityKeys())
  assert.is(again.caHash, pki.caHash)
  await writeFile(join(dataDir, 'pki/ca.crt'), newest)
  assert.is((await openPki(dataDir)).caCertificate, both)
  await rm(join(dataDir, 'pki/old-ca.key'))
  assert.is((await openPki(dataDir)).authorityKeys().length, 1)
})

test.run()
