// deadline: 60 s
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { bodyToJson, toYaml, yamlToJson } from '../../../../lib/encoding/yaml.ts'
import { propertyRuns } from '../../../support/inputs/input-counts.ts'
import { unicodeText } from '../../../support/inputs/unicode-text.ts'
import { runProcess } from '../../../support/processes/process.ts'
import { newKubectl, suiteOf } from '../../../support/requirements.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('YAML')

/** Plain scalars and the JSON that Kubernetes clients convert them to. */
const WORDS: Readonly<Record<string, string>> = {
  // Scalars that only resemble numbers are strings: machine types, commits, versions, sizes, times.
  ...asText(
    'e2 7e860385 12e999 -1e400 e3 1e 1e+ 0o8 0b102 0xg 0x 0x1p4 0xE+1 .iNF ._5 .5_ .5f . .. + -- _1 Infinity NaN',
  ),
  ...asText(
    '1.2.3 10.0.0.1 5m 5Gi 1,000 1:30 12:30:45 190:20:30.15 2001-01-01 2001-1-1 2001-12-14T21:59:43Z = nULL yEs',
  ),
  ...asText('0xb0e3836b15dde801edc8 0b11111111111111111111111111111111111111111111111111111111111111111111 ５'),
  // Integers in four bases, with underscores.
  '0o644': '420',
  '0O644': '420',
  '0644': '420',
  '0_644': '420',
  '-0o644': '-420',
  '-077': '-63',
  '+0o17': '15',
  '08': '8',
  '0888': '888',
  '00': '0',
  '-0': '0',
  '+1_0': '10',
  '-_1': '-1',
  '1_': '1',
  '1__000': '1000',
  '0x1F': '31',
  '0X1F': '31',
  '-0x1F': '-31',
  '0x_f': '15',
  '0b101': '5',
  '0B101': '5',
  '+0b11': '3',
  '0b-11': '-3',
  '9007199254740993': '9007199254740993',
  '9223372036854775807': '9223372036854775807',
  '-9223372036854775808': '-9223372036854775808',
  '0x7fffffffffffffff': '9223372036854775807',
  // Floats.
  '1.': '1',
  '.5': '0.5',
  '-.5': '-0.5',
  '.5e3': '500',
  '.1_0': '0.1',
  '1_000.5': '1000.5',
  '1e3': '1000',
  '1.e3': '1000',
  '1E+3': '1000',
  '1e-3': '0.001',
  '1e-400': '0',
  '1_0e1_0': '100000000000',
  '08.5': '8.5',
  '1.10': '1.1',
  '99999999999999999999999': '1e+23',
  '07777777777777777777777777': '7.777777777777778e+24',
  ...Object.fromEntries(['', '~', 'null', 'Null', 'NULL'].map((word) => [word, 'null'])),
  ...Object.fromEntries('true True TRUE yes Yes YES y Y on On ON'.split(' ').map((word) => [word, 'true'])),
  ...Object.fromEntries('false False FALSE no No NO n N off Off OFF'.split(' ').map((word) => [word, 'false'])),
}

function asText(words: string): Record<string, string> {
  return Object.fromEntries(words.split(' ').map((word) => [word, JSON.stringify(word)]))
}

