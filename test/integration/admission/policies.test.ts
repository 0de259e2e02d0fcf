import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { type Json, NAMESPACES, UNITS } from '../../support/api/raw-api.ts'
import { warningsOf, workloadBody } from './support.ts'
import { REGISTRATION, ruleFor } from './webhook-server.ts'

const test = suite('ValidatingAdmissionPolicy')
const POLICIES = `${REGISTRATION}/validatingadmissionpolicies`
const BINDINGS = `${REGISTRATION}/validatingadmissionpolicybindings`
let api: TestServer

test.before(async () => {
  api = await startTestServer()
})
test.after.each(async () => {
  for (const path of [BINDINGS, POLICIES]) assert.is((await api.request('DELETE', path)).code, 200)
})
test.after(async () => api[Symbol.asyncDispose]())

const post = (path: string, body: Json) => api.request('POST', path, { body })
const policyOf = (spec: object, resources = 'deployments') => ({
  metadata: { name: 'p' },
  spec: { matchConstraints: { resourceRules: [ruleFor(resources)] }, ...spec },
})

async function install(policy: Json, binding: object = {}): Promise<void> {
  for (const path of [BINDINGS, POLICIES]) await api.request('DELETE', path)
  const spec = { policyName: 'p', validationActions: ['Deny'], ...binding }
  for (const response of [await post(POLICIES, policy), await post(BINDINGS, { metadata: { name: 'b' }, spec })])
    assert.is(response.code, 201, response.text)
}

function deploy(replicas: number, name = 'web') {
  const body = workloadBody(name)
  body.spec.replicas = replicas
  return post('/apis/apps/v1/namespaces/default/deployments?dryRun=All', body)
}

test('a binding denies or warns, and its rules can exclude objects', async () => {
  const policy = policyOf({ validations: [{ expression: 'object.spec.replicas <= 5' }] })
  await install(policy, { matchResources: { excludeResourceRules: [{ ...ruleFor('*'), resourceNames: ['big'] }] } })
  const { code, body } = await deploy(6)
  const message =
    "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: failed expression: object.spec.replicas <= 5"
  assert.equal([code, body.reason, body.message], [422, 'Invalid', `deployments.apps "web" is forbidden: ${message}`])
  assert.equal([(await deploy(5)).code, (await deploy(6, 'big')).code], [201, 201])
  await install(policy, { validationActions: ['Warn'] })
  assert.match(warningsOf(await deploy(6)), "Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b'")
})

test('parameters, lazy variables and message expressions work together', async () => {
  const spec = {
    paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
    variables: [
      { name: 'unused', expression: 'object.missing.field' },
      { name: 'limit', expression: 'int(params.data.max)' },
      { name: 'fits', expression: 'object.spec.replicas <= variables.limit' },
    ],
    validations: [
      { expression: 'variables.fits', messageExpression: "'at most ' + string(variables.limit)", reason: 'Forbidden' },
    ],
  }
  await install(policyOf(spec), { paramRef: { name: 'limits', parameterNotFoundAction: 'Deny' } })
  assert.match((await deploy(1)).body.message, 'no params found')
  await post(`${NAMESPACES}/default/configmaps`, { metadata: { name: 'limits' }, data: { max: '2' } })
  const refused = await deploy(3)
  assert.equal([(await deploy(2)).code, refused.code], [201, 403])
  assert.match(refused.body.message, /denied request: at most 2$/)
})

test('expressions can use the request, the namespace, the authorizer and the Kubernetes libraries', async () => {
  const expressions = [
    "request.operation == 'CREATE' && request.namespace == object.metadata.namespace && oldObject == null",
    "'system:masters' in request.userInfo.groups && request.resource.group == 'apps'",
    "namespaceObject.metadata.labels['kubernetes.io/metadata.name'] == 'default'",
    "object.spec.template.spec.containers.all(c, c.image.matches('^app:') && !has(c.securityContext))",
    "object.spec.template.spec.containers.map(c, c.name) == ['c'] && size(object.spec.selector.matchLabels) == 1",
    "object.metadata.?labels.?team.orValue('none') == 'none' && object.metadata.?labels['a/b'].orValue('') == ''",
    "object.spec.template.metadata.labels.exists(k, k == 'app') && 'app' in object.spec.template.metadata.labels",
    "object.spec.selector.matchLabels == {'app': 'web'} && object.spec != null && object.spec.replicas % 2 == 1",
    "quantity('1Gi').isGreaterThan(quantity('1G')) && object.metadata.name.upperAscii() == 'WEB'",
    "authorizer.group('apps').resource('deployments').namespace('default').check('delete').allowed()",
    "authorizer.requestResource.check('get').allowed() && authorizer.path('/metrics').check('get').allowed()",
    "!authorizer.serviceAccount('default', 'default').group('').resource('secrets').check('list').allowed()",
  ]
  await install(policyOf({ validations: expressions.map((expression) => ({ expression })) }), {
    validationActions: ['Warn'],
  })
  const response = await deploy(1)
  // The only warning is the prediction of the dry run.
  assert.equal([response.code, warningsOf(response)], [201, '299 - "1 pod would wait: 0 of 0 machines are available"'])
})

test('the failure policy decides about errors, including an exceeded cost limit', async () => {
  const digits = '[0,1,2,3,4,5,6,7,8,9]'
  const costly = [...'abcdefgh'].reduce((inner, name) => `${digits}.all(${name}, ${inner})`, 'true')
  for (const [expression, message] of [
    ['object.spec.nope == 1', 'no such key: nope'],
    [costly, 'cost limit'],
  ] as const) {
    await install(policyOf({ validations: [{ expression }] }))
    assert.match((await deploy(1)).body.message, message)
    await install(policyOf({ validations: [{ expression }], failurePolicy: 'Ignore' }))
    assert.is((await deploy(1)).code, 201)
  }
})

test('expressions that do not compile are rejected', async () => {
  for (const expression of ['1 +', '1 + 1', 'params.x', 'variables.missing', 'unknown']) {
    const { code, body } = await post(POLICIES, policyOf({ validations: [{ expression }] }))
    assert.equal([code, body.details?.causes[0].field], [422, 'spec.validations[0].expression'], expression)
  }
})

test('a policy covers Units, and one that denies everything can be removed', async () => {
  await install(policyOf({ validations: [{ expression: 'false' }] }, '*/*'))
  const unit = { metadata: { name: 'a.service' }, spec: { content: '[Service]\nExecStart=/bin/true\n' } }
  assert.match((await post(UNITS, unit)).body.message, 'denied request')
  assert.is((await api.request('DELETE', `${POLICIES}/p`)).code, 200)
  assert.is((await post(UNITS, unit)).code, 201)
})

test.run()
