import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { buildUserEvent } from '../../../api-server/user-events/event-messages.ts'
import { newestOf, parseUserChange } from '../../../bin/console/page/overview/user-changes.ts'
import type { Event } from '../../../crds/kubernetes/index.ts'

const test = suite('recent changes by users')

/** An Event as the API server writes it. */
function event(user: string, verb: string, what: string, lastTimestamp = '2026-01-01T00:00:00Z'): Event {
  const { message, annotations } = buildUserEvent(
    { user } as Parameters<typeof buildUserEvent>[0],
    { reason: 'Edited', verb },
    what,
  )
  const involvedObject = { kind: 'Unit', name: 'web.service' }
  return {
    metadata: { name: `${verb}.1`, namespace: 'default', annotations },
    message,
    involvedObject,
    lastTimestamp,
  } as Event
}

const TABLE: readonly (readonly [what: string, user: string, expected: string, shown: string])[] = [
  ['a change', 'bob', 'it: spec.replicas 3 → 5', 'bob did [web.service]: spec.replicas 3 → 5'],
  ['an action', 'bob', 'it', 'bob did [web.service]'],
  ['a user with a strange name', 'made it: so', 'it: x', 'made it: so did [web.service]: x'],
]

for (const [what, user, expected, shown] of TABLE)
  test(`${what} names the object`, () => {
    const { before, object, after } = parseUserChange(event(user, 'did', expected))
    assert.is(`${before} [${object?.name}]${after}`, shown)
  })

test('a change identifies its object by kind and group, unless it summarizes many', () => {
  const involvedObject = { apiVersion: 'apps/v1', kind: 'Deployment', namespace: 'shop', name: 'web' }
  const { object } = parseUserChange({ ...event('bob', 'scaled', 'it'), involvedObject })
  assert.equal(object, { kind: 'Deployment', group: 'apps', namespace: 'shop', name: 'web' })
  assert.is(parseUserChange(event('bob', 'created', '2 more Units: a, b')).object, undefined)
})

test('changes are sorted newest first and limited in number', () => {
  const deeds = ['one', 'two', 'three'].map((verb, day) =>
    parseUserChange(event('bob', verb, 'it', `2026-01-0${day + 1}T00:00:00Z`)),
  )
  assert.equal(
    newestOf(deeds, 2).map(({ before }) => before),
    ['bob three', 'bob two'],
  )
})

test.run()
