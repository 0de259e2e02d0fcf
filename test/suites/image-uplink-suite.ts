/** Counts the bytes that `image load` and Compose send to a fleet of two machines. */
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { runOrThrow } from '../../lib/os/command.ts'
import { createTenant, type TestUser } from '../support/auth/team.ts'
import { runCommand } from '../support/clients/cli.ts'
import { USER_DOCKER_REQUIREMENTS, writeFiles, writeProject } from '../support/compose/compose.ts'
import { writeImageArchive } from '../support/compose/image-archive.ts'
import { openFaultyNetwork } from '../support/network/faulty-network.ts'
import { type Dockerd, type DockerdOptions, startDockerd } from '../support/pods/dockerd.ts'
import { type ExtraMachine, type PodMachine, startPodMachine } from '../support/pods/pod-machine.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'

const test = suiteOf("images on the user's uplink", { needs: USER_DOCKER_REQUIREMENTS })
/** The unit of all sizes here. Requests and configurations take much less than half of it. */
const UNIT_BYTES = 1_200_000
let m1: PodMachine
let m2: ExtraMachine
let workstation: Dockerd

/** The caller must have its own network namespace, which the user's Docker shares. */
export function runImageUplinkSuite(options: DockerdOptions = {}): void {
  test.before(async () => {
    workstation = await startDockerd({ ...options, network: 'shared' })
    m1 = await startPodMachine(options)
    m2 = await m1.addMachine('m2')
  })
  test.before.each(() => useDocker(workstation))
  test.after(async () => {
    for (const fixture of [m2, m1, workstation]) await fixture?.[Symbol.asyncDispose]()
  })
  test.run()
}

function useDocker({ socket }: Dockerd): void {
  Object.assign(process.env, { DOCKER_HOST: `unix://${socket}`, DOCKER_CONTEXT: '' })
}

function docker(...args: string[]): Promise<string> {
  return runOrThrow('docker', args, { env: process.env, timeoutMs: 120_000 })
}

/** Has four units, and about one when it is compressed. */
function createFiller(): string {
  return randomBytes(0.75 * UNIT_BYTES)
    .toString('base64')
    .padEnd(4 * UNIT_BYTES)
}

/** The lower layer has the filler, and the upper one is small. */
function writeApp(name: string): string {
  const services = { web: { build: '.' }, worker: { build: { context: '.', dockerfile: 'worker' } } }
  return writeProject(name, {
    'compose.yaml': JSON.stringify({ services }),
    Dockerfile: 'FROM scratch\nCOPY filler /\nCOPY release /\n',
    worker: 'FROM scratch\nCOPY filler /\nCOPY release /worker\n',
    filler: createFiller(),
    release: '1',
  })
}

/** Returns the command's output. */
async function expectUpload(units: number, user: Pick<TestUser, 'kubeconfig'>, args: string[]): Promise<string> {
  const { port } = new URL(m1.server.url)
  await using uplink = await openFaultyNetwork(Number(port))
  const kubeconfig = join(tempDir(), 'kubeconfig')
  writeFileSync(kubeconfig, readFileSync(user.kubeconfig, 'utf8').replaceAll(`:${port}`, `:${uplink.port}`))
  const { code, stdout, stderr } = await runCommand(args, { kubeconfig })
  assert.is(code, 0, stderr)
  assert.is(Math.round(uplink.sentBytes / UNIT_BYTES), units, `${args.join(' ')} sent ${uplink.sentBytes} bytes`)
  return stdout + stderr
}

async function expectOnMachines(name: string): Promise<void> {
  for (const { dockerd } of [m1, m2]) assert.ok(await dockerd.engine.image(name), name)
}

async function wasSaved(): Promise<boolean> {
  return (await docker('events', '--since=1', `--until=${new Date().toISOString()}`, '--filter=event=save')) !== ''
}

test("a tenant's builds send a shared layer once, and Docker neither saves them nor keeps a trace", async () => {
  const tenant = await createTenant(m1.server, 'shop')
  const directory = writeApp('shop')
  // Concurrent builds without a cache could each create their own lower layer.
  await docker('build', '--tag=cache:1', directory)
  const apply = ['apply', '-f', join(directory, 'compose.yaml')]
  assert.match(await expectUpload(1, tenant, apply), 'loaded on m1, m2')
  assert.not.ok(await wasSaved())
  assert.not.match(await docker('image', 'inspect', 'shop-web'), '127.0.0.1')
  writeFiles(directory, { release: '2' })
  assert.match(await expectUpload(0, tenant, apply), 'already had 1 of 3 layers\nloaded on m1, m2')
  assert.not.ok(await wasSaved())
})

test('another namespace sends the same layers again', async () => {
  await docker('build', '--tag=private:1', writeApp('private'))
  for (const name of ['red', 'blue'])
    await expectUpload(1, await createTenant(m1.server, name), ['image', 'load', 'private:1', '-n', name])
  assert.not.ok(await wasSaved())
})

test('a machine copies the layers that only another one has', async () => {
  const directory = writeApp('named')
  await docker('build', '--tag=named:1', directory)
  await expectUpload(1, m1.server, ['image', 'load', 'named:1', '-m', 'm2'])
  writeFiles(directory, { release: '2' })
  await docker('build', '--tag=named:2', directory)
  assert.is(await expectUpload(0, m1.server, ['image', 'load', 'named:2']), 'm1: loaded named:2\nm2: loaded named:2\n')
  await expectOnMachines('named:2')
})

test('an archive is sent once for both machines, and not again', async () => {
  const base = writeImageArchive([{ name: 'base:1', files: {}, config: {} }])
  assert.is((await runCommand(['image', 'load', base.path], m1.server)).code, 0)
  const { path } = writeImageArchive([{ name: 'file:1', files: { '/filler': createFiller() }, config: {} }])
  await expectUpload(1, m1.server, ['image', 'load', path])
  await expectOnMachines('file:1')
  await expectUpload(0, m1.server, ['image', 'load', path])
})

test('a Docker on another host saves the image, and still only new layers are sent', async () => {
  await using remote = await startDockerd()
  useDocker(remote)
  const directory = writeApp('remote')
  for (const [release, units] of Object.entries({ first: 1, second: 0 })) {
    writeFiles(directory, { release })
    await docker('build', '--tag=remote:1', directory)
    await expectUpload(units, m1.server, ['image', 'load', 'remote:1'])
  }
  assert.ok(await wasSaved())
  assert.ok(await remote.engine.image('remote:1'), 'it keeps its name')
  assert.match((await runCommand(['image', 'load', 'typo.tar'], m1.server)).stderr, 'neither a file nor an image')
})
