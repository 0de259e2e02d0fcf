/** Details of the Kubernetes API. These tests run against Flotilla and against kube-apiserver. */
import type { Test } from 'uvu'
import * as assert from 'uvu/assert'
import { type Json, MERGE, type RawClient } from '../support/api/raw-api.ts'
import { until } from '../support/until.ts'

type Server = () => Pick<RawClient, 'request'>

const CORE = '/api/v1/namespaces/default'
const CONTAINERS = [{ name: 'app', image: 'app:1' }]

async function create(server: Server, path: string, body: Json): Promise<Json> {
  const { code, text, body: created } = await server().request('POST', path, { body })
  assert.is(code, 201, text)
  return created
}

const TRUE_RULES = [
  'isSemver("1.2.3") && isSemver("1.0.0-rc.1+build.05") && isSemver("1.0.0-0a.x-y")',
  '["", "1.2", "v1.2.3", "01.2.3", "1.2.3.4", "1.2.3-", "1.2.3-01", "1.2.3+", "1.2.3-a..b"].all(v, !isSemver(v))',
  'isSemver("v1.2", true) && isSemver("01.02.03", true) && !isSemver("1.2-rc", true) && !isSemver("v1", false)',
  'semver("v1", true) == semver("1.0.0") && semver("1.2.00-rc.1", true) == semver("1.2.0-rc.1")',
  'semver("1.2.3").major() == 1 && semver("1.2.3").minor() == 2 && semver("1.2.3-4").patch() == 3',
  'semver("1.10.0").isGreaterThan(semver("1.9.0")) && semver("1.0.0-rc.1").isLessThan(semver("1.0.0"))',
  'semver("1.0.0-a.2").compareTo(semver("1.0.0-a.11")) == -1 && semver("1.0.0-a").compareTo(semver("1.0.0-9")) == 1',
  'semver("1.0.0-a").isLessThan(semver("1.0.0-a.1")) && semver("1.0.0+a") == semver("1.0.0+b")',
  'self.numbers.first().value() == 3 && self.numbers.last() == optional.of(2)',
  '!self.numbers.filter(n, n > 9).first().hasValue() && self.numbers.filter(n, n > 9).last().orValue(7) == 7',
  '[optional.of(1), optional.none()].unwrapOpt() == [1] && optional.unwrap([self.numbers.first()]) == [3]',
]
const FAILING_RULES = ['semver("1.2").major() == 1']

