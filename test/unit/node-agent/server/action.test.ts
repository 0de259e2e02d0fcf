/** The response to a manual restart, wherever the polls fall between the old run and the new one. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ActionResponse, ObservedUnit } from '../../../../lib/domain/agent-api/observed-unit.ts'
import { handleAction } from '../../../../node-agent/server/action.ts'

const test = suite('a manual restart')
const SUBJECT = { unitName: 'a.service', name: 'a.service', uid: 'u', actor: 'alice' }

type Moment = readonly [run: string, activeState: string]

const seen = (activeState: string): ObservedUnit => ({
  name: 'a.service',
  loadState: 'loaded',
  activeState,
  subState: '',
  result: 'success',
  mainPID: 0,
  restarts: 0,
  activeEnterTimestampUs: 0,
  exitStatus: 0,
})

/** Each poll of the unit advances to the next state. The last state persists. */
function unitIn(moments: readonly Moment[]) {
  let at = 0
  const next = (): Moment => moments[Math.min(at++, moments.length - 1)] ?? ['', '']
  return {
    installed: async () => new Map(),
    observe: async () => new Map([['a.service', seen(next()[1])]]),
    invocation: async () => next()[0],
    restart: async () => [{ name: 'a.service' }],
    reload: async () => ({ name: 'a.service' }),
    signal: async () => ({ name: 'a.service' }),
    explain: async () => '',
  }
}

async function restarted(moments: readonly Moment[]): Promise<ActionResponse> {
  const server = createServer((_, response) => {
    const end = new AbortController()
    void handleAction(unitIn(moments), SUBJECT, { do: 'restart' }, () => {}, response, end.signal)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  try {
    const { port } = server.address() as AddressInfo
    return (await (await fetch(`http://127.0.0.1:${port}/`)).json()) as ActionResponse
  } finally {
    server.close()
  }
}

const BEFORE: readonly Moment[] = [
  ['1', 'active'],
  ['1', 'active'],
]
const LIFE: readonly Moment[] = [
  ['1', 'deactivating'],
  ['1', 'inactive'],
  ['2', 'activating'],
  ['2', 'active'],
]

for (let first = 0; first < LIFE.length; first++)
  test(`a restart responds once the new process is up, if the first poll comes at step ${first}`, async () => {
    const { after } = await restarted([...BEFORE, ...LIFE.slice(first)])
    assert.is(after?.activeState, 'active')
  })

test('reports the exit of a program that exits immediately', async () => {
  const { after, refused } = await restarted([...BEFORE, ['1', 'inactive'], ['2', 'inactive']])
  assert.equal([after?.activeState, refused], ['inactive', undefined])
})

test.run()
