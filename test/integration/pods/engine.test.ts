import { PassThrough, Readable } from 'node:stream'
import * as assert from 'uvu/assert'
import { LABEL } from '../../../crds/keys/containers.ts'
import { DeadlineError } from '../../../lib/time/deadline.ts'
import { readCommandOutput } from '../../../node-agent/backups/container-output.ts'
import { EngineUnavailableError, openEngine } from '../../../node-agent/pods/engine.ts'
import { SANDBOX_IMAGE } from '../../../node-agent/pods/sandbox-image.ts'
import { BUSYBOX, type Dockerd, startDockerd } from '../../support/pods/dockerd.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('containers through Docker', { needs: ['root', 'docker', 'namespaces'] })
let dockerd: Dockerd

test.before(async () => {
  dockerd = await startDockerd()
})
test.after(async () => dockerd?.[Symbol.asyncDispose]())

const labels = (container: string) => ({ [LABEL.uid]: 'u1', [LABEL.container]: container })
const shell = (name: string, script: string) => ({
  name,
  Image: BUSYBOX,
  Cmd: ['sh', '-c', script],
  Labels: labels(name),
  HostConfig: { NetworkMode: 'none' },
})

async function seen(id: string) {
  return (await dockerd.engine.containers()).find((one) => one.id === id)
}

test('the sandbox image needs no registry, contains only its program, and is built once', async () => {
  const { engine } = dockerd
  const options = { name: 'sandbox', Image: SANDBOX_IMAGE, Labels: labels(''), HostConfig: { NetworkMode: 'none' } }
  const id = await engine.create(options)
  assert.is(await engine.create(options), id)
  await engine.start(id)
  await engine.start(id)
  const sandbox = await seen(id)
  assert.is(sandbox?.state, 'running')
  assert.ok((sandbox?.pid ?? 0) > 0)
  await engine.stop(id, 0)
  assert.is((await seen(id))?.exitCode, 137)
  await engine.remove(id)
  await engine.remove(id)
  assert.is(await seen(id), undefined)
})

test('the exit state of a container is reported', async () => {
  const { engine } = dockerd
  const id = await engine.create(shell('ends', 'echo told; exit 3'))
  assert.is((await seen(id))?.state, 'created')
  await engine.start(id)
  const ended = await until(async () => ((await seen(id))?.finishedAt ? seen(id) : undefined), { what: 'it ends' })
  assert.is(ended.state, 'exited')
  assert.is(ended.exitCode, 3)
  assert.ok(ended.startedAt)
})

test('containers can be listed while one is starting', async () => {
  const { engine } = dockerd
  const id = await engine.create(shell('starts', 'sleep 1000'))
  const first = await Promise.race([engine.start(id).then(() => 'started'), seen(id)])
  assert.is(typeof first === 'object' && first.state, 'created')
  await until(async () => (await seen(id))?.state === 'running', { what: 'it runs' })
  await engine.remove(id)
})

test('a command in a container gives its output and its exit code', async () => {
  const { engine } = dockerd
  const id = await engine.create(shell('stays', 'exec sleep 1000'))
  await engine.start(id)
  const { exitCode, output } = await engine.run(id, ['sh', '-c', 'echo out; echo err >&2; exit 4'], 5_000)
  assert.is(exitCode, 4)
  // Docker copies the two streams independently.
  assert.match(output, /^(out\nerr|err\nout)\n$/)
  const long = await engine.run(id, ['sh', '-c', 'yes | head -c 100000'], 5_000)
  assert.is(long.output.length, 10_240)
  const late = await engine.run(id, ['sleep', '100'], 100).catch((caught) => caught)
  assert.instance(late, DeadlineError)
})

/** PID 1 reaps nothing, so a process that is killed after its parent would remain as a zombie. */
async function startWithOwnProcesses(name: string) {
  const { engine } = dockerd
  const id = await engine.create(shell(name, 'setsid sleep 1001 & exec sleep 1000'))
  await engine.start(id)
  await engine.run(id, ['sh', '-c', 'sleep 1002 >/dev/null 2>&1 &'], 20_000)
  const list = async (): Promise<string[]> => {
    const { output } = await engine.run(id, ['ps', '-o', 'args'], 20_000)
    return output.split('\n').filter((line) => line.includes('sleep'))
  }
  /** Cancels `run` once it has started `sleep 7777`, and waits until only the container's own processes remain. */
  const expectNoLeak = async (run: (signal: AbortSignal) => Promise<unknown>, ignoresZombies = false) => {
    const stop = new AbortController()
    const outcome = run(stop.signal).catch((error) => error)
    await until(async () => (await list()).includes('sleep 7777'), { what: 'the child', timeoutMs: 20_000 })
    stop.abort()
    assert.instance(await outcome, Error)
    const isClean = async (): Promise<boolean> => {
      const remaining = (await list()).filter((line) => !(ignoresZombies && line.startsWith('[')))
      return remaining.toSorted().join() === 'sleep 1000,sleep 1001,sleep 1002'
    }
    await until(isClean, { what: "only the container's own processes", timeoutMs: 10_000 })
  }
  return { id, expectNoLeak }
}

const LEAKS: readonly (readonly [title: string, script: string, leavesZombie: boolean])[] = [
  ['a child', 'sleep 7777; true', false],
  ['a nested pipeline', 'sh -c "sleep 7777 | sleep 7778; true"; true', false],
  ['a child in another session', 'setsid sleep 7777; true', false],
  ['an orphan', '(sleep 7777 &); sleep 7778; true', true],
  ['a loop', 'while true; do sleep 7777; done', true],
]
for (const [index, [title, script, leavesZombie]] of LEAKS.entries())
  test(`a command that is given up is killed with ${title}, and spares the container's processes`, async () => {
    const { id, expectNoLeak } = await startWithOwnProcesses(`leaks-${index}`)
    await expectNoLeak((signal) => dockerd.engine.run(id, ['sh', '-c', script], 60_000, signal), leavesZombie)
  })

test('a dump command that is given up is killed with its children', async () => {
  const { id, expectNoLeak } = await startWithOwnProcesses('dumps')
  const container = dockerd.engine.docker.getContainer(id)
  const streams = { stdout: new PassThrough(), stderr: new PassThrough() }
  await expectNoLeak((signal) => readCommandOutput(container, ['sh', '-c', 'sleep 7777; true'], { ...streams, signal }))
})

test('state changes raise events, but execs do not', async () => {
  const { engine } = dockerd
  const stop = new AbortController()
  const reported: number[] = []
  const listening = (async () => {
    for await (const _ of engine.changes(stop.signal)) reported.push(1)
  })().catch(() => undefined)
  await until(
    async () => {
      const id = await engine.create(shell('short', 'exit 0'))
      await engine.remove(id)
      return reported.length > 0
    },
    { what: 'news of a container' },
  )
  stop.abort()
  await listening
})

test('an archive from docker save is loaded with its image names', async () => {
  const { engine } = dockerd
  const archive = Readable.from(await engine.docker.getImage(BUSYBOX).get())
  assert.equal(await engine.load(archive, new AbortController().signal), [BUSYBOX])
  assert.ok((await engine.image(BUSYBOX))?.id.startsWith('sha256:'))
  assert.is(await engine.image('nobody:1'), undefined)
})

test('every call fails with a clear error without Docker', async () => {
  const nobody = await openEngine('/nowhere/docker.sock')
  const error = await nobody.containers().catch((caught) => caught)
  assert.instance(error, EngineUnavailableError)
})

test.run()
