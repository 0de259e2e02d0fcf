/** Credential revocation for long-running requests. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { RevocationWatcher } from '../../../../../api-server/http/filters/revocation.ts'
import { unauthorized } from '../../../../../api-server/registry/errors.ts'
import type { Registry } from '../../../../../api-server/registry/registry.ts'
import type { Credential } from '../../../../../crds/access/identity.ts'
import { Secret } from '../../../../../crds/index.ts'
import type { Kind } from '../../../../../crds/kind/kind.ts'
import { within } from '../../../../support/within.ts'
import { withRegistry } from '../../registry/with-registry.ts'

const test = suite('credential revocation')
const KIND = Secret as Kind
const identity = { user: 'anna', groups: [] }
const place = (namespace: string) => ({ kind: KIND, namespace, name: 'key' })
const create = (registry: Registry, namespace: string) =>
  registry.create(KIND, namespace, { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'key', namespace } })

/** An identity that is valid while Secret `default/key` exists. */
function holder(grounds: RevocationWatcher): () => Credential {
  return () => {
    if (grounds.find(place('default')) === undefined) throw unauthorized('it is gone')
    return { identity, expiresAtMs: Number.POSITIVE_INFINITY }
  }
}

test('a credential is revoked only when its referenced object is deleted, and canceled requests are skipped', () =>
  withRegistry(async ({ registry }) => {
    const grounds = new RevocationWatcher(registry)
    for (const namespace of ['default', 'kube-system']) await create(registry, namespace)
    const reported: string[] = []
    const ended = new Promise<unknown>((resolve) => grounds.watchCredential(holder(grounds), resolve))
    grounds.watchCredential(holder(grounds), (why) => reported.push((why as Error).message))
    const forget = grounds.watchCredential(holder(grounds), () => reported.push('somebody who has left'))
    forget()
    await registry.delete(place('kube-system'), {})
    assert.equal(reported, [])
    await registry.delete(place('default'), {})
    assert.match(String(await within(5_000, ended, 'the end')), /it is gone/)
    await create(registry, 'default')
    await registry.delete(place('default'), {})
    assert.equal(reported, ['it is gone'], 'once')
    assert.is(registry.feed.cache(KIND).watchers.size, 0, 'nothing is left behind')
  }))

test('a request ends when its token expires', () =>
  withRegistry(async ({ registry }) => {
    const credential = { identity, expiresAtMs: Date.now() + 20 }
    const ended = new Promise<unknown>((resolve) =>
      new RevocationWatcher(registry).watchCredential(() => credential, resolve),
    )
    // The product's timer keeps no process alive; the one of `within` does.
    assert.match(String(await within(5_000, ended, 'the end')), /the token has expired/)
  }))

test('an already revoked credential is reported immediately', () =>
  withRegistry(async ({ registry }) => {
    const grounds = new RevocationWatcher(registry)
    let why: unknown
    grounds.watchCredential(holder(grounds), (error) => {
      why = error
    })
    assert.match(String(why), /it is gone/)
  }))

test.run()
