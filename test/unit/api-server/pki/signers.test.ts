/** Concurrent signers never exceed a token's uses or assign a name twice. */

import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../../api-server/pki/files.ts'
import { startSigner } from '../../../../api-server/pki/signer.ts'
import { objectOf } from '../../../../api-server/registry/entry.ts'
import type { Registry } from '../../../../api-server/registry/registry.ts'
import type { Store } from '../../../../api-server/store/store.ts'
import { CertificateSigningRequest, Secret } from '../../../../crds/index.ts'
import { MACHINE_SIGNER } from '../../../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import {
  MACHINE_BOOTSTRAPPERS_GROUP,
  newToken,
  TOKEN_NAMESPACE,
  tokenSecret,
} from '../../../../lib/domain/access/bootstrap-token.ts'
import { createCsr, generatePrivateKey } from '../../../../lib/pki/certificates.ts'
import { delayEach } from '../../../support/network/delayed.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'
import { withRegistry } from '../registry/with-registry.ts'

const test = suite('concurrent signers')
const CSR = CertificateSigningRequest as unknown as Kind
const REQUESTS = 6

async function requestCertificate(registry: Registry, name: string, machine: string, tokenId: string): Promise<void> {
  const subject = { commonName: `machine:${machine}`, organizations: ['flotilla:machines'] }
  const request = Buffer.from(await createCsr(await generatePrivateKey(), subject)).toString('base64')
  const spec = { request, signerName: MACHINE_SIGNER, usages: ['client auth'] }
  const object = { apiVersion: CSR.apiVersion, kind: CSR.kind, metadata: { name }, spec } as ApiObject
  const author = { user: `system:bootstrap:${tokenId}`, groups: [MACHINE_BOOTSTRAPPERS_GROUP] }
  await registry.create(CSR, undefined, object, { author })
}

const LAG_MS = 30

/** Two registries over one store. The second receives changes with a delay, as over a network. */
function withTwoServers<T>(use: (one: Registry, other: Registry) => Promise<T>): Promise<T> {
  return withRegistry(async ({ registry, store }) => {
    const shared = new Proxy(store, {
      get: (target, key) => {
        if (key === Symbol.asyncDispose) return async () => {}
        if (key === 'watch') return (...given: Parameters<Store['watch']>) => delayEach(target.watch(...given), LAG_MS)
        const value: unknown = Reflect.get(target, key, target)
        return typeof value === 'function' ? value.bind(target) : value
      },
    })
    return withRegistry(({ registry: other }) => use(registry, other), shared)
  })
}

interface Outcome {
  readonly certificate?: string
  readonly conditions?: readonly { readonly reason: string }[]
}

/** Returns the outcomes of the requests, by reason. */
async function outcomes(uses: number | undefined, machineOf: (at: number) => string): Promise<string[]> {
  const pki = await openPki(tempDir())
  return withTwoServers(async (registry, other) => {
    const token = newToken()
    const terms = { expiresAt: undefined, uses, groups: [MACHINE_BOOTSTRAPPERS_GROUP] }
    await registry.create(Secret as unknown as Kind, TOKEN_NAMESPACE, tokenSecret(token, terms))
    const log = pino({ level: 'silent' })
    const names = Array.from({ length: REQUESTS }, (_, at) => `r${at}`)
    await Promise.all(names.map((name, at) => requestCertificate(registry, name, machineOf(at), token.id)))
    const stops = [registry, other].map((each) => startSigner(each, pki, log))
    const statuses = () =>
      names.map(
        (name) => objectOf(registry.get({ kind: CSR, namespace: undefined, name })).status as Outcome | undefined,
      )
    await until(() => statuses().every((status) => status?.conditions), { what: 'every request to be answered' })
    await Promise.all(stops.map((stop) => stop()))
    return statuses()
      .map((status) => (status?.certificate ? 'signed' : (status?.conditions?.[0]?.reason ?? '')))
      .toSorted()
  })
}

test('a join token with two uses admits two hosts', async () => {
  const expected = [...Array<string>(REQUESTS - 2).fill('TokenUsedUp'), 'signed', 'signed']
  assert.equal(await outcomes(2, (at) => `m${at}`), expected)
})

test('a machine name is granted to only one host', async () => {
  assert.equal(await outcomes(undefined, () => 'm'), [...Array<string>(REQUESTS - 1).fill('NameTaken'), 'signed'])
})

test.run()
