import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { bracketed } from '../../../../lib/http/host.ts'

const test = suite('bracketed')

test('only a bare IPv6 address gets brackets', () => {
  assert.is(bracketed('::1'), '[::1]')
  for (const host of ['[::1]', '127.0.0.1', 'localhost']) assert.is(bracketed(host), host)
})

test.run()
