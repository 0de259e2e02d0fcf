import fc from 'fast-check'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeProtobuf } from '../../../../../api-server/http/protobuf/index.ts'
import { StatusError } from '../../../../../api-server/registry/errors.ts'
import recorded from '../../../../fixtures/protobuf/kubectl-1.32.json' with { type: 'json' }
import { withinCpuLimit } from '../../../../support/inputs/cpu-limit.ts'
import { propertyRuns } from '../../../../support/inputs/input-counts.ts'

const RUNS = 5_000

const bodies = Object.values(recorded).map(({ base64 }) => Buffer.from(base64, 'base64'))

/** A length-delimited field in wire format. */
function field(number: number, content: Buffer): Buffer {
  return Buffer.concat([varint(number * 8 + 2), varint(content.length), content])
}

function varint(value: number): Buffer {
  const bytes: number[] = []
  for (let rest = value; ; rest = Math.floor(rest / 128)) {
    if (rest < 128) return Buffer.from([...bytes, rest])
    bytes.push((rest % 128) | 128)
  }
}

const envelope = (apiVersion: string, kind: string, content: Buffer) =>
  Buffer.concat([
    Buffer.from('k8s\0'),
    field(1, Buffer.concat([field(1, Buffer.from(apiVersion)), field(2, Buffer.from(kind))])),
    field(2, content),
  ])

const configMap = (content: Buffer) => envelope('v1', 'ConfigMap', content)

/** Decoded, or refused with a status: anything else is a crash. */
function survives(body: Uint8Array): boolean {
  try {
    return typeof decodeProtobuf(body).kind === 'string'
  } catch (error) {
    return error instanceof StatusError && [400, 415].includes(error.status.code)
  }
}

function refusal(body: Uint8Array): string {
  try {
    decodeProtobuf(body)
  } catch (error) {
    if (error instanceof StatusError) return `${error.status.code} ${error.message}`
    throw error
  }
  return 'decoded'
}

const hostile = suite('malformed protobuf bodies')

hostile('random bytes never crash the decoder', () => {
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => survives(Buffer.concat([Buffer.from('k8s\0'), bytes]))),
    propertyRuns(RUNS),
  )
})

hostile('a real body with any bytes changed never crashes the decoder', () => {
  const change = fc.record({ at: fc.nat(400), to: fc.nat(255) })
  fc.assert(
    fc.property(fc.constantFrom(...bodies), fc.array(change, { minLength: 1, maxLength: 8 }), (body, changes) => {
      const broken = Buffer.from(body)
      for (const { at, to } of changes) broken[at % broken.length] = to
      return survives(broken)
    }),
    propertyRuns(RUNS),
  )
})

hostile('a real body cut anywhere is decoded or refused', () => {
  for (const body of bodies)
    for (let length = 0; length < body.length; length++) assert.ok(survives(body.subarray(0, length)))
})

hostile('a body without an envelope is refused with the reason', () => {
  assert.match(refusal(Buffer.from('{}')), '400 protobuf parse error: it does not begin with "k8s\\0"')
  assert.match(refusal(Buffer.from('k8s\0')), 'apiVersion or kind is missing')
  assert.match(refusal(configMap(Buffer.from([0x0a, 0x7f]))), '400 protobuf parse error: the message is truncated')
  assert.match(refusal(configMap(Buffer.from([0x7f]))), 'invalid wire type 7')
  assert.match(refusal(configMap(field(1, Buffer.from([0x0a, 0x05, 0x61])))), 'the message is truncated')
  assert.match(refusal(configMap(field(1, field(1, Buffer.from([0xff, 0xfe]))))), 'a string is not valid UTF-8')
  assert.match(refusal(configMap(Buffer.alloc(12, 0xff))), '400 protobuf parse error')
})

hostile('a length of almost 2^64 is refused, not allocated', () => {
  const length = Buffer.concat([Buffer.from([0x0a]), Buffer.alloc(9, 0xff), Buffer.from([0x01])])
  assert.match(refusal(configMap(length)), 'the message is truncated')
})

hostile('deeply nested schemas, groups and embedded JSON are refused', () => {
  const nest = (levels: number, wrap: (inner: Buffer) => Buffer) =>
    Array.from({ length: levels }).reduce<Buffer>(wrap, Buffer.alloc(0))
  const definition = (schema: Buffer) =>
    envelope('apiextensions.k8s.io/v1', 'CustomResourceDefinition', field(2, field(7, field(4, field(1, schema)))))
  const property = (inner: Buffer) => field(29, Buffer.concat([field(1, Buffer.from('a')), field(2, inner)]))
  assert.is(refusal(definition(nest(50, property))), 'decoded')
  assert.match(refusal(definition(nest(70, property))), /^400 .*nested deeper than 128 levels/)
  assert.match(refusal(definition(nest(5_000, (inner) => field(28, inner)))), /^400 .*nesting depth/)
  assert.match(refusal(configMap(Buffer.alloc(100_000, 0x7b))), /^400 .*nesting depth/)
  const revision = (json: string) => envelope('apps/v1', 'ControllerRevision', field(2, field(1, Buffer.from(json))))
  assert.match(refusal(revision('['.repeat(200) + ']'.repeat(200))), /^400 .*nested deeper than 128 levels/)
  assert.match(refusal(revision('{"a":')), /^400 /)
})

hostile('an integer beyond 2^53 keeps every digit', () => {
  const largest = Buffer.concat([Buffer.from([0x18]), Buffer.alloc(8, 0xff), Buffer.from([0x7f])])
  assert.is(decodeProtobuf(envelope('apps/v1', 'ControllerRevision', largest)).revision, 2n ** 63n - 1n)
})

hostile('a body with an excessive number of fields is rejected', () => {
  withinCpuLimit(() => {
    const nothing = field(2, Buffer.alloc(0))
    assert.match(refusal(configMap(Buffer.concat(Array.from({ length: 400_000 }, () => nothing)))), 'more than')
  })
})

hostile('a key named __proto__ is decoded as an ordinary key', () => {
  const entry = Buffer.concat([field(1, Buffer.from('__proto__')), field(2, Buffer.from('x'))])
  const { data } = decodeProtobuf(configMap(field(2, entry))) as { data: Record<string, string> }
  assert.ok(Object.hasOwn(data, '__proto__'))
  assert.is(Object.getPrototypeOf(data), Object.prototype)
})

hostile('a long kind name is truncated in the error', () => {
  const text = refusal(envelope('v1', 'K'.repeat(100_000), Buffer.alloc(0)))
  assert.match(text, '415 KKKK')
  assert.ok(text.length < 400)
})

hostile('unknown fields are skipped', () => {
  const unknown = Buffer.concat([Buffer.from([0xf9, 0x01]), Buffer.alloc(8), field(99, Buffer.from('x'))])
  assert.equal(decodeProtobuf(configMap(unknown)), { apiVersion: 'v1', kind: 'ConfigMap' })
})

hostile.run()
