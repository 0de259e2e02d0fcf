import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import * as z from 'zod'
import { parseSparse } from '../../../../api-server/registry/sparse-parser.ts'
import { KINDS } from '../../../../crds/index.ts'
import { inputCount } from '../../../support/inputs/input-counts.ts'
import { type Random, seeded } from '../../../support/inputs/random.ts'

const test = suite('sparse parser')

const VALUES = ['', 'a', '100m', 0, 1, -1, 1.5, true, null, undefined, [], [null], {}, { a: 'b' }, { a: 1 }]

/** Generates a value that is usually valid, with its fields in random order. */
function generate(schema: z.core.$ZodType, random: Random): unknown {
  if (random.chance(0.02)) return random.pick(VALUES)
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable || schema instanceof z.ZodDefault)
    return generate(schema.unwrap(), random)
  if (schema instanceof z.ZodEnum) return random.pick(schema.options)
  if (schema instanceof z.ZodArray)
    return Array.from({ length: random.below(3) }, () => generate(schema.element, random))
  if (!(schema instanceof z.ZodObject)) return VALUES.find((value) => z.safeParse(schema, value).success)
  const fields = Object.entries<z.ZodType>(schema.shape)
    .filter(([, field]) => random.chance(field.safeParse(undefined).success ? 0.3 : 0.99))
    .toSorted(() => random.next() - 0.5)
  return Object.fromEntries(fields.map(([name, field]) => [name, generate(field, random)]))
}

/** Returns whether the input is valid. Comparing JSON text also compares the order of keys. */
function expectSameResult(schema: z.ZodType, input: unknown): boolean {
  const expected = schema.safeParse(input)
  const actual = parseSparse(schema, input)
  assert.is(actual.success, expected.success, JSON.stringify(input))
  assert.is(JSON.stringify(actual.data), JSON.stringify(expected.data))
  return expected.success
}

test('agrees with zod on generated objects of every kind', () => {
  const random = seeded(1)
  const outcomes = KINDS.flatMap(({ schema }) =>
    Array.from({ length: inputCount(10) }, () => expectSameResult(schema, generate(schema, random))),
  )
  assert.ok(outcomes.includes(true) && outcomes.includes(false))
})

test('agrees with zod on constraints, defaults, transforms and unknown fields', () => {
  const fields = [
    z.ipv4(),
    z.string().min(1).optional(),
    z.string().default('x').optional(),
    z.string().nullish(),
    z.string().transform((text) => text.length),
    z.coerce.string(),
    z.unknown(),
    z.array(z.string().nullable()).min(1),
    z.object({}),
    z.looseObject({}),
    z.strictObject({ a: z.string().default('x') }).prefault({}),
    z.strictObject({ a: z.string().optional() }).refine(({ a }) => a === undefined),
  ]
  const inputs = [{}, JSON.parse('{"__proto__":{}}'), ...VALUES.map((field) => ({ field }))]
  for (const field of fields) {
    const schema = z.strictObject({ field })
    for (const input of inputs) expectSameResult(schema, input)
  }
})

test('the output shares no struct, list or default with the input or with another output', () => {
  const schema = z.strictObject({ list: z.array(z.strictObject({})), defaulted: z.array(z.string()).default([]) })
  const input = { list: [{}] }
  const { data } = parseSparse(schema, input)
  assert.is.not(data?.list, input.list)
  assert.is.not(data?.list[0], input.list[0])
  assert.is.not(data?.defaulted, parseSparse(schema, input).data?.defaulted)
})

test.run()
