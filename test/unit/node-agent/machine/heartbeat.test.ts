import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ApiError } from '../../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../../lib/client/client.ts'
import { heartbeat } from '../../../../node-agent/machine/heartbeat.ts'
import { until } from '../../../support/until.ts'

const test = suite('heartbeat')
const LEASE_MS = 40

/** Records every call and responds with the result of `respond` for its number, starting at 1. */
function recorded(respond: (verb: string, count: number) => void) {
  const calls: string[] = []
  const verb = (name: string) => async () => {
    calls.push(name)
    respond(name, calls.length)
    return {}
  }
  const client = { get: verb('get'), patch: verb('patch'), create: verb('create') } as unknown as ApiClient
  return { calls, client }
}

async function beatUntil(calls: unknown[], client: ApiClient, count: number) {
  const stop = new AbortController()
  const log = pino({ level: 'silent' })
  const onRenewed = async () => void calls.push('renewed')
  const options = { client, machineName: 'm1', leaseDurationMs: LEASE_MS, onRenewed, log }
  const beating = heartbeat(options).start(stop.signal)
  await until(() => calls.length >= count, { what: `${count} calls` })
  stop.abort()
  await beating
}

test('a lease is renewed repeatedly without a prior read', async () => {
  const { calls, client } = recorded(() => undefined)
  await beatUntil(calls, client, 4)
  assert.equal(calls.slice(0, 4), ['patch', 'renewed', 'patch', 'renewed'])
})

test('a machine that receives no responses stops renewing until a read succeeds', async () => {
  const { calls, client } = recorded((_, count) => {
    if (count <= 4) throw new Error('no answer')
  })
  await beatUntil(calls, client, 7)
  assert.equal(calls.slice(0, 7), ['patch', 'get', 'get', 'get', 'get', 'patch', 'renewed'])
})

test('an error response proves that the server is reachable', async () => {
  const { calls, client } = recorded((verb, count) => {
    if (count === 1) throw new Error('no answer')
    if (verb !== 'create' && count < 4) throw new ApiError(404, { message: 'not found' })
  })
  await beatUntil(calls, client, 4)
  assert.equal(calls.slice(0, 4), ['patch', 'get', 'patch', 'create'])
})

test('the timeout of a renewal grows with the lease, and does not end before the retry is due', async () => {
  const timeouts: unknown[] = []
  for (const leaseDurationMs of [2_000, 8_000, 120_000]) {
    const stop = new AbortController()
    const patch = async (_kind: unknown, _name: string, { timeoutMs }: { readonly timeoutMs: number }) => {
      timeouts.push(timeoutMs)
      stop.abort()
    }
    const client = { patch } as unknown as ApiClient
    await heartbeat({ client, machineName: 'm1', leaseDurationMs, log: pino({ level: 'silent' }) }).start(stop.signal)
  }
  assert.equal(timeouts, [500, 2_000, 15_000])
})

test('the read after a failure waits longer each time, up to a limit', async () => {
  const timeouts: number[] = []
  const get = async (_kind: unknown, _name: string, { timeoutMs }: { readonly timeoutMs: number }) => {
    timeouts.push(timeoutMs)
    throw new Error('no answer')
  }
  const client = { get, patch: () => Promise.reject(new Error('no answer')) } as unknown as ApiClient
  await beatUntil(timeouts, client, 4)
  assert.equal(timeouts.slice(0, 4), [20, 30, 40, 40])
})

test.run()
