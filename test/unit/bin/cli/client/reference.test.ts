/** Object references on the command line. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { formatReference, parseReference } from '../../../../../lib/domain/operations/client/reference.ts'

const test = suite('object references')

const parsed = (word: string) => {
  const reference = parseReference(word, 'team')
  return reference && formatReference(reference)
}

test('a reference names a kind, a namespace and a name', () => {
  for (const [word, expected] of [
    ['web', 'unit/web.service'],
    ['units.flotilla.dev/tick.timer', 'unit/tick.timer'],
    ['ma/m1', 'machine/m1'],
    ['deploy/shop', 'deployment/team/shop'],
    ['StatefulSets.apps/prod/db', 'statefulset/prod/db'],
    ['ingresses/prod/web', 'ingress/prod/web'],
    ['configmap/settings', undefined],
  ] as const)
    assert.is(parsed(word), expected)
})

test('a malformed reference is rejected', () => {
  for (const word of ['', 'pod/', '/web', 'pod//web', 'pod/a/b/c', 'pod/../web'])
    assert.throws(() => parsed(word), /is not an object reference/)
  assert.throws(() => parsed('machine/default/m1'), /machines have no namespace; use machine\/m1/)
})

test.run()
