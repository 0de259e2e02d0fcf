import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { Lease } from '../../../../crds/kubernetes/index.ts'
import { ApiError } from '../../../../lib/client/api-error.ts'
import type { ApiClient } from '../../../../lib/client/client.ts'
import { waitUntilNameIsFree } from '../../../../node-agent/machine/registration.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'
import { machine } from '../../../support/objects/objects.ts'

const test = suite('unique machine names')
const LEASE_MS = 8_000

interface Case {
  readonly title: string
  /** The machine ID in the Machine, or undefined if no Machine exists. */
  readonly owner: string | undefined
  readonly own?: string
  /** The number of leases for which the owner keeps renewing. */
  readonly livesFor?: number
  readonly isServerAway?: boolean
  /** The expected number of leases to wait. */
  readonly waits: number
}

const cases: readonly Case[] = [
  { title: 'an unused machine name is available', owner: undefined, waits: 0 },
  { title: 'a restarted machine keeps its name', owner: 'mine', waits: 0 },
  { title: 'a machine without an ID skips the duplicate name check', owner: 'other', own: '', waits: 0 },
  { title: 'the name of a dead machine is free after one lease', owner: 'other', waits: 1 },
  { title: 'the agent waits while another machine with the same name is alive', owner: 'other', livesFor: 3, waits: 4 },
  { title: 'the agent does not wait without a server', owner: 'other', isServerAway: true, waits: 0 },
]

/** Responds as the server would after `leases` lease durations. */
function serverOf({ owner, livesFor = 0, isServerAway }: Case, leases: () => number): Pick<ApiClient, 'get'> {
  const respond = (kind: unknown) => {
    if (isServerAway) throw new Error('connect ECONNREFUSED')
    if (kind === Lease) return { metadata: { name: 'm1', resourceVersion: String(Math.min(leases(), livesFor)) } }
    if (owner === undefined) throw new ApiError(404, { message: 'not found' })
    return machine('m1', { machineID: owner })
  }
  return { get: (async (kind: unknown) => respond(kind)) as ApiClient['get'] }
}

for (const row of cases)
  test(row.title, async () => {
    const clock = createFakeClock()
    const [stop, output] = [new AbortController(), [] as string[]]
    const log = { error: (_: object, text: string) => output.push(text), info: () => undefined } as never
    const client = serverOf(row, () => Math.floor(clock.monotonicMs() / LEASE_MS))
    let isDone = false
    const options = { client, machineName: 'm1', machineID: row.own ?? 'mine', leaseDurationMs: LEASE_MS, log, clock }
    const guard = waitUntilNameIsFree(options, stop.signal).then(() => {
      isDone = true
    })
    for (let leases = 0; leases < row.waits; leases++) {
      await clock.advance(0)
      assert.not(isDone, `after ${leases} leases`)
      await clock.advance(LEASE_MS)
    }
    await guard
    assert.is(output.length, row.livesFor ?? 0)
  })

test('the wait ends when the agent stops', async () => {
  const stop = new AbortController()
  const clock = createFakeClock()
  const row: Case = { title: '', owner: 'other', livesFor: Number.POSITIVE_INFINITY, waits: 0 }
  const client = serverOf(row, () => 1)
  const log = { error: () => undefined, info: () => undefined } as never
  const guard = waitUntilNameIsFree(
    { client, machineName: 'm1', machineID: 'mine', leaseDurationMs: LEASE_MS, log, clock },
    stop.signal,
  )
  await clock.advance(0)
  stop.abort()
  await guard
})

test.run()
