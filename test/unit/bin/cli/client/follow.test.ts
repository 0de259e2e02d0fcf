import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UnreachableError } from '../../../../../lib/domain/operations/client/failure.ts'
import { type FollowOptions, follow } from '../../../../../lib/domain/operations/client/follow.ts'

const test = suite('follow')
const OUTAGE = new UnreachableError('https://192.0.2.1:6443', new Error('connection refused'))
const continuation = { follow: 'flotilla get it --watch', cancel: 'flotilla delete it' }

/** Follows a backup whose reads yield these results in turn, and then the last one forever. */
function followStates(states: (string | Error | undefined)[], options: Partial<FollowOptions<string, string>> = {}) {
  const notes: string[] = []
  const interruption = new AbortController()
  const remaining = [...states]
  const read = async () => {
    const state = remaining.length > 1 ? remaining.shift() : remaining[0]
    if (state === 'Ctrl-C') interruption.abort(new Error('interrupted'))
    if (state instanceof Error) throw state
    return state
  }
  const session = { signal: interruption.signal, out: { note: (text: string) => void notes.push(text) } }
  const check = (state: string) => (state === 'done' ? 'result' : undefined)
  const outcome = follow(session, { subject: 'the backup', read, check, ...options }).catch((error) => error)
  return outcome.then((result) => ({ result, notes }))
}

test('prints each change of the progress once', async () => {
  const outcome = await followStates(['10%', '10%', '50%', 'done'], { describe: (state) => state })
  assert.equal(outcome, { result: 'result', notes: ['10%', '50%'] })
})

test('a known state needs no read', async () => {
  assert.is((await followStates([new Error('read')], { initial: 'done' })).result, 'result')
})

test('waits out an outage, but not a permanent error', async () => {
  assert.is((await followStates(['started', OUTAGE, 'done'])).result, 'result')
  const refusal = new Error('forbidden')
  assert.equal(await followStates(['started', refusal, 'done'], { continuation }), { result: refusal, notes: [] })
})

test('an outage that outlasts the deadline is the error, and the operation continues', async () => {
  const { result, notes } = await followStates([OUTAGE], { timeoutMs: 50, continuation })
  assert.is(result, OUTAGE)
  assert.match(notes.join(), 'stopped waiting: the backup continues')
})

test('a suspended timeout also outlasts an outage', async () => {
  const options = { timeoutMs: 0, suspendsTimeout: (state: string) => state === 'copying' }
  assert.is((await followStates(['copying', OUTAGE, 'done'], options)).result, 'result')
  assert.match((await followStates(['copying', 'draining', 'done'], options)).result.message, 'timed out')
})

test('a deletion fails the wait, unless it is the goal', async () => {
  assert.is((await followStates(['started', undefined])).result.message, 'the backup was deleted')
  assert.is((await followStates(['started', undefined], { onDeleted: () => 'gone' })).result, 'gone')
})

test('a timeout names the last progress', async () => {
  const { result } = await followStates(['10%'], { timeoutMs: 0, describe: (state) => state })
  assert.is(result.message, 'timed out waiting for the backup: 10%')
  assert.is((await followStates(['10%'], { timeoutMs: 0, onTimeout: (state) => state })).result, '10%')
})

test('Ctrl-C tells how to follow and cancel the operation', async () => {
  const { result, notes } = await followStates(['started', 'Ctrl-C'], { continuation })
  assert.is(result.message, 'interrupted')
  for (const part of ['interrupted: the backup continues', ...Object.values(continuation)])
    assert.match(notes.join(), part)
})

test.run()
