// deadline: 180 s
/** Which images `flotilla apply` builds and sends, with real Compose and Docker. test/faults/compose runs them. */

import { basename, join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { Lease, LoadedImage, Machine, Namespace, Pod } from '../../../crds/index.ts'
import { architecture } from '../../../crds/kubernetes/node-labels.ts'
import { LOCK_NAME } from '../../../lib/domain/compose/names.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { createTenant, createUser, type TestUser } from '../../support/auth/team.ts'
import { type CommandResult, runCommand, startCommand } from '../../support/clients/cli.ts'
import { type ProjectFiles, USER_DOCKER_REQUIREMENTS, writeFiles, writeProject } from '../../support/compose/compose.ts'
import { moveToOwnNetwork } from '../../support/lab/own-namespaces.ts'
import { type Dockerd, startDockerd } from '../../support/pods/dockerd.ts'
import { buildImageArchive } from '../../support/pods/image-archive.ts'
import { type ImageRegistry, startImageRegistry } from '../../support/pods/image-registry.ts'
import { isReady, startPodMachine } from '../../support/pods/pod-machine.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { READY_STATUS } from './deployed-project.ts'

moveToOwnNetwork()

const test = suiteOf('building the images of a Compose project', { needs: USER_DOCKER_REQUIREMENTS })
const APP = { 'app/Dockerfile': 'FROM scratch\nCOPY release /\n', 'app/release': '1' }
/** Set by test/faults/compose/containerd-store.test.ts. */
const HAS_CONTAINERD_STORE = process.env.FLOTILLA_TEST_IMAGE_STORE === 'containerd'
const BUILD = /^flotilla\.invalid\//

const tenants = new Map<string, TestUser>()
let server: TestServer
let dockerd: Dockerd
let registry: ImageRegistry

async function startServer(machineArchitecture: string): Promise<TestServer> {
  const started = await startTestServer()
  await started.admin.create(Machine, { metadata: { name: 'm1' }, spec: {} })
  const body = { status: { ...READY_STATUS, architecture: machineArchitecture } }
  await started.admin.patch(Machine, 'm1', { type: 'merge', subresource: 'status', body })
  return started
}

test.before(async () => {
  process.env.XDG_CACHE_HOME = tempDir()
  server = await startServer(architecture(process.arch))
  const options = HAS_CONTAINERD_STORE ? ['--feature', 'containerd-snapshotter=true'] : []
  dockerd = await startDockerd({ network: 'shared', options })
  registry = await startImageRegistry()
})
test.before.each(() => {
  Object.assign(process.env, { DOCKER_HOST: `unix://${dockerd.socket}`, DOCKER_CONTEXT: '' })
})
test.after(async () => {
  for (const fixture of [server, dockerd, registry]) await fixture?.[Symbol.asyncDispose]()
})

function createProject(name: string, services: object, files: ProjectFiles = APP): string {
  return writeProject(name, { 'compose.yaml': JSON.stringify({ services }), ...files })
}

/** The user of the project's namespace, which is created at first use. */
async function tenantOf(directory: string, target: TestServer): Promise<TestUser> {
  const key = `${target.kubeconfig} ${directory}`
  const tenant = tenants.get(key) ?? (await createTenant(target, basename(directory)))
  tenants.set(key, tenant)
  return tenant
}

async function dryRun(directory: string, flags: readonly string[] = [], target = server): Promise<CommandResult> {
  const args = ['apply', '-f', join(directory, 'compose.yaml'), '--dry-run', '-o', 'json', ...flags]
  return runCommand(args, await tenantOf(directory, target))
}

/** Returns the image of each Deployment. Standard output must be nothing but JSON. */
async function chooseImages(directory: string, ...flags: string[]): Promise<Record<string, string>> {
  const { code, stdout, stderr } = await dryRun(directory, flags)
  assert.is(code, 0, stderr)
  const images: Record<string, string> = {}
  for (const { kind, metadata, spec } of JSON.parse(stdout).items)
    if (kind === 'Deployment') images[metadata.name] = spec.template.spec.containers[0].image
  return images
}

async function expectFailure(result: Promise<CommandResult>, ...patterns: (RegExp | string)[]): Promise<void> {
  const { code, stdout, stderr } = await result
  assert.equal([code, stdout], [1, ''], stderr)
  for (const pattern of patterns) assert.match(stderr, pattern, stderr)
}

test("a build's reference changes only with its content, and services that name the image share it", async () => {
  const directory = createProject('shop', { web: { build: 'app' }, worker: { image: 'shop-web' } })
  const first = await chooseImages(directory)
  assert.match(first.web ?? '', BUILD)
  assert.is(first.worker, first.web)
  assert.equal(await chooseImages(directory), first)
  writeFiles(directory, { 'app/release': '2' })
  assert.equal(await chooseImages(directory, '--no-build'), first)
  assert.is.not((await chooseImages(directory)).web, first.web)
})

if (!HAS_CONTAINERD_STORE)
  test('the legacy builder runs only for the services whose inputs have changed', async () => {
    process.env.DOCKER_BUILDKIT = '0'
    using _builder = { [Symbol.dispose]: () => void delete process.env.DOCKER_BUILDKIT }
    const tag = (source: string, repo: string) => dockerd.engine.docker.getImage(source).tag({ repo })
    const files = { ...APP, 'top/Dockerfile': 'FROM skip-base\n' }
    const directory = createProject('skip', { base: { build: 'app' } }, files)
    const expectBuilt = async (expected: string | undefined): Promise<void> => {
      const { code, stderr } = await dryRun(directory)
      assert.equal([code, /^building (.*)/m.exec(stderr)?.[1]], [0, expected], stderr)
    }
    const writeServices = (args: object): void => {
      const services = { base: { build: 'app' }, top: { build: { context: 'top', args } } }
      writeFiles(directory, { 'compose.yaml': JSON.stringify({ services }) })
    }
    await expectBuilt('base')
    writeServices({ MODE: '1' })
    await expectBuilt('top')
    await expectBuilt(undefined)
    writeServices({ MODE: '2' })
    await expectBuilt('top')
    await tag('skip-base', 'skip-top')
    await expectBuilt('top')
    writeFiles(directory, { 'app/release': '2' })
    await expectBuilt('base, top')
    // The base image was replaced during that build.
    await expectBuilt('top')

    // The builder sees an edit that follows the start of the command, and that is then undone.
    writeServices({ MODE: '3' })
    const metadata = { name: LOCK_NAME, namespace: 'skip' }
    await server.admin.create(Lease, { metadata, spec: { holderIdentity: 'another apply', leaseDurationSeconds: 600 } })
    const apply = startCommand(['apply', '-f', join(directory, 'compose.yaml')], await tenantOf(directory, server))
    await apply.waitForOutput(/waiting for another apply/, { timeoutMs: 60_000 })
    writeServices({ MODE: '4' })
    await server.admin.delete(Lease, LOCK_NAME, { namespace: 'skip' })
    await apply.waitForOutput(/^sending/m, { timeoutMs: 60_000 })
    await apply.interrupt()
    writeServices({ MODE: '3' })
    await expectBuilt('top')
  })

test('a build reaches the machine once, and not in a dry run', async () => {
  await using machine = await startPodMachine()
  const directory = createProject('sent', { web: { build: 'app' } })
  const listBuilds = async () => {
    const images = await machine.dockerd.engine.docker.listImages()
    return images.flatMap(({ RepoTags }) => RepoTags ?? []).filter((name) => BUILD.test(name))
  }
  const file = join(directory, 'compose.yaml')
  const tenant = await tenantOf(directory, machine.server)
  const apply = () => runCommand(['apply', '-f', file], tenant)
  const planned = await dryRun(directory, [], machine.server)
  assert.equal(await listBuilds(), [])
  const first = await apply()
  assert.equal([first.code, first.stderr.includes('loaded on m1')], [0, true], first.stderr)
  const [name = 'no build'] = await listBuilds()
  assert.match(planned.stdout, name)
  const second = await apply()
  assert.is(second.code, 0, second.stderr)
  assert.not.match(second.stdout + second.stderr, /sending|configured/)

  // An administrator's apply creates the namespace first, and leaves nothing for its tenant to change.
  const other = join(createProject('handed', { web: { build: 'app' } }), 'compose.yaml')
  const created = await runCommand(['apply', '-f', other], machine.server)
  assert.is(created.code, 0, created.stderr)
  const successor = await createUser(machine.server, 'successor', { role: 'edit', namespace: 'handed' })
  for (const flags of [[], ['--no-build']]) {
    const { code, stdout, stderr } = await runCommand(['apply', '-f', other, ...flags], successor)
    assert.is(code, 0, stderr)
    assert.not.match(stdout + stderr, /sending|configured/)
  }
})

test("only an administrator's build may exceed the limit, and the tenant then keeps that fleet-wide build", async () => {
  await using machine = await startPodMachine()
  const directory = createProject('large', { web: { build: 'app' } })
  const args = ['apply', '-f', join(directory, 'compose.yaml')]
  const tenant = await tenantOf(directory, machine.server)
  const body = { metadata: { annotations: { 'flotilla.dev/max-image-size': '1k' } } }
  await machine.admin.patch(Namespace, 'large', { type: 'merge', body })
  const refused = await runCommand(args, tenant)
  assert.equal([refused.code, refused.stderr.includes('max-image-size')], [1, true], refused.stderr)
  const loaded = await runCommand(args, machine.server)
  assert.equal([loaded.code, loaded.stderr.includes('for the whole fleet')], [0, true], loaded.stderr)
  for (const flags of [[], ['--no-build']]) {
    const { code, stdout, stderr } = await runCommand([...args, ...flags], tenant)
    assert.is(code, 0, stderr)
    assert.not.match(stdout + stderr, /sending|configured/)
  }
})

test("an image that the fleet has under another name is not sent, unless it is another namespace's", async () => {
  await using machine = await startPodMachine()
  const run = async (
    { kubeconfig }: Pick<TestUser, 'kubeconfig'>,
    args: string[],
    input: Buffer[] = [],
  ): Promise<string> => {
    const { code, stderr } = await runCommand(args, { kubeconfig, stdin: Readable.from(input) })
    assert.is(code, 0, stderr)
    return stderr
  }
  const tenant = await createTenant(machine.server, 'reuse')
  await createTenant(machine.server, 'other')
  const services: Record<string, object> = {}
  for (const [name, flags] of Object.entries({ shared: [], own: ['-n', 'reuse'], secret: ['-n', 'other'] })) {
    await run(machine.server, ['image', 'load', '-', ...flags], [buildImageArchive(`loaded-${name}:1`, name).bytes])
    await buffer(await dockerd.engine.docker.loadImage(Readable.from([buildImageArchive(`${name}:1`, name).bytes])))
    services[name] = { image: `${name}:1` }
  }
  const apply = ['apply', '-f', join(createProject('reuse', services), 'compose.yaml')]
  assert.match(await run(tenant, [...apply, '--dry-run']), 'would send secret:1\n')
  const first = await run(tenant, apply)
  assert.match(first, 'the fleet already has own:1, shared:1\n', first)
  assert.match(first, 'sending secret:1\n', first)

  // The project's name keeps the image after the original one is gone.
  await run(machine.server, ['image', 'remove', 'loaded-shared:1'])
  assert.not.match(await run(tenant, apply), /sending|already has/)
  const references = (await machine.admin.list(LoadedImage)).items.map(({ spec }) => spec.reference)
  const containers = [{ name: 'c', image: references.find((reference) => reference.includes('/shared:')) }]
  const spec = { nodeName: 'm1', automountServiceAccountToken: false, containers } as Pod['spec']
  await machine.admin.create(Pod, { metadata: { name: 'reused', namespace: 'reuse' }, spec })
  const isRunning = async () => isReady(await machine.admin.get(Pod, 'reused', { namespace: 'reuse' }))
  await until(isRunning, { what: 'a pod of the reused image', timeoutMs: 60_000 })
})

test('an image that was made by hand is sent, but a pulled one is not, under any name', async () => {
  const pulled = `${registry.host}/private:1`
  await dockerd.engine.pull(pulled, undefined, AbortSignal.timeout(60_000))
  await dockerd.engine.docker.getImage(pulled).tag({ repo: 'renamed', tag: '1' })
  const services = { own: { image: 'busybox:1' }, pulled: { image: pulled }, renamed: { image: 'renamed:1' } }
  const directory = createProject('mixed', services)
  const { own = '', ...others } = await chooseImages(directory)
  assert.match(own, BUILD)
  assert.equal(others, { pulled, renamed: 'renamed:1' })
  // The containerd store reports a digest under every name, so the original one is unknown.
  if (!HAS_CONTAINERD_STORE) assert.match((await dryRun(directory)).stderr, `an image from ${registry.host}/private`)
})

test('with image and build, the registry comes first unless pull_policy says otherwise', async () => {
  const directory = createProject('both', {
    published: { image: `${registry.host}/published:1`, build: 'app' },
    missing: { image: `${registry.host}/missing:1`, build: 'app' },
    forced: { image: `${registry.host}/forced:1`, build: 'app', pull_policy: 'build' },
  })
  const { published, missing = '', forced = '' } = await chooseImages(directory)
  assert.is(published, `${registry.host}/published:1`)
  assert.match(missing, BUILD)
  assert.match(forced, BUILD)
})

test('only a build needs Docker', async () => {
  process.env.DOCKER_HOST = `unix://${tempDir()}/stopped.sock`
  const services = { db: { image: 'db:1' }, web: { image: 'web:1', build: '.' } }
  assert.equal(await chooseImages(createProject('plain', services)), { db: 'db:1', web: 'web:1' })
  const built = createProject('built', { web: { build: 'app' } })
  await expectFailure(dryRun(built), 'service web cannot be built: Docker is not available', '--no-build')
})

test('a missing context, a failed build and a missing image are reported', async () => {
  const directory = createProject('broken', { web: { build: 'app' } }, {})
  await expectFailure(dryRun(directory), `${directory}/app does not exist`)
  await expectFailure(dryRun(directory, ['--no-build']), 'has the image broken-web:latest')
  writeFiles(directory, { 'app/Dockerfile': 'FROM scratch\nCOPY forgotten /\n' })
  await expectFailure(dryRun(directory), /forgotten.*\n/, 'the build of web failed')
})

test('an image that no machine can run is refused with the platform to build for', async () => {
  await using other = await startServer('s390x')
  const directory = createProject('foreign', { web: { build: 'app' } })
  await expectFailure(dryRun(directory, [], other), 'set "platform: linux/s390x"')
})

if (HAS_CONTAINERD_STORE)
  test("a build for several platforms is accepted if the machines' is among them", async () => {
    await using other = await startServer('s390x')
    const platforms = [`linux/${architecture(process.arch)}`, 'linux/s390x']
    const directory = createProject('several', { web: { build: { context: 'app', platforms } } })
    const { code, stdout, stderr } = await dryRun(directory, [], other)
    assert.is(code, 0, stderr)
    const { web: native = '' } = await chooseImages(directory)
    assert.not.match(stdout, native)
  })

test.run()
