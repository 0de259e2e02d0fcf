/** Validation of the annotations for Docker's behavior, and of `hostnameOverride`. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Deployment, Pod, Service } from '../../../crds/index.ts'
import { SERVICE_ALIASES } from '../../../crds/keys/network.ts'
import { DOCKER_DNS, FILL_FROM_IMAGE, IMAGE_HEALTH_CHECK, RUN_AS_USER } from '../../../crds/keys/workloads.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'

const test = suite("annotations for Docker's behavior")
const IN_DEFAULT = { namespace: 'default' }
const volumes = [
  { name: 'disk', emptyDir: {} },
  { name: 'memory', emptyDir: { medium: 'Memory' } },
  { name: 'claim', persistentVolumeClaim: { claimName: 'data' } },
]
let server: TestServer

test.before(async () => {
  server = await startTestServer()
})
test.after(async () => {
  await server?.[Symbol.asyncDispose]()
})

const outcome = (write: Promise<unknown>) => write.then(() => 'accepted', errorMessage)
const podSpec = (fields: object = {}) =>
  ({ containers: [{ name: 'c', image: 'web' }], volumes, ...fields }) as Pod['spec']

const CASES: readonly (readonly [annotations: Record<string, string>, fields: object, expected: RegExp])[] = [
  [{ [FILL_FROM_IMAGE]: 'disk, claim', [RUN_AS_USER]: 'www-data:33', [DOCKER_DNS]: 'true' }, {}, /^accepted$/],
  [{ [IMAGE_HEALTH_CHECK]: '{"periodSeconds":1.5,"startPeriodSeconds":0}' }, {}, /^accepted$/],
  [{ [FILL_FROM_IMAGE]: 'disk,other' }, {}, /fill-from-image.*the pod has no volume "other"/],
  [{ [FILL_FROM_IMAGE]: 'memory' }, {}, /volume "memory" must be/],
  [{ [IMAGE_HEALTH_CHECK]: 'true' }, {}, /must be a JSON object/],
  [{ [IMAGE_HEALTH_CHECK]: '{' }, {}, /must be a JSON object/],
  [{ [IMAGE_HEALTH_CHECK]: '{"periodSeconds":0}' }, {}, /image-health-check.*periodSeconds: /],
  [{ [IMAGE_HEALTH_CHECK]: '{"interval":1}' }, {}, /Unrecognized key.*interval/],
  [{ [RUN_AS_USER]: '' }, {}, /must be USER or USER:GROUP/],
  [{ [RUN_AS_USER]: '+0' }, {}, /must be USER or USER:GROUP/],
  [{ [RUN_AS_USER]: '4294967296' }, {}, /an ID must be between/],
  [{ [DOCKER_DNS]: 'yes' }, {}, /must be "true" or "false"/],
  [{ [DOCKER_DNS]: 'true' }, { hostNetwork: true }, /docker-dns.*hostNetwork/],
  [{}, { hostnameOverride: 'mail.example.com' }, /^accepted$/],
  [{}, { hostnameOverride: 'mail_1' }, /hostnameOverride.*RFC 1123 subdomain/],
  [{}, { hostnameOverride: `${'a'.repeat(60)}.test` }, /hostnameOverride.*more than 64/],
  [{}, { hostnameOverride: 'mail', hostNetwork: true }, /hostnameOverride: Forbidden.*hostNetwork/],
  [{}, { hostnameOverride: 'mail', setHostnameAsFQDN: true }, /hostnameOverride: Forbidden.*setHostnameAsFQDN/],
]

test('pods and pod templates are validated alike', async () => {
  for (const [index, [annotations, fields, expected]] of CASES.entries()) {
    const name = `case-${index}`
    const spec = podSpec(fields)
    assert.match(
      await outcome(server.admin.create(Pod, { metadata: { name, annotations }, spec }, IN_DEFAULT)),
      expected,
    )
    const labels = { name }
    const template = { metadata: { labels, annotations }, spec }
    const deployment = {
      metadata: { name },
      spec: { selector: { matchLabels: labels }, template },
    } as unknown as Deployment
    assert.match(await outcome(server.admin.create(Deployment, deployment, IN_DEFAULT)), expected)
  }
})

test("a pod's user cannot be changed, not even through its status", async () => {
  const metadata = { name: 'fixed', annotations: { [RUN_AS_USER]: '1000' } }
  await server.admin.create(Pod, { metadata, spec: podSpec() }, IN_DEFAULT)
  for (const user of ['0', null]) {
    const patch = {
      ...IN_DEFAULT,
      type: 'merge',
      body: { metadata: { annotations: { [RUN_AS_USER]: user } } },
    } as const
    assert.match(await outcome(server.admin.patch(Pod, 'fixed', patch)), /run-as-user.*recreate the pod/)
    const patched = await server.admin.patch(Pod, 'fixed', { ...patch, subresource: 'status' })
    assert.equal(patched.metadata.annotations, metadata.annotations)
  }
})

test("a Service's aliases must be DNS names, but may have underscores and uppercase letters", async () => {
  const create = (aliases: string) => {
    const metadata = { generateName: 'db-', annotations: { [SERVICE_ALIASES]: aliases } }
    return outcome(
      server.admin.create(Service, { metadata, spec: { clusterIP: 'None' } } as unknown as Service, IN_DEFAULT),
    )
  }
  assert.is(await create('Shop_DB,xmpp.meet.jitsi'), 'accepted')
  for (const aliases of ['a b', 'a,,b', 'a.', '*.example', 'a'.repeat(64)])
    assert.match(await create(aliases), /aliases.*must consist of labels/)
})

test.run()
