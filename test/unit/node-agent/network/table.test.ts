import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createChangeDetector } from '../../../../node-agent/network/table.ts'

const test = suite('detection of outside changes to the table')

const TABLE = 'ip flotilla'
/** In the format of `nft monitor`. */
const CREATED = [
  'add table ip flotilla',
  'add element ip flotilla stamp { 0x00000001 comment "" }',
  '# new generation 2 by process 1 (nft)',
]
const READ_BACK = [
  'delete element ip flotilla stamp { 0x00000001 comment "" }',
  'add element ip flotilla stamp { 0x00000002 comment "a b" }',
  '# new generation 3 by process 1 (nft)',
]
const FLUSHED = ['delete rule ip flotilla post handle 9', '# new generation 4 by process 2 (nft)']
const OTHERS = ['add table ip theirs', '# new generation 5 by process 2 (nft)']

function receive(lines: readonly (string | undefined)[]): boolean[] {
  const reported: boolean[] = []
  const hear = createChangeDetector(TABLE, (isUnread) => reported.push(isUnread))
  for (const line of lines) hear(line)
  return reported
}

test("the agent's own nftables changes and changes to other tables are ignored", () => {
  assert.equal(receive([...CREATED, ...READ_BACK, ...OTHERS]), [])
})

test('a change by another process is reported', () => {
  assert.equal(receive([...CREATED, ...READ_BACK, ...FLUSHED]), [false])
})

test('a change before the table was read back is flagged, because the digest includes it', () => {
  assert.equal(receive([...CREATED, ...FLUSHED, ...READ_BACK]), [true])
  assert.equal(receive([...CREATED, undefined, ...READ_BACK]), [true])
})

test.run()
