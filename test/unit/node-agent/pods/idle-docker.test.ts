import { EventEmitter, once } from 'node:events'
import { linkSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { idleEngineState } from '../../../../node-agent/pods/engine.ts'
import { checkIdleDocker, startIdleMonitor } from '../../../../node-agent/pods/watchdog/idle-docker.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('Docker on a machine without pods')
const { signal } = new AbortController()

async function listen(onRequest: RequestListener) {
  const dir = tempDir()
  const path = join(dir, 'idle.sock')
  const server = createServer(onRequest).listen(path)
  await once(server, 'listening')
  const markStarted = (): void => writeFileSync(join(dir, 'docker.pid'), '1')
  return { path, markStarted, [Symbol.asyncDispose]: () => server[Symbol.asyncDispose]() }
}

test('Docker is pinged only after it has been activated', async () => {
  let pings = 0
  await using docker = await listen((_, response) => response.end(String(++pings)))
  assert.equal([await checkIdleDocker(signal, docker.path), pings], [undefined, 0])
  docker.markStarted()
  assert.equal([await checkIdleDocker(signal, docker.path), pings], [undefined, 1])
})

test('a hung Docker and a closed socket are faults, but a missing socket is not', async () => {
  const leftover = join(tempDir(), 'leftover.sock')
  assert.is(await checkIdleDocker(signal, leftover), undefined)
  {
    await using docker = await listen(() => {})
    docker.markStarted()
    assert.match((await checkIdleDocker(signal, docker.path, 20)) ?? '', 'does not answer')
    linkSync(docker.path, leftover)
  }
  assert.match((await checkIdleDocker(signal, leftover, undefined, () => true)) ?? '', 'refuses connections')
})

test('the socket of an uninstalled Docker counts as missing until it is replaced', async () => {
  const path = join(tempDir(), 'leftover.sock')
  const check = (): Promise<string | undefined> => checkIdleDocker(signal, path, undefined, () => false)
  await using reinstalled = await listen((_, response) => response.end())
  {
    await using docker = await listen((_, response) => response.end())
    linkSync(docker.path, path)
    assert.equal([await check(), idleEngineState(path).error], [undefined, undefined])
  }
  assert.is(await check(), undefined)
  assert.match(idleEngineState(path).error ?? '', 'not installed')
  rmSync(path)
  linkSync(reinstalled.path, path)
  assert.is(idleEngineState(path).error, undefined)
})

test('only three failures in a row are reported', async () => {
  const results = ['restart', 'restart', undefined, 'first', 'second', 'third']
  const events = new EventEmitter()
  const onProblem = (): void => void events.emit('problem')
  const monitor = startIdleMonitor(async () => results.shift(), onProblem, signal, 1)
  await once(events, 'problem')
  monitor.stop()
  assert.is(monitor.problem(), 'third')
})

test.run()
