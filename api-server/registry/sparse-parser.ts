/**
 * A fast path for valid objects. zod runs a parser for every field of a schema, but an object sets few of them. This
 * walk visits only the fields that are present, and leaves constraints, defaults and all error reports to zod.
 */
import * as z from 'zod'
import { isRecord } from '../../crds/kind/record.ts'

/** The value is invalid or unusual, so zod must parse the whole object. */
const UNDECIDED = Symbol('undecided')

/** Returns zod's output for the value, or UNDECIDED. */
type Parser = (value: unknown) => unknown

interface Field {
  readonly name: string
  readonly index: number
  readonly schema: z.ZodType
  readonly isOptional: boolean
  /** Created at first use, because most fields are never set. */
  parse: Parser | undefined
}

const parsers = new WeakMap<z.ZodType, Parser>()

/** Equivalent to `schema.safeParse(input)` for JSON values, including the order of the output's keys. */
export function parseSparse<Output>(schema: z.ZodType<Output>, input: unknown): z.ZodSafeParseResult<Output> {
  const data = getParser(schema)(input)
  return data === UNDECIDED ? schema.safeParse(input) : { success: true, data: data as Output }
}

function getParser(schema: z.ZodType): Parser {
  let parser = parsers.get(schema)
  if (parser === undefined) {
    parser = createParser(schema)
    parsers.set(schema, parser)
  }
  return parser
}

function createParser(schema: z.ZodType): Parser {
  const delegate: Parser = (value) => {
    const result = schema.safeParse(value)
    return result.success ? result.data : UNDECIDED
  }
  const { def } = schema
  const isConstrained = Boolean(def.checks?.length) || 'check' in def
  if (isConstrained) return delegate
  if (def.type === 'string') return parseString
  if (def.type === 'boolean') return parseBoolean
  if (schema instanceof z.ZodArray) return createListParser(getParser(schema.element as z.ZodType))
  if (schema instanceof z.ZodObject && schema.def.catchall instanceof z.ZodNever) return createObjectParser(schema)
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable || schema instanceof z.ZodDefault) {
    const parseInner = getParser(schema.unwrap() as z.ZodType)
    return (value) => (value === undefined || value === null ? delegate(value) : parseInner(value))
  }
  return delegate
}

function parseString(value: unknown): unknown {
  return typeof value === 'string' ? value : UNDECIDED
}

function parseBoolean(value: unknown): unknown {
  return typeof value === 'boolean' ? value : UNDECIDED
}

function createListParser(parseElement: Parser): Parser {
  return (list) => {
    if (!Array.isArray(list)) return UNDECIDED
    const elements = list.map(parseElement)
    return elements.includes(UNDECIDED) ? UNDECIDED : elements
  }
}

function createObjectParser({ shape }: z.ZodObject): Parser {
  const fields = Object.entries<z.ZodType>(shape).map(([name, schema], index): Field => {
    const isOptional = schema instanceof z.ZodOptional && schema.safeParse(undefined).data === undefined
    return { name, index, schema, isOptional, parse: undefined }
  })
  const byName = new Map(fields.map((field) => [field.name, field]))
  return (object) => {
    if (!isRecord(object)) return UNDECIDED
    const values = new Array<unknown>(fields.length)
    for (const name in object) {
      const field = byName.get(name)
      const value = object[name]
      if (field === undefined || value === undefined) return UNDECIDED
      values[field.index] = value
    }
    return parseFields(fields, values)
  }
}

function parseFields(fields: readonly Field[], values: readonly unknown[]): unknown {
  const output: Record<string, unknown> = {}
  for (const field of fields) {
    const value = values[field.index]
    if (value === undefined && field.isOptional) continue
    field.parse ??= getParser(field.schema)
    const parsed = field.parse(value)
    if (parsed === UNDECIDED || parsed === undefined) return UNDECIDED
    output[field.name] = parsed
  }
  return output
}
