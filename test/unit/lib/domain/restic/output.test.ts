import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseResult } from '../../../../../lib/domain/restic/output.ts'

const test = suite("restic's JSON output")

test('the progress that restic 0.19.0 prints for "stats --json" is skipped', () => {
  // From restic's issue 21866.
  const output = '\n[0:00] 100.00%  2 / 2 snapshots, 1 files, 56 B\n{"total_size":112,"total_file_count":2}\n'
  assert.equal(parseResult(output), { total_size: 112, total_file_count: 2 })
})

test('a list is not taken for progress, and other text is an error', () => {
  assert.equal([parseResult('[]\n'), parseResult('[{"id":"1"}]\n')], [[], [{ id: '1' }]])
  assert.throws(() => parseResult('[0:00] 100.00%\n'))
  assert.throws(() => parseResult('warning\n[]\n'))
})

test.run()
