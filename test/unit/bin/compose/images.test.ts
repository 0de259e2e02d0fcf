import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { checkArchitecture } from '../../../../bin/compose/images/architecture.ts'
import {
  buildReference,
  isBuildReference,
  type LocalImage,
  mayBeFromRegistry,
} from '../../../../bin/compose/images/local-image.ts'
import { planImage, type Situation } from '../../../../bin/compose/images/plan.ts'
import type { ProjectImage } from '../../../../bin/compose/images/project-images.ts'
import { refreshIntervalMs } from '../../../../bin/compose/images/pull-policy.ts'
import type { ComposeService } from '../../../../bin/compose/project.ts'

const test = suite('the images of a Compose project')

const HAND_BUILT: LocalImage = {
  Id: 'sha256:aa',
  Os: 'linux',
  Architecture: 'amd64',
  Config: { Cmd: ['serve'] },
  RootFS: { Layers: ['sha256:01'] },
}
const PULLED: LocalImage = { ...HAND_BUILT, RepoDigests: ['web@sha256:bb'] }
const IN_CONTAINERD_STORE: LocalImage = { ...HAND_BUILT, RepoDigests: ['web@sha256:aa'] }
const OWN_LABELS = { Config: { Cmd: ['serve'], Labels: { 'com.docker.compose.project': 'shop' } } }

const reference = (changes: Partial<LocalImage>) => buildReference('shop', 'web:1', { ...HAND_BUILT, ...changes })

function projectImage(settings: ComposeService, missingPath?: string): ProjectImage {
  return { name: 'web:1', service: 'web', services: ['web'], settings, missingPath }
}

test("a reference ignores the ID, Compose's labels and unset fields", () => {
  assert.match(reference({}), /^flotilla\.invalid\/shop\/web:1-[0-9a-f]{16}$/)
  assert.is(reference({ Id: 'sha256:cc', ...OWN_LABELS }), reference({}))
  assert.is(reference({ Config: { Cmd: ['serve'], Image: 'parent', User: '', Volumes: {} } }), reference({}))
})

test('a reference changes with the files, the settings and the architecture', () => {
  const variants: Partial<LocalImage>[] = [
    {},
    { RootFS: { Layers: ['sha256:02'] } },
    { Architecture: 'arm64' },
    { Config: { Entrypoint: ['serve'] } },
    { Config: { Cmd: ['serve'], Env: ['A=1'] } },
    { Config: { Cmd: ['serve'], Labels: { release: '2' } } },
    { RootFS: {} },
    { RootFS: {}, Id: 'sha256:cc' },
  ]
  assert.is(new Set(variants.map(reference)).size, variants.length)
})

test('a reference is recognized only for its own name and tag', () => {
  const names = ['web:1', 'web:latest', 'web:2', 'api:1']
  assert.equal(
    names.filter((name) => isBuildReference(reference({}), 'shop', name)),
    ['web:1'],
  )
})

test('an image counts as pulled unless Docker shows that it was built', () => {
  const cases: [LocalImage, boolean][] = [
    [HAND_BUILT, false],
    [PULLED, true],
    [{ ...PULLED, ...OWN_LABELS }, true],
    [IN_CONTAINERD_STORE, true],
    [{ ...IN_CONTAINERD_STORE, ...OWN_LABELS }, false],
    [{ ...IN_CONTAINERD_STORE, Identity: { Build: [{}] } }, false],
    [{ ...IN_CONTAINERD_STORE, ...OWN_LABELS, Identity: { Build: [{}], Pull: [{}] } }, true],
  ]
  for (const [image, expected] of cases) assert.is(mayBeFromRegistry(image, 'shop'), expected, JSON.stringify(image))
})

test('the source of an image follows build, image and pull_policy', () => {
  const [build, image] = [{ build: {} }, { image: 'web:1' }]
  const both = { ...build, ...image }
  const cases: [ProjectImage, Partial<Situation>, string][] = [
    [projectImage(build), { local: HAND_BUILT }, 'build'],
    [projectImage(build), { dockerProblem: 'stopped' }, 'none'],
    [projectImage(build, '/gone'), { local: HAND_BUILT }, 'none'],
    [projectImage(build), { noBuild: true, local: HAND_BUILT }, 'local'],
    [projectImage(build), { noBuild: true }, 'fleet'],
    [projectImage(both), {}, 'pull-or-build'],
    [projectImage(both), { local: HAND_BUILT }, 'build'],
    [projectImage(both), { local: PULLED }, 'registry'],
    [projectImage(both), { local: { ...PULLED, ...OWN_LABELS } }, 'build'],
    [projectImage(both, '/gone'), { dockerProblem: 'stopped' }, 'fleet'],
    [projectImage({ ...both, pull_policy: 'never' }), {}, 'build'],
    [projectImage({ ...both, pull_policy: 'build' }), { local: PULLED }, 'build'],
    [projectImage({ ...both, pull_policy: 'build' }, '/gone'), {}, 'none'],
    [projectImage({ ...both, pull_policy: 'always' }), { local: HAND_BUILT }, 'pull-or-build'],
    [projectImage(image), { local: HAND_BUILT }, 'local'],
    [projectImage(image), { local: PULLED }, 'registry'],
    [projectImage(image), { dockerProblem: 'stopped' }, 'fleet'],
    [projectImage({ ...image, pull_policy: 'daily' }), { local: HAND_BUILT }, 'registry'],
  ]
  const usual: Situation = { projectName: 'shop', noBuild: false, dockerProblem: undefined, local: undefined }
  for (const [candidate, situation, source] of cases)
    assert.is(planImage(candidate, { ...usual, ...situation }).source, source, JSON.stringify([candidate, situation]))
})

test('a mixed fleet causes a warning unless the service names its platform', () => {
  const check = (settings: ComposeService) => checkArchitecture(projectImage(settings), HAND_BUILT, ['amd64', 'arm64'])
  assert.is(check({})?.isFatal, false)
  assert.match(check({})?.message ?? '', '"platform: linux/amd64"')
  assert.is(check({ platform: 'linux/amd64' }), undefined)
})

test('a pull policy decides how long a digest stays valid', () => {
  const hours = (policy?: string): number => refreshIntervalMs({ pull_policy: policy }) / 3_600_000
  assert.equal(['always', 'daily', 'weekly', 'every_90m', 'every_1w2d3h'].map(hours), [0, 24, 168, 1.5, 219])
  for (const policy of [undefined, 'missing', 'if_not_present', 'never', 'build']) assert.is(hours(policy), Infinity)
})

test.run()
