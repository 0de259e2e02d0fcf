import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { execPath, targetOf } from '../../../bin/console/page/terminal/target.ts'

const test = suite('terminal URLs')

test('a terminal URL identifies a machine, a unit or a container', () => {
  const cases = [
    ['/terminal/machine/m7', '', '/apis/flotilla.dev/v1/machines/m7/exec', '/machines/m7'],
    [
      '/terminal/unit/web%401.service',
      '',
      '/apis/flotilla.dev/v1/units/web%401.service/exec',
      '/units/web%401.service',
    ],
    ['/terminal/pod/shop/web', 'container=app', '/api/v1/namespaces/shop/pods/web/exec', '/pods/shop/web'],
  ] as const
  for (const [path, query, api, back] of cases) {
    const target = targetOf(path, new URLSearchParams(query))
    assert.equal([target?.path, target?.returnUrl], [api, back])
  }
})

test('other URLs have no terminal target', () => {
  for (const path of ['/terminal/', '/terminal/machine', '/terminal/pod/web', '/terminal/disk/m7'])
    assert.is(targetOf(path, new URLSearchParams()), undefined, path)
})

test('the exec request includes the window size', () => {
  const target = targetOf('/terminal/pod/shop/web', new URLSearchParams('container=app'))
  const query = new URL(execPath(target as NonNullable<typeof target>, { rows: 24, cols: 80 }), 'http://x').searchParams
  const requested = ['stdin', 'stdout', 'tty', 'container', 'rows', 'columns'].map((name) => query.get(name))
  assert.equal(requested, ['true', 'true', 'true', 'app', '24', '80'])
})

test.run()
