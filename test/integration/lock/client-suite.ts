/** Behavior of `flotilla lock` and `flotilla elect` alongside other clients, against any etcd v2 server. */
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { etcdctl, startLock, TTL } from './contender.ts'

export interface V2Server extends AsyncDisposable {
  readonly url: string
}

let server: V2Server

const lock = (...args: string[]) => startLock(['lock', '--endpoints', server.url, ...args])
const elect = (...args: string[]) => startLock(['elect', '--endpoints', server.url, ...args])
const exists = async (key: string) => (await etcdctl(server.url, 'get', key)).code === 0
/** Runs until it is signaled. */
const FOREVER = 'echo begun; while :; do sleep 0.05; done'

const PROMISES: Readonly<Record<string, () => Promise<void>>> = {
  'etcdctl can take the lock and is identified by its value': async () => {
    await etcdctl(server.url, 'mk', '/backup', 'an-operator')
    const hasty = await lock('backup', '--wait', '2s', '--', 'true')
    assert.is((await hasty.exited).code, 75)
    assert.match(hasty.lines.join('\n'), /\/backup was not obtained within 2 s: held by "an-operator" without a TTL/)
    const now = await lock('backup', '--wait', '0', '--', 'true')
    assert.is((await now.exited).code, 75)
    const patient = await lock('backup', '--', 'echo', 'my turn')
    await patient.waitForLine(/waiting/)
    await etcdctl(server.url, 'rm', '/backup')
    assert.is((await patient.exited).code, 0)
    assert.ok(patient.lines.includes('my turn'))
  },

  'a waiter acquires the lock as soon as its TTL expires': async () => {
    await etcdctl(server.url, 'mk', '/expiring', 'somebody', '--ttl', '1')
    const waiting = await lock('expiring', '--', 'true')
    assert.is((await waiting.exited).code, 0)
  },

  'a waiter rereads the key after the history is cleared': async () => {
    await etcdctl(server.url, 'mk', '/busy', 'somebody')
    const waiting = await lock('busy', '--', 'true')
    await waiting.waitForLine(/waiting/)
    const write = (i: number) => fetch(`${server.url}/v2/keys/noise/${i % 7}?value=${i}`, { method: 'PUT' })
    for (let done = 0; done < 1_050; done += 50) await Promise.all(Array.from({ length: 50 }, (_, i) => write(i)))
    await etcdctl(server.url, 'rm', '/busy')
    assert.is((await waiting.exited).code, 0)
  },

  'the command receives its key and fencing token, others see the holder, and the exit code is passed on': async () => {
    const script = 'echo "$FLOTILLA_LOCK_KEY $FLOTILLA_LOCK_INDEX"; read -r _; exit 7'
    const holder = await lock('a/b c', '--', 'sh', '-c', script)
    const [, token] = await holder.waitForLine(/^\/a\/b c (\d+)$/)
    assert.is((await holder.exited).code, 7)
    assert.ok(Number(token) > 0)
    assert.not(await exists('/a/b c'), 'released at the end')
  },

  'a signal is forwarded to the command, and the lock is then released': async () => {
    const holder = await lock('signalled', '--', 'sh', '-c', `trap 'exit 5' TERM; ${FOREVER}`)
    await holder.waitForLine(/begun/)
    assert.ok(await exists('/signalled'))
    assert.is((await holder.stop('SIGTERM')).code, 5)
    assert.not(await exists('/signalled'))
    const waiter = await lock('signalled', '--', 'sh', '-c', FOREVER)
    await waiter.waitForLine(/begun/)
    assert.is((await waiter.stop('SIGINT')).code, 130)
  },

  'Ctrl-Z does not suspend renewals': async () => {
    const holder = await lock('stopped', ...TTL, '--', 'sh', '-c', FOREVER)
    await holder.waitForLine(/begun/)
    process.kill(holder.pid, 'SIGTSTP')
    const versions = new Set<string>()
    const renewed = async () => {
      const response = await fetch(`${server.url}/v2/keys/stopped`)
      versions.add(/"modifiedIndex":\d+/.exec(await response.text())?.[0] ?? 'gone')
      return versions.size === 3
    }
    await until(renewed, { what: 'two renewals' })
    assert.not(versions.has('gone'))
    await holder.stop('SIGTERM')
  },

  'a terminated waiter leaves no key': async () => {
    await etcdctl(server.url, 'mk', '/left', 'somebody')
    const waiter = await lock('left', '--', 'true')
    await waiter.waitForLine(/waiting/)
    assert.is((await waiter.stop('SIGTERM')).code, 143)
    assert.ok(await exists('/left'), "another's key is not touched")
  },

  'an invalid command or key is reported': async () => {
    const missing = await lock('m', '--', 'no-such-command')
    assert.is((await missing.exited).code, 127)
    assert.not(await exists('/m'))
    await etcdctl(server.url, 'mkdir', '/folder')
    const directory = await lock('folder', '--', 'true')
    assert.is((await directory.exited).code, 1)
    assert.match(directory.lines.join('\n'), /\/folder is a directory/)
  },

  'a deposed leader stops its command and becomes a candidate again': async () => {
    const leader = await elect('leader', ...TTL, '--value', '10.0.0.5:80', '--', 'sh', '-c', FOREVER)
    await leader.waitForLine(/begun/)
    assert.match((await etcdctl(server.url, 'get', '/leader')).stdout, /^10\.0\.0\.5:80$/m)
    await etcdctl(server.url, 'set', '/leader', 'usurper')
    await leader.waitForLine(/taken by another/)
    await leader.waitForLine(/held by "usurper"/)
    await etcdctl(server.url, 'rm', '/leader')
    const hasStarted = () => leader.lines.filter((line) => line === 'begun').length === 2
    await until(hasStarted, { what: 'a second term' })
    await leader.stop('SIGTERM')
  },

  'with --once a deposed leader exits': async () => {
    const leader = await elect('once', '--ttl', '2s', '--once', '--', 'sh', '-c', FOREVER)
    await leader.waitForLine(/begun/)
    await etcdctl(server.url, 'rm', '/once')
    assert.is((await leader.exited).code, 74)
  },

  'a key recreated by another client with the same value is treated as lost': async () => {
    const leader = await elect('same', '--ttl', '2s', '--once', '--value', 'twin', '--', 'sh', '-c', FOREVER)
    await leader.waitForLine(/begun/)
    await etcdctl(server.url, 'rm', '/same')
    await etcdctl(server.url, 'mk', '/same', 'twin')
    assert.is((await leader.exited).code, 74)
    assert.ok(await exists('/same'), "the twin's key stays")
  },
}

/** Returns a suite for the server that `start` provides. The caller runs it. */
export function lockSuite(name: string, start: () => Promise<V2Server>) {
  const test = suiteOf(`locks and elections with other clients: ${name}`, { needs: ['etcd'] })
  test.before(async () => {
    server = await start()
  })
  test.after(async () => server[Symbol.asyncDispose]())
  for (const [promise, keep] of Object.entries(PROMISES)) test(promise, keep)
  return test
}