function addCelTest(test: Test, server: Server): void {
  test('CEL has the semver library and the list functions of optional types', async () => {
    const withRules = (rules: readonly string[]) => ({
      type: 'object',
      properties: { numbers: { type: 'array', maxItems: 9, items: { type: 'integer' } } },
      'x-kubernetes-validations': rules.map((rule) => ({ rule })),
    })
    const properties = { passing: withRules(TRUE_RULES), failing: withRules(FAILING_RULES) }
    await create(server, '/apis/apiextensions.k8s.io/v1/customresourcedefinitions', {
      metadata: { name: 'releases.example.com' },
      spec: {
        group: 'example.com',
        scope: 'Cluster',
        names: { plural: 'releases', kind: 'Release' },
        versions: [
          { name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object', properties } } },
        ],
      },
    })
    const path = '/apis/example.com/v1/releases'
    await until(async () => (await server().request('GET', path)).code === 200, { what: 'the CRD' })
    const release = (field: string) => ({
      apiVersion: 'example.com/v1',
      kind: 'Release',
      metadata: { name: field },
      [field]: { numbers: [3, 1, 3, 2] },
    })
    await create(server, path, release('passing'))
    const { body } = await server().request('POST', path, { body: release('failing') })
    for (const rule of FAILING_RULES) assert.match(body.message, `evaluating rule: ${rule}`)
  })
}

function addTokenTest(test: Test, server: Server): void {
  test('a token can be bound to a Node, and the token of a pod names its Node', async () => {
    const node = await create(server, '/api/v1/nodes', { metadata: { name: 'n1' } })
    await create(server, `${CORE}/serviceaccounts`, { metadata: { name: 'robot' } })
    const spec = { serviceAccountName: 'robot', nodeName: 'n1', containers: CONTAINERS }
    await create(server, `${CORE}/pods`, { metadata: { name: 'robot' }, spec })
    const tokenFor = async (kind: string, name: string): Promise<string> => {
      const request = { spec: { boundObjectRef: { apiVersion: 'v1', kind, name } } }
      return (await create(server, `${CORE}/serviceaccounts/robot/token`, request)).status.token
    }
    const review = async (token: string) =>
      (await create(server, '/apis/authentication.k8s.io/v1/tokenreviews', { spec: { token } })).status
    for (const token of [await tokenFor('Node', 'n1'), await tokenFor('Pod', 'robot')]) {
      const { extra } = (await review(token)).user
      assert.equal(extra['authentication.kubernetes.io/node-name'], ['n1'])
      assert.equal(extra['authentication.kubernetes.io/node-uid'], [node.metadata.uid])
    }
    // These are new, because kube-apiserver caches the result for a token.
    const [ofNode, ofPod] = [await tokenFor('Node', 'n1'), await tokenFor('Pod', 'robot')]
    await server().request('DELETE', '/api/v1/nodes/n1')
    await until(async () => !(await review(ofNode)).authenticated, { what: 'the revocation', timeoutMs: 30_000 })
    assert.ok((await review(ofPod)).authenticated)
  })
}

export const LABEL_KEYS = {
  metadata: { name: 'keys', labels: { version: '2', tenant: 'a' } },
  spec: {
    serviceAccountName: 'keys',
    containers: CONTAINERS,
    affinity: {
      podAntiAffinity: {
        requiredDuringSchedulingIgnoredDuringExecution: [
          {
            topologyKey: 'zone',
            labelSelector: {},
            matchLabelKeys: ['version', 'unset'],
            mismatchLabelKeys: ['tenant'],
          },
        ],
      },
    },
    topologySpreadConstraints: [
      {
        topologyKey: 'zone',
        maxSkew: 1,
        whenUnsatisfiable: 'DoNotSchedule',
        labelSelector: {},
        matchLabelKeys: ['version'],
      },
    ],
  },
}

export function addApiDetailTests(test: Test, server: Server): void {
  addCelTest(test, server)
  addTokenTest(test, server)

  test("matchLabelKeys are merged into a pod's selectors", async () => {
    await create(server, `${CORE}/serviceaccounts`, { metadata: { name: 'keys' } })
    const { spec } = await create(server, `${CORE}/pods`, LABEL_KEYS)
    const sameVersion = { key: 'version', operator: 'In', values: ['2'] }
    const [term] = spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution
    assert.equal(term.labelSelector.matchExpressions, [
      sameVersion,
      { key: 'tenant', operator: 'NotIn', values: ['a'] },
    ])
    assert.equal(spec.topologySpreadConstraints[0].labelSelector.matchExpressions, [sameVersion])
  })

  test('strict validation lists unknown and duplicate fields in the order of the body', async () => {
    const body = '{"immutable":true,"z":1,"metadata":{"name":"a","y":1,"name":"b"},"immutable":false,"x":1}'
    const { body: status } = await server().request('POST', `${CORE}/configmaps?fieldValidation=Strict`, { body })
    const expected = [
      'unknown field "z"',
      'unknown field "metadata.y"',
      'duplicate field "metadata.name"',
      'duplicate field "immutable"',
      'unknown field "x"',
    ]
    assert.is(status.message.split('strict decoding error: ')[1], expected.join(', '))
  })

  test('the status of an autoscaler can be written as autoscaling/v1', async () => {
    const path = (version: string) => `/apis/autoscaling/${version}/namespaces/default/horizontalpodautoscalers`
    const patch = (to: string, body: Json) => server().request('PATCH', to, { body, type: MERGE })
    const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' }
    await create(server, path('v1'), { metadata: { name: 'web' }, spec: { scaleTargetRef, maxReplicas: 3 } })
    const conditions = [{ type: 'AbleToScale', status: 'True', lastTransitionTime: '2026-01-01T00:00:00Z' }]
    await patch(`${path('v2')}/web/status`, { status: { desiredReplicas: 1, conditions } })
    const written = { currentReplicas: 1, desiredReplicas: 2, currentCPUUtilizationPercentage: 90 }
    assert.is((await patch(`${path('v1')}/web/status`, { spec: { maxReplicas: 9 }, status: written })).code, 200)
    await patch(`${path('v1')}/web`, { status: { desiredReplicas: 7 } })
    const { spec, status } = (await server().request('GET', `${path('v2')}/web`)).body
    assert.equal([spec.maxReplicas, status.desiredReplicas, status.conditions], [3, 2, conditions])
    assert.is(status.currentMetrics[0].resource.current.averageUtilization, 90)
  })
}
