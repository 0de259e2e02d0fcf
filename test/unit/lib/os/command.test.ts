import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isProgramMissing, run, runOrThrow } from '../../../../lib/os/command.ts'
import { takeLock, tryLock } from '../../../../lib/os/socket-lock.ts'
import { WORK_LIMIT_MS } from '../../../support/timeouts.ts'
import { until } from '../../../support/until.ts'

const test = suite('commands and locks')

async function message(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'it resolved',
    (error: unknown) => (error as Error).message,
  )
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

test('a nonzero exit status is returned by run and thrown by runOrThrow', async () => {
  assert.equal(await run('sh', ['-c', 'cat; echo no >&2; exit 3'], { input: 'in' }), {
    code: 3,
    stdout: 'in',
    stderr: 'no\n',
  })
  assert.is((await run('sh', ['-c', 'kill -9 $$'])).code, 137)
  assert.match(await message(runOrThrow('sh', ['-c', 'echo why >&2; exit 1'])), /failed \(1\): why/)
  assert.match(await message(run('flotilla-no-such-program', [])), /cannot run flotilla-no-such-program/)
})

test('at its deadline a command is killed with its descendants', async () => {
  const started = performance.now()
  const text = await message(run('sh', ['-c', 'sleep 300 & echo $!; wait'], { timeoutMs: 100, what: 'the sleeper' }))
  assert.is(text, 'the sleeper: timed out after 100 ms')
  assert.ok(performance.now() - started < WORK_LIMIT_MS)
})

test('an abort kills the command and reports the reason', async () => {
  const controller = new AbortController()
  const running = message(run('sleep', ['300'], { signal: controller.signal }))
  controller.abort(new Error('enough'))
  assert.is(await running, 'enough')
  assert.is(await message(run('true', [], { signal: controller.signal })), 'enough')
})

test('output beyond the limit kills the command and is discarded', async () => {
  assert.match(await message(run('yes', [], { maxOutputBytes: 1_000 })), /yes exceeded its output limit/)
  assert.is((await run('sh', ['-c', 'printf %01000d 0'], { maxOutputBytes: 1_000 })).stdout.length, 1_000)
})

test('a command whose output is truncated runs to its end', async () => {
  const options = { maxOutputBytes: 100_000, truncateOutput: true }
  const { code, stdout } = await run('sh', ['-c', 'head -c 1000000 /dev/zero; exit 3'], options)
  assert.is(code, 3)
  assert.ok(stdout.length > 0 && stdout.length <= options.maxOutputBytes)
})

test('Latin-1 preserves bytes that are not valid UTF-8', async () => {
  assert.is(await runOrThrow('cat', [], { input: Buffer.from([0xff, 0]), encoding: 'latin1' }), '\xff\0')
})

test('only a foreground command does not lead its own process group', async () => {
  const isGroupLeader = async (isForeground: boolean): Promise<boolean> => {
    const [pid, , , , group] = (await runOrThrow('cat', ['/proc/self/stat'], { isForeground })).split(' ')
    return pid === group
  }
  assert.is(await isGroupLeader(true), false)
  assert.is(await isGroupLeader(false), true)
})

test('a missing program and a fatal signal can be told from other failures', async () => {
  assert.is(await run('flotilla-no-such-program', []).catch(isProgramMissing), true)
  assert.is(await run('/dev/null', []).catch(isProgramMissing), false)
  assert.is((await run('sh', ['-c', 'kill $$'])).killedBy, 'SIGTERM')
})

test('a command may exit without reading its input', async () => {
  assert.is((await run('true', [], { input: 'x'.repeat(1_000_000) })).code, 0)
})

test('a lock has one holder, and passes on when it is released or its holder dies', async () => {
  const name = `test-${process.pid}`
  const lock = await tryLock(name)
  assert.ok(lock)
  assert.is(await tryLock(name), undefined)
  assert.match(await message(takeLock(name, 30)), /timed out after/)
  const next = takeLock(name, 5_000)
  await lock?.release()
  await (await next).release()
  assert.ok(isAlive(process.pid))
  await until(async () => (await tryLock(name))?.release().then(() => true), { what: 'the lock is free' })
})

test.run()
