import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startAdmission } from '../../../../api-server/admission/index.ts'
import { WebhookClient } from '../../../../api-server/backends/webhook-client.ts'
import { objectOf } from '../../../../api-server/registry/entry.ts'
import { isInactive } from '../../../../crds/kind/inactive.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { Ingress } from '../../../../crds/kubernetes/network.ts'
import { backendOf } from '../../../support/ingress/objects.ts'
import { withRegistry } from '../registry/with-registry.ts'

const test = suite('Ingresses of earlier releases')
const kind = Ingress as Kind

test('stored Ingresses that Flotilla could serve are marked inactive; other classes and new ones are not', () =>
  withRegistry(async ({ registry }) => {
    const create = (name: string, ingressClassName?: string) =>
      registry.create(kind, 'default', {
        apiVersion: kind.apiVersion,
        kind: kind.kind,
        metadata: { name, namespace: 'default' },
        spec: { defaultBackend: backendOf('web'), ...(ingressClassName && { ingressClassName }) },
      })
    await Promise.all([create('classless'), create('named', 'flotilla'), create('theirs', 'traefik')])
    const authorizer = { rulesOf: () => undefined, decide: () => ({ allowed: true, reason: '' }) }
    const deps = { registry, authorizer, webhooks: new WebhookClient() }
    await startAdmission(deps, pino({ level: 'silent' }), AbortSignal.abort())
    await create('new')
    const isMarked = (name: string) => isInactive(objectOf(registry.get({ kind, namespace: 'default', name })).metadata)
    assert.equal(['classless', 'named', 'theirs', 'new'].filter(isMarked), ['classless', 'named'])
  }))

test.run()
