import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { dismissWarnings, recordWarnings, unreadWarnings } from '../../../bin/console/page/data/warnings.ts'

const test = suite('API warnings in the console')
test.before.each(dismissWarnings)

test('a write shows only the warnings that its own dry run did not', () => {
  recordWarnings('PATCH', '/units/a?dryRun=All', ['previewed'])
  recordWarnings('PATCH', '/units/a', ['previewed', 'new'])
  assert.equal(unreadWarnings.value, ['new'])
  recordWarnings('PATCH', '/units/a', ['previewed', 'new'])
  assert.equal(unreadWarnings.value, ['new', 'previewed'])
})

test('a repeated read does not bring back a dismissed warning', () => {
  recordWarnings('GET', '/widgets', ['deprecated'])
  assert.equal(unreadWarnings.value, ['deprecated'])
  dismissWarnings()
  recordWarnings('GET', '/widgets', ['deprecated'])
  assert.equal(unreadWarnings.value, [])
})

test.run()
