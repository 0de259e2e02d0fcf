import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startAdmission } from '../../../../api-server/admission/index.ts'
import { WebhookClient } from '../../../../api-server/backends/webhook-client.ts'
import { objectOf } from '../../../../api-server/registry/entry.ts'
import { UnavailableError } from '../../../../api-server/store/store.ts'
import { isInactive } from '../../../../crds/kind/inactive.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { Namespace } from '../../../../crds/kubernetes/namespace.ts'
import { Pod } from '../../../../crds/kubernetes/pod/index.ts'
import { ENFORCE_LABEL } from '../../../../lib/domain/workloads/pod-security.ts'
import { withRegistry } from '../registry/with-registry.ts'

const test = suite('Pod Security while its migration is pending')

const NAMESPACE = Namespace as Kind

test('if the store failed at startup, the first write completes the migration before it is admitted', () =>
  withRegistry(async ({ registry, store }) => {
    const createNamespace = (name: string) =>
      registry.create(NAMESPACE, undefined, {
        apiVersion: 'v1',
        kind: 'Namespace',
        metadata: { name, labels: { [ENFORCE_LABEL]: 'restricted' } },
      })
    await createNamespace('old')
    const txn = store.txn.bind(store)
    store.txn = () => Promise.reject(new UnavailableError('the disk is full'))
    // The aborted signal rules out the background retry.
    const authorizer = { rulesOf: () => undefined, decide: () => ({ allowed: true, reason: '' }) }
    await startAdmission(
      { registry, authorizer, webhooks: new WebhookClient() },
      pino({ level: 'silent' }),
      AbortSignal.abort(),
    )
    store.txn = txn
    const spec = { containers: [{ name: 'c', image: 'app:1' }] }
    await registry.create(Pod as Kind, 'old', {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'p', namespace: 'old' },
      spec,
    })
    await createNamespace('new')
    const isMarked = (name: string) =>
      isInactive(objectOf(registry.get({ kind: NAMESPACE, namespace: undefined, name })).metadata)
    assert.equal(['old', 'new'].map(isMarked), [true, false])
  }))

test.run()
