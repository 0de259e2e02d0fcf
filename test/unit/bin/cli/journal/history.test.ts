import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Api } from '../../../../../bin/cli/client/api.ts'
import { findFormerJournals } from '../../../../../bin/cli/journal/former-journals.ts'
import { printHistory } from '../../../../../bin/cli/journal/history.ts'
import { parsePeriod } from '../../../../../bin/cli/journal/since.ts'
import type { Unit } from '../../../../../crds/unit/unit.ts'
import { formatJournalEntry } from '../../../../../lib/domain/agent-api/journal-entry.ts'
import { LOGS_PATH, type LogRecord } from '../../../../../lib/domain/logs/api.ts'

const test = suite('log history in the CLI')

const time = '2027-01-01T03:00:00.000000000Z'
const KEPT: LogRecord = { type: 'Line', time, machine: 'm2', pod: 'old', container: 'c', message: 'kept' }

async function* bodyOf(lines: readonly string[]): AsyncGenerator<Uint8Array> {
  for (const line of lines) yield Buffer.from(`${line}\n`)
}

/** The current pods run on `machines`. Without `records`, the server cannot search. */
async function read(records?: readonly LogRecord[], machines = ['m1']) {
  const found = (records ?? []).map((record) => JSON.stringify(record))
  const api = {
    request: async () => ({ value: { features: records ? ['LogSearch'] : [] } }),
    stream: async (path: string) => bodyOf(path === LOGS_PATH ? found : ['2027-01-01T04:00:00.000000000Z current']),
  } as unknown as Api
  const container = { namespace: 'shop', pod: 'new', name: 'c', id: '1', isRunning: true, hasPrevious: false }
  const sources = machines.map((machine) => ({ container, machine, cursor: undefined, notBeforeUs: 0 }))
  const output: string[] = []
  const onNotice = (text: string): void => void output.push(text)
  const reading = { api, sources, lines: undefined, signal: new AbortController().signal, onNotice, isStrict: false }
  const request = { ...reading, queries: [{ namespace: 'shop' }], follow: false }
  const { isWhole } = await printHistory(request, async (lines) => {
    output.push(...lines.map(({ message }) => message))
  })
  return { isWhole, output: output.join('\n') }
}

test('current pods are read directly if the server or their agent is too old', async () => {
  assert.match((await read()).output, /^the logs of deleted pods are omitted: the server is too old.*\ncurrent$/)
  const mixed = await read([{ type: 'Unanswered', reason: 'AgentTooOld', machine: 'm1', message: 'old' }, KEPT])
  assert.equal(mixed, { isWhole: true, output: 'lines from m1 may be missing: old\nkept\ncurrent' })
})

test('a silent machine is named, and is a failure if it has a current pod', async () => {
  for (const machine of ['m1', 'm3']) {
    const { isWhole, output } = await read([{ type: 'Unanswered', machine, message: 'down' }, KEPT])
    assert.match(output, `${machine} did not answer`)
    assert.is(isWhole, machine === 'm3')
  }
})

test('a unit is found on the machine that it has left, unless it is bound to its own', async () => {
  const machines = ['current', 'former', 'other', 'lost'].map((name) => ({ name }))
  const entry = formatJournalEntry({ cursor: 'c', timestampUs: 2, message: 'night', identifier: 'sh' })
  const api = {
    request: async () => ({ value: { features: ['LogSearch'], machines } }),
    stream: async (_path: string, { query }: { query: { machine: string } }) => {
      if (query.machine === 'lost') throw new Error('down')
      return bodyOf(query.machine === 'other' ? [] : [entry])
    },
  } as unknown as Api
  const ownerReferences = [{ apiVersion: 'flotilla.dev/v1', kind: 'Unit', uid: 'set', controller: true }]
  const units = [
    { metadata: { name: 'web.service' }, spec: { machineName: 'current' } },
    { metadata: { name: 'all.service', ownerReferences }, spec: { placement: { global: true } } },
  ] as unknown as Unit[]
  const notices: string[] = []
  const client = { api, signal: new AbortController().signal, onNotice: (text: string) => void notices.push(text) }
  assert.equal(await findFormerJournals(client, units, 1), [
    { unit: 'web.service', machine: 'former', isFormer: true, cursor: undefined, notBeforeUs: 1 },
  ])
  assert.match(notices.join('\n'), /^lost did not answer.*$/)
})

test('in the morning, an evening hour means yesterday', () => {
  const at = (day: number, hour: number): number => new Date(2027, 0, day, hour).getTime()
  const parse = (since: string, until: string) => Object.values(parsePeriod({ since, until }, at(5, 8)))
  assert.equal(parse('22:00', '23:00'), [at(4, 22), at(4, 23)])
  assert.equal(parse('22:00', '03:00'), [at(4, 22), at(5, 3)])
  assert.equal(parse('07:00', '09:00'), [at(5, 7), at(5, 9)])
  assert.throws(() => parse('1h', '2h'), /is earlier than/)
})

test('a machine that is not ready is a failure only if it has all current pods', async () => {
  const down: LogRecord = { type: 'Unanswered', reason: 'MachineNotReady', machine: 'm1', message: 'down' }
  assert.is((await read([down, KEPT], ['m1', 'm2'])).isWhole, true)
  assert.is((await read([down, KEPT], ['m1'])).isWhole, false)
})

test.run()
