/** Writes objects of the namespace `shop` to a server that has neither controllers nor agents. */
import type { Api } from '../../../bin/cli/client/api.ts'
import { until } from '../../support/until.ts'

export const CORE = '/api/v1/namespaces/shop'
export const APPS = '/apis/apps/v1/namespaces/shop'

export interface Stored {
  readonly metadata: { readonly name: string; readonly uid: string }
  readonly data?: Readonly<Record<string, string>>
  readonly spec?: { readonly paused?: boolean; readonly size?: number }
  readonly status?: { readonly token?: string }
}

export function templateOf(app: string) {
  const containers = [{ name: 'app', image: `shop/${app}:1.4`, envFrom: [{ configMapRef: { name: 'shared' } }] }]
  return { metadata: { labels: { app } }, spec: { containers } }
}

export function shopObjects(getApi: () => Api) {
  const read = async (path: string) => (await getApi().request('GET', path)).value as Stored
  const patch = (path: string, body: object) =>
    getApi().request('PATCH', path, { body, contentType: 'application/merge-patch+json' })

  async function create(path: string, kind: string, name: string, fields: object = {}, metadata: object = {}) {
    const apiVersion = /^\/apis\/([^/]+\/[^/]+)/.exec(path)?.[1] ?? 'v1'
    const body = { apiVersion, kind, metadata: { name, ...metadata }, ...fields }
    return (await getApi().request('POST', path, { body })).value as Stored
  }

  /** Creates a Deployment with a ReplicaSet and one pod, as the controllers and an agent would. */
  async function deploy(app: string, status: object, container: Record<string, unknown>): Promise<void> {
    const template = templateOf(app)
    const spec = { replicas: 3, selector: { matchLabels: { app } }, template }
    const ownedBy = (kind: string, { metadata: { name, uid } }: Stored) => ({
      labels: { app },
      ownerReferences: [{ apiVersion: 'apps/v1', kind, name, uid, controller: true }],
    })
    const deployment = await create(`${APPS}/deployments`, 'Deployment', app, { spec })
    const set = await create(
      `${APPS}/replicasets`,
      'ReplicaSet',
      `${app}-1`,
      { spec },
      ownedBy('Deployment', deployment),
    )
    const pod = { spec: { ...template.spec, nodeName: 'm1' } }
    await create(`${CORE}/pods`, 'Pod', `${app}-1-a`, pod, ownedBy('ReplicaSet', set))
    const containerStatuses = [{ name: 'app', image: `shop/${app}:1.4`, imageID: '', restartCount: 0, ...container }]
    const conditions = [{ type: 'Ready', status: container.ready ? 'True' : 'False' }]
    await patch(`${CORE}/pods/${app}-1-a/status`, { status: { phase: 'Running', conditions, containerStatuses } })
    await patch(`${APPS}/deployments/${app}/status`, { status: { observedGeneration: 1, ...status } })
  }

  async function addMachine(name: string): Promise<void> {
    await create('/apis/flotilla.dev/v1/machines', 'Machine', name)
    const lastTransitionTime = new Date().toISOString()
    const conditions = [{ type: 'Ready', status: 'True', reason: 'AgentReady', message: '', lastTransitionTime }]
    await patch(`/apis/flotilla.dev/v1/machines/${name}/status`, { status: { osImage: 'Flotilla OS 2.1', conditions } })
  }

  /** Defines a custom kind with a column of its own, and returns the path of its objects. */
  async function defineCacheKind(): Promise<string> {
    const version = {
      name: 'v1',
      served: true,
      storage: true,
      schema: { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } },
      additionalPrinterColumns: [{ name: 'Size', type: 'integer', jsonPath: '.spec.size' }],
    }
    const spec = {
      group: 'example.com',
      scope: 'Namespaced',
      names: { kind: 'Cache', plural: 'caches' },
      versions: [version],
    }
    await create(
      '/apis/apiextensions.k8s.io/v1/customresourcedefinitions',
      'CustomResourceDefinition',
      'caches.example.com',
      { spec },
    )
    const path = '/apis/example.com/v1/namespaces/shop/caches'
    await until(() => read(path).catch(() => undefined), { what: 'the kind is served' })
    return path
  }

  return { read, patch, create, deploy, addMachine, defineCacheKind }
}
