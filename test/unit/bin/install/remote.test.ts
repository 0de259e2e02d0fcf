import { execFileSync } from 'node:child_process'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { waitForEtcd } from '../../../../bin/install/remote/etcd-health.ts'
import { loadScript, parseFields } from '../../../../bin/install/remote/scripts.ts'
import { toLoginError } from '../../../../bin/install/remote/ssh-errors.ts'
import { shellCommand } from '../../../../lib/os/shell-quoting.ts'

const test = suite('installation over SSH')
const { signal } = new AbortController()

function clusterStatus(isVoterUp: boolean): string {
  const members = [
    { role: 'leader', answers: true },
    { role: 'member', answers: isVoterUp },
    { role: 'learner', answers: false },
  ]
  const conditions = [{ type: 'Available', status: 'True', message: isVoterUp ? 'all' : 'some' }]
  return JSON.stringify({ members, conditions })
}

test('a value passes through the shell unchanged', () => {
  const value = `it's "$HOME" \`id\` a=b \\ *`
  const script = loadScript('prelude') + shellCommand(['printf', 'value=%s\nempty=\n', value])
  const output = execFileSync('sh', ['-c', script], { encoding: 'utf8', stdio: 'pipe' })
  assert.equal(parseFields(output), { value })
})

test('a login is retried on the terminal only if a prompt can help', () => {
  const unknownKey = 'Host key verification failed.'
  assert.ok(toLoginError(unknownKey).needsTerminal)
  assert.ok(toLoginError('root@a: Permission denied (publickey,password).').needsTerminal)
  assert.not(toLoginError(`REMOTE HOST IDENTIFICATION HAS CHANGED!\n${unknownKey}`).needsTerminal)
  assert.not(toLoginError('ssh: connect to host a port 22: Connection refused').needsTerminal)
})

test('the etcd check waits for every voter, but not for a learner', async () => {
  let calls = 0
  assert.is(await waitForEtcd(async () => clusterStatus(++calls === 3), signal, 0), 'Available      True   all')
})

test('the etcd check accepts a quorum in the end', async () => {
  assert.is(await waitForEtcd(async () => clusterStatus(false), signal, 0), 'Available      True   some')
})

test('an unhealthy etcd is reported as text, not as JSON', async () => {
  const flotilla = (...args: string[]) => Promise.reject(new Error(args.includes('json') ? '{}' : 'no quorum'))
  assert.match(await waitForEtcd(flotilla, signal, 0).catch(String), /the servers are unhealthy: .*\nno quorum$/)
})

test.run()
