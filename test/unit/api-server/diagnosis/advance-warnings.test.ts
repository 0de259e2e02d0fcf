import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { newAuthority } from '../../../../api-server/pki/authorities.ts'
import { CA_EXPIRY_ANNOTATION, USER_TOKEN_TYPE } from '../../../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../../../crds/kind/kind.ts'
import { manifest } from '../../../support/objects/workload-objects.ts'
import { ago, assessFirst, condition, createTestDiagnoser, LOST, machine, READY, stored } from './fixtures.ts'

const test = suite('advance warnings')

const daysAgo = (days: number) => ago(days * 86_400)

async function findWarnings(...objects: ApiObject[]): Promise<string[]> {
  const [diagnoser, viewer] = createTestDiagnoser(objects)
  const { problems } = await diagnoser.fleet(viewer)
  return problems.filter(({ isAdvanceWarning }) => isAdvanceWarning).map(({ cause }) => cause.reason)
}

test('each warning of a machine is a problem, until the failure replaces it', async () => {
  const conditions = [READY, condition('DiskSpaceLow', 'True', 60), condition('KeyringExpiring', 'True', 60)]
  assert.equal(await findWarnings(machine({ conditions })), ['DiskSpaceLow', 'KeyringExpiring'])
  const { assessment, text } = await assessFirst([machine({ conditions })])
  assert.is(assessment.health, 'healthy')
  assert.match(text, 'DiskSpaceLow')
  const full = machine({ conditions: [...conditions, condition('DiskPressure', 'True', 10)] })
  assert.equal(await findWarnings(full), ['KeyringExpiring'])
})

test("left-behind data is its workload's problem, which only its tenant and the operator see", async () => {
  const data = { workload: 'default/Service/db', path: '/data', directory: '/kept/data', since: ago(60) }
  const lost = machine({ ...LOST, leftBehindData: [data, { ...data, directory: '/kept/other' }] })
  const service = stored(manifest('v1', 'Service', 'db', { spec: {} }), {})
  const list = async (objects: ApiObject[], tenant?: string): Promise<string[]> => {
    const [diagnoser, viewer] = createTestDiagnoser([lost, ...objects])
    const canRead = (_: Kind, namespace?: string) => tenant === undefined || namespace === tenant
    const { problems } = await diagnoser.fleet({ ...viewer, canRead })
    return problems.filter(({ cause }) => cause.reason === 'ImageVolumeLeftBehind').map(({ object }) => object.name)
  }
  assert.equal([await list([service]), await list([service], 'default')], [['db'], ['db']])
  assert.equal(await list([service], 'other'), [])
  assert.equal([await list([]), await list([], 'default')], [['m1'], []])
  const recreated = stored(manifest('v1', 'Namespace', 'default', {}), {}, { creationTimestamp: ago(10) })
  assert.equal(await list([service, recreated], 'default'), [])
  const { text } = await assessFirst([service, lost])
  assert.match(text, /on m1 in .kept.data.*volume import.*rm -r .kept.data/)
})

test('a claim beyond its request is a problem', async () => {
  const claim = manifest('v1', 'PersistentVolumeClaim', 'data', {
    spec: { resources: { requests: { storage: '1Ki' } } },
  })
  const using = (bytes: string) =>
    stored(claim, { phase: 'Bound' }, { annotations: { 'flotilla.dev/used-bytes': bytes } })
  assert.equal(await findWarnings(using('1024')), [])
  assert.equal(await findWarnings(using('1025')), ['RequestExceeded'])
})

test('a claim that a running restore has created is not a problem', async () => {
  const spec = { volumeName: 'pvc-future', resources: { requests: { storage: '1Ki' } } }
  const claim = stored(manifest('v1', 'PersistentVolumeClaim', 'copy', { spec }), { phase: 'Pending' })
  const restore = manifest('flotilla.dev/v1', 'VolumeTransfer', 'r', { spec: { claimName: 'copy', backupName: 'b' } })
  const listReasons = async (phase: string): Promise<string[]> => {
    const [diagnoser, viewer] = createTestDiagnoser([claim, stored(restore, { phase })])
    const { problems } = await diagnoser.fleet(viewer)
    return problems.filter(({ object }) => object.name === 'copy').map(({ cause }) => cause.reason)
  }
  assert.equal(await listReasons('Copying'), [])
  assert.equal(await listReasons('Succeeded'), ['ClaimUnbound'])
})

test("a channel's keyring is reported half a year ahead", async () => {
  const createPolicy = async (ageDays: number) => {
    const { certificate: keyring } = await newAuthority(Date.parse(daysAgo(ageDays)))
    const spec = { channel: { url: 'https://os.example', name: 'stable', keyring } }
    return stored(manifest('flotilla.dev/v1', 'UpdatePolicy', 'os', { spec }), {}, { namespace: undefined })
  }
  assert.equal(await findWarnings(await createPolicy(3_400)), [])
  assert.equal(await findWarnings(await createPolicy(3_500)), ['KeyringExpiring'])
})

test("a user's kubeconfig expires as recorded, or else with the fleet's first CA", async () => {
  const secret = manifest('v1', 'Secret', 'user-token-1', { type: USER_TOKEN_TYPE, data: { user: btoa('anna') } })
  const token = (annotations = {}) => stored(secret, {}, { namespace: 'kube-system', annotations })
  const metadata = { namespace: undefined, creationTimestamp: daysAgo(3_630) }
  const namespace = stored(manifest('v1', 'Namespace', 'kube-system', {}), {}, metadata)
  assert.equal(await findWarnings(namespace, token()), ['KubeconfigExpiring'])
  assert.equal(await findWarnings(namespace, token({ [CA_EXPIRY_ANNOTATION]: daysAgo(-31) })), [])
  assert.equal(await findWarnings(namespace, token({ [CA_EXPIRY_ANNOTATION]: daysAgo(1) })), ['KubeconfigExpired'])
  assert.equal(await findWarnings(namespace, token({ [CA_EXPIRY_ANNOTATION]: daysAgo(8) })), [])
})

test.run()
