/** The server's log search against agents that are old, broken or silent. */
import { once } from 'node:events'
import { createServer, request, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { searchFleet } from '../../../api-server/http/log-search/fleet.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import type { LogWarning } from '../../../lib/domain/logs/api.ts'

const test = suite('log search across machines')

type Agents = Readonly<Record<string, (response: ServerResponse) => unknown>>

function line(second: number, fields = {}): string {
  const time = `2027-01-01T03:00:0${second}.000000000Z`
  return `${JSON.stringify({ type: 'Line', time, pod: 'web', container: 'c', message: `${second}`, ...fields })}\n`
}

/** Returns a summary of each record. The machine `lost` is not ready. */
async function search(agents: Agents, tail?: number): Promise<string[]> {
  const server = createServer(({ url = '' }, response) => agents[url.slice(1)]?.(response)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const machines = Object.keys(agents).map((name) => {
    const conditions = [{ type: 'Ready', status: name === 'lost' ? 'Unknown' : 'True' }]
    return { metadata: { name }, status: { conditions } } as Machine
  })
  const records: string[] = []
  const open = (machine: string) => request(`http://127.0.0.1:${port}/${machine}`, { agent: false })
  const onWarning = ({ machine, type, reason }: LogWarning): void => void records.push(`${machine} ${reason ?? type}`)
  const lines = searchFleet(machines, tail, { open, onWarning, signal: new AbortController().signal })
  for await (const { machine, message } of lines) records.push(`${machine} ${message.slice(0, 1)}`)
  // This hangs if the search leaves a connection open.
  await once(server.close(), 'close')
  return records
}

const HEALTHY: Agents = {
  a: (response) => response.end(`${line(1)}\n${line(3)}`),
  b: (response) => response.end(line(2) + line(4)),
}

test('lines are merged by time, and the tail covers all machines', async () => {
  assert.equal(await search(HEALTHY), ['a 1', 'b 2', 'a 3', 'b 4'])
  assert.equal(await search(HEALTHY, 3), ['b 2', 'a 3', 'b 4'])
  assert.equal(await search(HEALTHY, 0), [])
})

test('silent machines and old agents are named before the first line', async () => {
  const records = await search({ ...HEALTHY, lost: () => {}, old: (response) => response.writeHead(404).end() })
  assert.equal(records.slice(0, 2).toSorted(), ['lost MachineNotReady', 'old AgentTooOld'])
  assert.is(records.length, 6)
})

test('a response that breaks off is reported', async () => {
  const records = await search({ a: (response) => response.write(line(1), () => response.destroy()) })
  assert.is(records.at(-1), 'a Unanswered')
})

test('invalid records are dropped, and a machine cannot speak for another', async () => {
  const body = `{\n${line(1, { pod: '\u001b[2J' })}${line(2, { time: 'now' })}${line(3, { machine: 'b' })}`
  assert.equal(await search({ a: (response) => response.end(body) }), ['a Incomplete', 'a 3'])
})

test('a tail of very long lines is shortened with a warning', async () => {
  const body = line(1, { message: 'x'.repeat(1_500_000) }).repeat(3)
  assert.equal(await search({ a: (response) => response.end(body) }, 10), ['a Incomplete', 'a x', 'a x'])
})

test.run()
