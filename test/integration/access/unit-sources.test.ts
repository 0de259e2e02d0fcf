/** The ConfigMaps and Secrets of units are watched on a real server and cached for a boot without one. */

import { randomUUID } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ConfigMap, Secret } from '../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import { type ApiClient, connect } from '../../../lib/client/client.ts'
import type { Encrypt } from '../../../node-agent/units/secrets.ts'
import { openUnitSources, type UnitSources } from '../../../node-agent/units/sources.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { log } from '../../support/log.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suite('ConfigMap and Secret sources of units')
const IN_DEFAULT = { namespace: 'default' }
/** Only the requests to systemd matter here; test/lab/unit-files.test.ts covers the real one. */
const reversed: Encrypt = async (credential, plain) => `${credential}:${Buffer.from(plain).reverse().toString()}`

let server: TestServer
let admin: ApiClient
test.before(async () => {
  server = await startTestServer()
  admin = server.admin
})
test.after(async () => {
  await server[Symbol.asyncDispose]()
})

function unit(spec: Partial<Unit['spec']>): Unit {
  const whole = { desiredState: 'launched', failover: 'none', content: '', ...spec } as const
  return { apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name: 'a.service' }, spec: whole }
}

interface Open {
  readonly sources: UnitSources
  readonly dataDir: string
  readonly wakes: () => number
}

async function withSources(
  work: (open: Open) => Promise<void>,
  { dataDir = tempDir(), client = admin, encrypt = reversed, readsSecrets = true } = {},
): Promise<void> {
  const stopping = new AbortController()
  let wakes = 0
  const wake = () => void wakes++
  const sources = await openUnitSources({
    client,
    dataDir,
    wake,
    log,
    encrypt,
    readsSecrets,
    signal: stopping.signal,
  })
  await work({ sources, dataDir, wakes: () => wakes })
  stopping.abort()
}

const names = (name: string) => unit({ environment: [{ name: 'A', configMapKeyRef: { name, key: 'k' } }] })
const takes = (name: string) => unit({ credentials: [{ name: 'c', secretKeyRef: { name, key: 'k' } }] })
const freshName = () => `n-${randomUUID().slice(0, 8)}`
const data = (k: string) => ({ data: { k } })

function waitForSources(sources: UnitSources, name: string, expected: object): Promise<unknown> {
  const check = async () => {
    const found = sources.resolve([names(name)], true).configMapKey(name, 'k')
    if (JSON.stringify(found) !== JSON.stringify(expected)) throw new Error(JSON.stringify(found))
    return true
  }
  return until(check, { what: `${name} to be ${JSON.stringify(expected)}` })
}

test('the creation, changes and deletion of a ConfigMap each wake the agent', () =>
  withSources(async ({ sources, dataDir, wakes }) => {
    const name = freshName()
    assert.equal(sources.resolve([names(name)], true).configMapKey(name, 'k'), { absent: 'unknown' })
    await waitForSources(sources, name, { absent: 'no-object' })
    await admin.create(ConfigMap, { metadata: { name, ...IN_DEFAULT }, ...data('one') })
    await waitForSources(sources, name, { value: 'one' })
    const before = wakes()
    await admin.patch(ConfigMap, name, { ...IN_DEFAULT, type: 'merge', body: data('two') })
    await waitForSources(sources, name, { value: 'two' })
    assert.ok(wakes() > before)
    assert.is(readdirSync(join(dataDir, 'agent/objects/ConfigMap')).length, 1)
    await admin.delete(ConfigMap, name, IN_DEFAULT)
    await waitForSources(sources, name, { absent: 'no-object' })
    assert.equal(readdirSync(join(dataDir, 'agent/objects/ConfigMap')), [])
  }))

test('the same result object is returned while no source changes', () =>
  withSources(async ({ sources }) => {
    const name = freshName()
    await waitForSources(sources, name, { absent: 'no-object' })
    assert.is(sources.resolve([names(name)], true), sources.resolve([names(name)], true))
  }))

