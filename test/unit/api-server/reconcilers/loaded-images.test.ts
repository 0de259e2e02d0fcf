import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isExpired, planCopies, planStatus } from '../../../../api-server/reconcilers/loaded-images/plan.ts'
import type { LoadedImage, LoadedImageStatus } from '../../../../crds/image/loaded-image.ts'
import type { ApiObject } from '../../../../crds/kind/kind.ts'
import { IMAGE_SHARING } from '../../../../crds/machine/agent-features.ts'
import { withDrain } from '../../../../crds/machine/drain.ts'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { findSoleCopies } from '../../../../lib/domain/images/holders.ts'
import { toDigestAnnotations } from '../../../../lib/domain/images/source-digests.ts'
import { findImageUsers, toImageUser, toNamedImage } from '../../../../lib/domain/images/usage.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('plan of loaded images')
const ID = `sha256:${'a'.repeat(64)}`
const BUILD = 'flotilla.invalid/shop/web:latest-0123'
const afterHours = (hours: number): Date => new Date(hours * 3_600_000)

/** Loaded and last changed at hour 0. */
function image(
  reference: string,
  usage?: LoadedImageStatus['usage'],
  spec: Partial<LoadedImage['spec']> = {},
): LoadedImage {
  const since = afterHours(0).toISOString()
  return {
    apiVersion: 'flotilla.dev/v1',
    kind: 'LoadedImage',
    metadata: { name: 'web', generation: 1 },
    spec: { reference, id: ID, architecture: 'amd64', sizeBytes: 1, loadedAt: since, copies: 2, ...spec },
    ...(usage && { status: { usage, since, usedBy: [], observedGeneration: 1 } }),
  }
}

const newer = image('web:2', 'New', { loadedAt: afterHours(1).toISOString() })
const reloaded = { ...image('web:1', 'Obsolete'), metadata: { name: 'web', generation: 2 } }

// biome-ignore format: a table
const UNREFERENCED: readonly (readonly [string, LoadedImage, readonly LoadedImage[], number, string])[] = [
  ['a load that was never used survives its successors', image('web:1', 'New'), [newer], 9_000, 'New'],
  ['the last tag of a repository is kept', image('web:1', 'InUse'), [], 9_000, 'Unused'],
  ['a used tag with a successor is an old build', image('web:1', 'Rollback'), [newer], 2, 'Obsolete'],
  ['another repository is no successor', image('api:1', 'InUse'), [newer], 2, 'Unused'],
  ['loading an obsolete image again keeps it', reloaded, [newer], 2, 'New'],
  ['a generated build waits for its workload', image(BUILD, 'New'), [], 23, 'New'],
  ['but only for a day', image(BUILD, 'New'), [], 24, 'Obsolete'],
  ['a generated build needs no successor', image(BUILD, 'InUse'), [], 1, 'Obsolete'],
]
for (const [name, subject, others, hours, usage] of UNREFERENCED)
  test(name, () => assert.is(planStatus(subject, [subject, ...others], [], afterHours(hours)).usage, usage))

test('an obsolete image expires an hour after it became so', () => {
  const status = planStatus(image(BUILD, 'InUse'), [], [], afterHours(5))
  assert.equal([isExpired(status, afterHours(5.9)), isExpired(status, afterHours(6))], [false, true])
})

test('workloads without pods, revisions and Units need their images', () => {
  const template = { spec: { initContainers: [{ image: 'docker.io/library/web' }] } }
  const owned = { name: 'a', ownerReferences: [{ kind: 'Deployment', name: 'a', controller: true }] }
  const cases = [
    ['InUse', { kind: 'Deployment', spec: { replicas: 0, template } }],
    ['InUse', { kind: 'CronJob', spec: { jobTemplate: { spec: { template } } } }],
    ['InUse', { kind: 'Unit', spec: { content: '[Service]\nExecStart=/usr/bin/docker run --rm "web" serve\n' } }],
    ['Rollback', { kind: 'ReplicaSet', metadata: owned, spec: { replicas: 0, template } }],
    ['Rollback', { kind: 'ControllerRevision', data: { spec: { template } } }],
  ] as const
  for (const [usage, object] of cases) {
    const user = toImageUser({ metadata: { name: 'a' }, ...object } as unknown as ApiObject)
    assert.ok(user.references.has('web:latest'), object.kind)
    assert.is(planStatus(image('web:latest', 'Obsolete'), [], [user], afterHours(9)).usage, usage, object.kind)
  }
})

test('a workload that names the digest of an image needs it', () => {
  const digest = `sha256:${'d'.repeat(64)}`
  const annotations = toDigestAnnotations(ID, [{ digests: [digest], manifests: [] }])
  const loaded = toNamedImage({ ...image('web:1', 'New'), metadata: { name: 'web', annotations } })
  const isUser = (name: string): boolean => {
    const unit = { kind: 'Unit', metadata: { name: 'a' }, spec: { content: `ExecStart=docker run ${name}` } }
    return findImageUsers(loaded, [toImageUser(unit as unknown as ApiObject)]).length > 0
  }
  for (const name of [`web@${digest}`, `docker.io/library/web:2@${digest}`, digest]) assert.ok(isUser(name), name)
  for (const name of [`other@${digest}`, `web:1@sha256:${'e'.repeat(64)}`]) assert.not.ok(isUser(name), name)
})

function withStatus(base: Machine, status: Machine['status']): Machine {
  return { ...base, status: { ...base.status, ...status } }
}
const holding = (base: Machine): Machine => withStatus(base, { loadedImages: [ID] })
const down = (name: string): Machine => machine(name, { ready: 'Unknown' })
const draining = machine('m2', { spec: { unschedulable: true, taints: withDrain({}) } })

test('suitable machines copy an image that has too few lasting holders', () => {
  const sharing = { agentVersion: '1', agentFeatures: { version: '1', names: [IMAGE_SHARING] } }
  const current = [machine('m3'), down('m4'), withStatus(machine('m5'), { architecture: 'arm64' })]
  const others = [...current.map((base) => withStatus(base, sharing)), machine('old-agent')]
  const asked = (subject: LoadedImage, ...holders: Machine[]): string[] =>
    [...planCopies([subject], [...holders.map(holding), ...others])].flatMap(([name, images]) => images.map(() => name))
  assert.equal(asked(image('web:1'), machine('m1'), machine('m2')), [])
  assert.equal(asked(image('web:1'), machine('m1'), down('m2')), ['m3'])
  assert.equal(asked(image('web:1'), machine('m1'), draining), ['m3'])
  assert.equal(asked(image('web:1', 'New', { copies: 1 }), machine('m1')), [])
  assert.equal(asked(image('web:1', 'Obsolete'), machine('m1')), [])
  assert.equal(asked(image('web:1'), down('m1')), [])
})

test('a copy on a machine that is down or draining does not replace the last one', () => {
  const leaving = holding(machine('m1'))
  const countSole = (other: Machine): number =>
    findSoleCopies(leaving, [image('web:1')], [leaving, holding(other)]).length
  assert.equal([machine('m2'), down('m2'), draining].map(countSole), [0, 1, 1])
})

test.run()
