/** The rules by which the PostgreSQL example's primary steps down. */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { suiteOf } from '../../support/requirements.ts'

const MEMBER = join(import.meta.dirname, '../../../manifests/examples/postgresql/member')
/** Each letter is a second: healthy, without writes, without any link, or without one link. */
const JUDGE = `
import sys
from history import *
SECONDS = {".": Second(None, 0), "w": Second(CANNOT_WRITE, 0), "l": Second(CANNOT_REPLICATE, 2), "1": Second(None, 1)}
primary, successor = (History(tuple(SECONDS[letter] for letter in text[-LENGTH_SECONDS:])) for text in sys.argv[1:])
offer = successor.encode()
if primary.find_lasting_fault() and primary.has_failed_far_more_than(offer):
    print("hands over")
else:
    print("switches over" if primary.is_worse_connected_than(offer) else "stays")
`

const test = suiteOf('the primary of the PostgreSQL example', { needs: ['python'] })

/** Pads a history with healthy seconds before it. */
const minute = (latest: string) => latest.padStart(60, '.')
const HEALTHY = minute('')

const CASES = [
  ['hands over', 'after ten seconds without a commit', minute('w'.repeat(10)), HEALTHY],
  ['stays', 'after nine seconds without a commit', minute('w'.repeat(9)), HEALTHY],
  ['stays', 'while its commits are slow', 'wwwwww..'.repeat(8), HEALTHY],
  ['stays', 'if its successor is as slow', minute('w'.repeat(20)), minute(`${'w'.repeat(18)}..`)],
  ['hands over', 'after ten seconds without a standby', minute('l'.repeat(10)), minute('1'.repeat(10))],
  [
    'hands over',
    'to a successor that failed before it did',
    minute('l'.repeat(10)),
    `${'l'.repeat(45)}${'.'.repeat(15)}`,
  ],
  ['stays', 'after one interruption that has ended', minute(`${'l'.repeat(20)}.`), HEALTHY],
  ['hands over', 'if its link flaps', minute('lllllll..........lllllll..'), HEALTHY],
  ['stays', 'if all links flap', minute('lllllll..........lllllll..'), minute('llllll...........lllllll..')],
  ['switches over', 'to a member that reaches both others', minute('1'.repeat(15)), HEALTHY],
  ['stays', 'while a standby is down', minute('1'.repeat(40)), minute('1'.repeat(36))],
  ['stays', 'if its successor restarts while a standby is down', '1'.repeat(60), '....111111'],
  [
    'stays',
    'if a standby flaps, and its successor reconnects sooner',
    '1'.repeat(60),
    '1111111111..........'.repeat(3),
  ],
  ['stays', 'after a broken link has been repaired', minute(`${'1'.repeat(30)}.`), HEALTHY],
] as const

for (const [outcome, situation, primary, successor] of CASES)
  test(`${outcome} ${situation}`, () => {
    const output = execFileSync('python3', ['-B', '-c', JUDGE, primary, successor], { cwd: MEMBER, encoding: 'utf8' })
    assert.is(output.trim(), outcome)
  })

test.run()
