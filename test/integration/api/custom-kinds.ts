/** A custom kind modeled on the Kubernetes documentation: two versions, columns, scale, status and rules. */
import * as assert from 'uvu/assert'
import type { TestServer } from '../../support/api/api-server.ts'
import type { Json } from '../../support/api/raw-api.ts'
import { until } from '../../support/until.ts'

export const DEFINITIONS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'

const COLUMNS = [
  { name: 'Spec', type: 'string', jsonPath: '.spec.cronSpec', description: 'When it runs.' },
  { name: 'Replicas', type: 'integer', jsonPath: '.spec.replicas' },
  { name: 'Image', type: 'string', jsonPath: '.spec.image', priority: 1 },
  { name: 'Age', type: 'date', jsonPath: '.metadata.creationTimestamp' },
]

const SPEC = {
  type: 'object',
  required: ['cronSpec'],
  properties: {
    cronSpec: { type: 'string', pattern: '^(\\S+\\s){4}\\S+$', description: 'When it runs.' },
    image: { type: 'string', default: 'busybox' },
    color: { type: 'string', enum: ['red', 'blue'] },
    replicas: { type: 'integer', minimum: 0, default: 1 },
    maxReplicas: { type: 'integer', default: 10 },
  },
  'x-kubernetes-validations': [
    { rule: 'self.replicas <= self.maxReplicas', message: 'replicas must not exceed maxReplicas' },
  ],
}

const STATUS = { type: 'object', properties: { replicas: { type: 'integer' }, labelSelector: { type: 'string' } } }

function schemaOf(spec: object): object {
  return {
    openAPIV3Schema: { type: 'object', description: 'A job by the clock.', properties: { spec, status: STATUS } },
  }
}

function version(name: string, storage: boolean): Json {
  return structuredClone({
    name,
    served: true,
    storage,
    schema: schemaOf(SPEC),
    additionalPrinterColumns: COLUMNS,
    subresources: {
      status: {},
      scale: {
        specReplicasPath: '.spec.replicas',
        statusReplicasPath: '.status.replicas',
        labelSelectorPath: '.status.labelSelector',
      },
    },
    selectableFields: [{ jsonPath: '.spec.color' }],
  })
}

/** The definition of `crontabs` in a group of the test's own. */
export function cronTabs(group: string, names: object = {}, scope = 'Namespaced'): Json {
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `crontabs.${group}` },
    spec: {
      group,
      scope,
      names: { plural: 'crontabs', singular: 'crontab', kind: 'CronTab', shortNames: ['ct'], ...names },
      versions: [version('v1', true), version('v1beta1', false)],
    },
  }
}

export function cronTab(group: string, name: string, spec: object = {}, metadata: object = {}): Json {
  return {
    apiVersion: `${group}/v1`,
    kind: 'CronTab',
    metadata: { name, namespace: 'default', ...metadata },
    spec: { cronSpec: '* * * * */5', ...spec },
  }
}

export function collection(group: string, version = 'v1', namespace = 'default'): string {
  return `/apis/${group}/${version}/namespaces/${namespace}/crontabs`
}

export const definitionAt = (group: string) => `${DEFINITIONS}/crontabs.${group}`

/** The timeout for operations that take milliseconds. The one-second guarantee is measured where it matters. */
export const SOON_MS = 5_000

export interface CustomKinds {
  /** The created object. */
  create(path: string, body: Json): Promise<Json>
  /** Resolves when `condition` holds; rejects after `SOON_MS`. */
  served(what: string, condition: () => Promise<boolean>): Promise<unknown>
  answers(path: string, code: number): () => Promise<boolean>
  /** Creates the `crontabs` definition in a group and waits until it is served. */
  define(group: string): Promise<void>
  conditions(path: string): Promise<Record<string, Json>>
}

/** `api` is evaluated on each call, because a test may restart its server. */
export function customKinds(api: () => TestServer): CustomKinds {
  const create = async (path: string, body: Json) => {
    const response = await api().request('POST', path, { body })
    assert.is(response.code, 201, response.text)
    return response.body
  }
  const answers = (path: string, code: number) => async () => (await api().request('GET', path)).code === code
  const served: CustomKinds['served'] = (what, condition) => until(condition, { timeoutMs: SOON_MS, what })
  return {
    create,
    answers,
    served,
    define: async (group) => {
      await create(DEFINITIONS, cronTabs(group))
      await served(`crontabs.${group} served`, answers(collection(group), 200))
    },
    conditions: async (path) => {
      const { body } = await api().request('GET', path)
      return Object.fromEntries((body.status?.conditions ?? []).map((one: Json) => [one.type, one]))
    },
  }
}