/** YAML structures and their parsed values. */
const TEXTS: readonly (readonly [yaml: string, json: string])[] = [
  [
    'v: {1: a, 1.10: b, yes: c, 0x10: d, 1e7: e, 123456789.5: f, 2001-01-01: g}',
    '{"v":{"1":"a","16":"d","1.1":"b","true":"c","1e+07":"e","1.2345679e+08":"f","2001-01-01":"g"}}',
  ],
  ['v: &d {a: 1, b: 2}\nw:\n  b: 3\n  <<: *d', '{"v":{"a":1,"b":2},"w":{"b":2,"a":1}}'],
  ['v: &d {a: 1, b: 2}\nw:\n  <<: *d\n  b: 3', '{"v":{"a":1,"b":2},"w":{"a":1,"b":3}}'],
  ['d: &d {a: 1}\ne: &e {a: 9, c: 4}\nv:\n  <<: [*d, *e]', '{"d":{"a":1},"e":{"a":9,"c":4},"v":{"a":1,"c":4}}'],
  ['v: {"<<": {a: 1}}', '{"v":{"<<":{"a":1}}}'],
  [
    'v: !!str 12\nw: !!int "12"\nx: !!float 12\nb: ! 12\nz: !own 12\nt: !!binary aGFsbG8=',
    '{"v":"12","w":12,"x":12,"b":"12","z":"12","t":"hallo"}',
  ],
  ['v: [\n  1\n]\nw: {\n a: 1\n}', '{"v":[1],"w":{"a":1}}'],
  [
    'v: {"a":1,b: 2}\nw: {a:1}\nx: [a: 1, b]\nz: {a, b: }',
    '{"v":{"a":1,"b":2},"w":{"a:1":null},"x":[{"a":1},"b"],"z":{"a":null,"b":null}}',
  ],
  ['v: \ta\nw:\ta\t# c', '{"v":"a","w":"a"}'],
  ['v: "a\n  b"\nw: a\n  b\n\n  c', '{"v":"a b","w":"a b\\nc"}'],
  ['v: |\r\n  a\r\n  b\r\nw: >-\r\n  a\r\n  b\r\n', '{"v":"a\\nb\\n","w":"a b"}'],
  ['v: |+\n  a\n\nw: |2\n   a\n', '{"v":"a\\n\\n","w":" a\\n"}'],
  // Inside brackets and quotes a line may begin anywhere.
  ['v:\n  w: [\n"a",\n  b c\nd\n  ]\n  x: 1', '{"v":{"w":["a","b c d"],"x":1}}'],
  ['v:\n  - w: {\na: [1,\n2]}\n    x: 3\n  - z', '{"v":[{"w":{"a":[1,2]},"x":3},"z"]}'],
  ['v:\n  w: "a\nb # c\n\n  d"\n  x: \'a\n[b\'\n  z: 1', '{"v":{"w":"a b # c\\nd","x":"a [b","z":1}}'],
  [
    'v: [\n# it\'s ] "no" end\n"a" # [\n]\nw: http://a/#[b\nx: it\'s "c" {d}',
    '{"v":["a"],"w":"http://a/#[b","x":"it\'s \\"c\\" {d}"}',
  ],
  ['v: |\n  [ "a\n  don\\\'t {\n  # b\nw: [\n1]', '{"v":"[ \\"a\\ndon\\\\\'t {\\n# b\\n","w":[1]}'],
  ['v: "don\\\'t"\nw: "a\\\\\'b"\nx: \'a\\\'', '{"v":"don\'t","w":"a\\\\\'b","x":"a\\\\"}'],
  ['v: [cat, -]\nw: !!binary "aGFs\\\n  bG9="', '{"v":["cat","-"],"w":"hallo"}'],
]

test('plain scalars resolve as in kubectl', () => {
  for (const [word, json] of Object.entries(WORDS)) assert.is(yamlToJson(`v: ${word}`)[0], `{"v":${json}}`, word)
})

test('structures parse as in kubectl', () => {
  for (const [yaml, json] of TEXTS) assert.equal(JSON.parse(yamlToJson(yaml)[0] ?? ''), JSON.parse(json), yaml)
})

test('values that JSON cannot represent are rejected by name', () => {
  const refused: Readonly<Record<string, RegExp>> = {
    'v: .inf': /^\.inf cannot be represented in JSON/,
    'v: -.Inf': /^-\.Inf cannot be/,
    'v: .nan': /^\.nan cannot be/,
    '~: a': /^the name of a field must be text, not null/,
    '[1]: a': /not a list or a mapping/,
    'v: *x': /there is no anchor "x"|Unresolved alias/,
    'v: &a [*a]': /^anchor "a" contains itself/,
    'v: {<<: 1}': /^<< takes a mapping/,
    'v: !!int abc': /^"abc" is not a valid int/,
    'v: !!binary a_=': /^"a_=" is not valid base64/,
    'a: 1\nb: c\x07': /^line 2 holds a control character/,
    'a: 1\nb: [\nc: d': /^Flow sequence .* at line 3, column 5/,
    'a: 1\nb:\u00a02\nc: 3': /^line 2 holds a no-break or other special space; retype it\. /,
    'v: a: b': /at line 1, column 4/,
  }
  for (const [yaml, message] of Object.entries(refused)) assert.throws(() => yamlToJson(yaml), message, yaml)
})

test('concatenated files may each start with a byte-order mark', () => {
  assert.equal(yamlToJson('\ufeffv: 1\n---\n\ufeffv: 2'), ['{"v":1}', '{"v":2}'])
})

test('a duplicate field is preserved in the JSON, and the last value wins', () => {
  assert.is(yamlToJson('v: {a: 1, b: 2, a: 3}')[0], '{"v":{"a":1,"a":3,"b":2}}')
})