test('cached sources are used offline, and the server is awaited when online', async () => {
  const dataDir = tempDir()
  const name = freshName()
  await admin.create(ConfigMap, { metadata: { name, ...IN_DEFAULT }, ...data('kept') })
  await admin.create(Secret, { metadata: { name, ...IN_DEFAULT }, stringData: { k: 'secret' } })
  const both = [names(name), takes(name)]
  await withSources(
    async ({ sources }) => {
      await waitForSources(sources, name, { value: 'kept' })
      await until(async () => 'blobPath' in sources.resolve(both, true).secretKey(name, 'k', 'c'), { what: 'the blob' })
    },
    { dataDir },
  )
  const kubeconfig = new KubeConfig()
  kubeconfig.loadFromFile(server.kubeconfigPath)
  const nowhere = connect({ kubeconfig: withServer(kubeconfig, 'https://127.0.0.1:1') })
  await withSources(
    async ({ sources }) => {
      assert.equal(sources.resolve(both, true).configMapKey(name, 'k'), { absent: 'unknown' })
      const away = sources.resolve(both, false)
      assert.equal(away.configMapKey(name, 'k'), { value: 'kept' })
      const found = away.secretKey(name, 'k', 'c')
      assert.is('blobPath' in found && readFileSync(found.blobPath, 'utf8'), 'c:terces')
      assert.equal(away.secretKey(name, 'other', 'c'), { absent: 'unknown' })
    },
    { dataDir, client: nowhere },
  )
  await nowhere.close()
})

function withServer<T extends { clusters: { server: string }[] }>(kubeconfig: T, url: string): T {
  kubeconfig.clusters = kubeconfig.clusters.map((cluster) => ({ ...cluster, server: url }))
  return kubeconfig
}

test('a Secret is published only after its blob is stored, and errors are reported', async () => {
  const name = freshName()
  await admin.create(Secret, { metadata: { name, ...IN_DEFAULT }, stringData: { k: 'v' } })
  const refusing: Encrypt = () => Promise.reject(new Error('systemd-creds is not on this machine'))
  await withSources(
    async ({ sources, dataDir }) => {
      const check = () => sources.resolve([takes(name)], true).secretKey(name, 'k', 'c')
      await until(async () => 'why' in check(), { what: 'the reason' })
      assert.equal(check(), { absent: 'not-encrypted', why: 'systemd-creds is not on this machine' })
      assert.not(readdirSync(dataDir, { recursive: true }).some((file) => String(file).endsWith('.cred')))
    },
    { encrypt: refusing },
  )
})

test('no Secret is requested if the manager cannot decrypt it', async () => {
  const name = freshName()
  await admin.create(Secret, { metadata: { name, ...IN_DEFAULT }, stringData: { k: 'v' } })
  const never: Encrypt = () => assert.unreachable('nothing may be encrypted') as never
  await withSources(
    async ({ sources }) => {
      sources.resolve([takes(name), names(name)], true)
      await waitForSources(sources, name, { absent: 'no-object' })
      assert.equal(sources.resolve([takes(name), names(name)], true).secretKey(name, 'k', 'c'), { absent: 'unknown' })
    },
    { encrypt: never, readsSecrets: false },
  )
})

test('an unreferenced source is neither watched nor cached', () =>
  withSources(async ({ sources, dataDir }) => {
    const name = freshName()
    await admin.create(ConfigMap, { metadata: { name, ...IN_DEFAULT }, ...data('x') })
    await admin.create(Secret, { metadata: { name, ...IN_DEFAULT }, stringData: { k: 'v' } })
    await waitForSources(sources, name, { value: 'x' })
    await until(async () => 'blobPath' in sources.resolve([names(name), takes(name)], true).secretKey(name, 'k', 'c'), {
      what: 'the blob',
    })
    sources.resolve([], true)
    const left = () => ['objects/ConfigMap', 'credentials'].flatMap((at) => readdirSync(join(dataDir, 'agent', at)))
    await until(async () => left().length === 0, { what: 'copies and blobs to go' })
    assert.equal(sources.resolve([], true).configMapKey(name, 'k'), { absent: 'unknown' })
  }))

test.run()
