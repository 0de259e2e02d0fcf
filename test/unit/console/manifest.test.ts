import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { readManifest } from '../../../bin/console/page/editor/manifest.ts'
import { marksForServerError } from '../../../bin/console/page/editor/server-errors.ts'

const test = suite('editor manifest parsing')

const UNIT = `apiVersion: flotilla.dev/v1
kind: Unit
metadata:
  name: web.service
  labels:
    app.kubernetes.io/name: web
spec:
  content: |
    [Service]
    ExecStart=/bin/true
  ports:
    - name: web
      port: 80
`

test('a field maps to its line, and a missing field to its nearest ancestor', () => {
  const [written] = readManifest(UNIT).objects
  const lines: Readonly<Record<string, number>> = {
    kind: 2,
    'metadata.labels[app.kubernetes.io/name]': 6,
    'metadata.labels.app.kubernetes.io/name': 6,
    'spec.ports[0].port': 13,
    'spec.ports[0].protocol': 12,
    'spec.ports[3]': 11,
    'spec.replicas': 7,
  }
  for (const [field, line] of Object.entries(lines)) assert.is(written?.lineOf(field), line, field)
  assert.is(written?.lineOf('spec.content', 'line 2: no such setting'), 10)
})

test('errors are marked at their lines in every document', () => {
  const marksOf = (text: string) => readManifest(text).marks.map(({ line }) => line)
  assert.equal(marksOf(`${UNIT}---\nkind: [\n`), [16])
  assert.equal(marksOf(`${UNIT}---\nkind: Unit\nmetadata: {name: a.service}\n`), [15])
  assert.equal(marksOf(UNIT.replace('port: 80', 'name: other')), [13])
  assert.equal(marksOf('# nothing yet\n'), [])
})

test('a unit file becomes a Unit named after the file', () => {
  const text = '[Service]\nExecStart=/bin/true\n'
  const [written] = readManifest(text, 'web.service').objects
  assert.is(written?.object.metadata.name, 'web.service')
  assert.match(readManifest(text).marks[0]?.message ?? '', /is used as the Unit's name/)
})

test('server errors are marked at the fields that they name', () => {
  const [written] = readManifest(UNIT).objects
  const marks = (refused: Parameters<typeof marksForServerError>[0]) =>
    written && marksForServerError(refused, written).map(({ line }) => line)
  assert.equal(marks({ message: '', causes: [{ field: 'spec.ports[0].port', message: 'too large' }] }), [13])
  assert.equal(marks({ message: 'strict decoding error: unknown field "spec.ports[0].prot"' }), [12])
  assert.equal(marks({ message: 'no such namespace' }), [])
})

test('a Compose file is answered with the command that deploys it', () => {
  const { objects, marks } = readManifest('services:\n  web:\n    build: .\n')
  assert.equal(objects, [])
  assert.match(marks[0]?.message ?? '', 'flotilla compose up')
})

test.run()