test('an anchor can be used ten thousand times, but one that would exhaust memory is rejected', () => {
  const many = yamlToJson(`a: &a {app: web}\nv: [${'*a, '.repeat(10_000)}]`)[0] ?? ''
  assert.is(JSON.parse(many).v.length, 10_000)
  const lines = Array.from({ length: 30 }, (_, at) => `k${at + 1}: &k${at + 1} [${`*k${at}, `.repeat(10)}]`)
  assert.throws(() => yamlToJson(['k0: &k0 [lol]', ...lines].join('\n')), /after alias expansion/)
  const fields = Array.from({ length: 1_500 }, (_, at) => `key-of-some-length-${at}: 1`)
  const merges = `a: &a {${fields.join(', ')}}\nb: {<<: [${'*a, '.repeat(400)}]}`
  assert.throws(() => bodyToJson(merges), /after alias expansion/)
})

const word = fc.oneof(
  fc.constantFrom(
    ...Object.keys(WORDS),
    '<<',
    '.inf',
    '.nan',
    '---',
    '...',
    '- a',
    'a: b',
    'a #b',
    '#',
    '*a',
    '&a',
    '__proto__',
  ),
  fc.constantFrom(
    '\t2025\t2026\nBern\t1\n',
    ' a\nb',
    'a\n\n',
    '\n',
    'a\r\nb',
    'a \n',
    'a\n \n',
    'a\n  b\nc',
    'a\u2028b',
    'a\u0085',
    '\ufeffa',
  ),
  fc.stringMatching(/^[-+0-9eE.xob_:]{1,8}$/),
  fc.string(),
  unicodeText,
  fc
    .array(fc.string({ unit: fc.constantFrom('a', ' ', '\n', '\t', '-', ':', '#', '"') }))
    .map((words) => words.join('\n')),
)
const number = fc.oneof(fc.maxSafeInteger(), fc.double({ noNaN: true, noDefaultInfinity: true }))
const { value: anyJson } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4, withCrossShrink: true },
    word,
    number,
    fc.boolean(),
    fc.constant(null),
    fc.array(tie('value'), { maxLength: 4 }),
    fc.dictionary(word, tie('value'), { maxKeys: 4, noNullPrototype: true }),
  ),
}))

/** Minus zero is zero in JSON. */
const asJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

test('any written value reads back unchanged', () => {
  fc.assert(
    fc.property(anyJson, (value) => {
      const yaml = toYaml({ v: value })
      assert.equal(JSON.parse(yamlToJson(yaml)[0] ?? ''), asJson({ v: value }), yaml)
    }),
    propertyRuns(500),
  )
})

test.run()

const beside = suiteOf('YAML beside kubectl', { needs: ['kubectl 1.34'] })

/** `label --local` prints objects as kubectl has read them, without a server. */
async function readByKubectl(...texts: readonly string[]): Promise<Record<string, unknown>[]> {
  const home = tempDir()
  const file = join(home, 'object.yaml')
  writeFileSync(file, texts.map((text) => `apiVersion: x/v1\nkind: Any\nmetadata: {name: a}\n${text}`).join('\n---\n'))
  const command = [newKubectl() ?? '', 'label', '--local', '-f', file, '--dry-run=client', '-o', 'json', 'a=b']
  const { code, stdout, stderr } = await runProcess(command, { env: { HOME: home, KUBECONFIG: undefined } })
  assert.is(code, 0, stderr)
  return JSON.parse(`[${stdout.replace(/^\}\n\{/gm, '},{')}]`)
}

beside('kubectl agrees with the tables of scalars and structures', async () => {
  const words = Object.entries(WORDS)
  const [{ v } = {}] = await readByKubectl(`v:\n${words.map(([word]) => `- k: ${word}\n`).join('')}`)
  assert.equal(
    v,
    words.map(([, json]) => ({ k: JSON.parse(json) })),
  )
  const read = await readByKubectl(...TEXTS.map(([yaml]) => yaml))
  for (const [at, [yaml, json]] of TEXTS.entries()) {
    const { apiVersion, kind, metadata, ...rest } = read[at] ?? {}
    assert.equal(rest, JSON.parse(json), yaml)
  }
})

beside('kubectl reads any value that is written here', async () => {
  const many = fc.array(anyJson, { minLength: 300, maxLength: 300 })
  await fc.assert(
    fc.asyncProperty(many, async (values) => {
      const [{ v } = {}] = await readByKubectl(toYaml({ v: values }))
      for (const [at, value] of values.entries())
        assert.equal((v as unknown[])[at], asJson(value), toYaml({ v: value }))
    }),
    { ...propertyRuns(2), endOnFailure: true },
  )
})

beside.run()
