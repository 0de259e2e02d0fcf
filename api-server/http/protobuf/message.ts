/**
 * A table-driven protobuf decoder: each message maps field numbers to JSON fields. Go encodes unset fields as empty
 * strings, zeros and empty messages, so these are treated as absent, except in `optional…` fields, which are pointers
 * in Go.
 */

import { badRequest, StatusError } from '../../registry/errors.ts'
import { define } from '../../registry/patch/merge.ts'

export type Json = Record<string, unknown>

/** Decodes one occurrence of a field into `target`. */
export type Field = (target: Json, raw: Raw, budget: Budget) => void

export type Message = Readonly<Record<number, Field>>

/** Skips unknown fields, unless the table has a handler at number 0. Throws 400 for a malformed message. */
export function decodeMessage(message: Message, raw: Raw, budget: Budget): Json {
  const target: Json = {}
  readFields(bytesOf(raw), budget, (number, content) => (message[number] ?? message[0])?.(target, content, budget))
  return target
}

/** Rejects any non-empty field that the table does not list. 0 is not a valid field number. */
export const rejectUnknownFields: Message = {
  0: (_target, raw) => {
    if (raw === 0n || (typeof raw !== 'bigint' && raw.length === 0)) return
    const why = 'this object has fields that cannot be read as protobuf here: send JSON'
    throw new StatusError(415, 'UnsupportedMediaType', why)
  },
}

/** An embedded message, whose fields are in the parent object in JSON. */
export const inline =
  (message: Message): Field =>
  (target, raw, budget) =>
    Object.assign(target, decodeMessage(message, raw, budget))

function bytesOf(raw: Raw): Uint8Array {
  if (typeof raw === 'bigint') throw malformed('a number where a message or text belongs')
  return raw
}

function numberOf(raw: Raw): bigint {
  if (typeof raw !== 'bigint') throw malformed('a message or text where a number belongs')
  return raw
}

const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

function textOf(raw: Raw): string {
  const bytes = bytesOf(raw)
  try {
    return UTF8.decode(bytes)
  } catch {
    throw malformed('text that is not UTF-8')
  }
}

function integerOf(raw: Raw): number {
  return Number(BigInt.asIntN(64, numberOf(raw)))
}

type Value = (raw: Raw, budget: Budget) => unknown

const set =
  (name: string, value: Value, isAbsent: (value: unknown) => boolean): Field =>
  (target, raw, budget) => {
    const found = value(raw, budget)
    if (isAbsent(found)) delete target[name]
    else target[name] = found
  }

const never = () => false

export const text = (name: string): Field => set(name, textOf, (value) => value === '')
export const optionalText = (name: string): Field => set(name, textOf, never)
/** Base64 in JSON. */
export const bytes = (name: string): Field =>
  set(
    name,
    (raw) => Buffer.from(bytesOf(raw)).toString('base64'),
    (value) => value === '',
  )
export const integer = (name: string): Field => set(name, integerOf, (value) => value === 0)
export const optionalInteger = (name: string): Field => set(name, integerOf, never)
export const bool = (name: string): Field =>
  set(
    name,
    (raw) => numberOf(raw) !== 0n,
    (value) => value === false,
  )
export const optionalBool = (name: string): Field => set(name, (raw) => numberOf(raw) !== 0n, never)

const isEmpty = (value: unknown) => Object.keys(value as Json).length === 0

const inner =
  (message: Message): Value =>
  (raw, budget) =>
    decodeMessage(message, raw, budget)

export const nested = (name: string, message: Message): Field => set(name, inner(message), isEmpty)
export const optionalNested = (name: string, message: Message): Field => set(name, inner(message), never)

const append =
  (name: string, value: Value): Field =>
  (target, raw, budget) => {
    const list = target[name]
    const found = value(raw, budget)
    if (Array.isArray(list)) list.push(found)
    else target[name] = [found]
  }

/** Keeps empty elements: in an RBAC rule, the empty API group is the core group. */
export const texts = (name: string): Field => append(name, textOf)
export const integers = (name: string): Field => append(name, integerOf)
export const list = (name: string, message: Message): Field => append(name, inner(message))

/** A map is a repeated message of key (1) and value (2). */
const map =
  (name: string, value: Value, otherwise: unknown): Field =>
  (target, raw, budget) => {
    let key = ''
    let found = otherwise
    readFields(bytesOf(raw), budget, (number, content) => {
      if (number === 1) key = textOf(content)
      else if (number === 2) found = value(content, budget)
    })
    target[name] ??= {}
    define(target[name] as Json, key, found)
  }

export const textMap = (name: string): Field => map(name, textOf, '')
export const bytesMap = (name: string): Field => map(name, (raw) => Buffer.from(bytesOf(raw)).toString('base64'), '')

/** A map whose values are messages that JSON represents by a single field. */
export const messageMap = (name: string, message: Message, field: string): Field =>
  map(name, (raw, budget) => decodeMessage(message, raw, budget)[field], '')

const TIME: Message = { 1: integer('seconds'), 2: integer('nanoseconds') }
/** The range of a JavaScript Date. */
const MAX_SECONDS = 8.64e12

/** RFC 3339, to the second; the zero time, which Go writes for "never", is absent. */
export const time = (name: string): Field =>
  set(
    name,
    (raw, budget) => {
      const { seconds = 0 } = decodeMessage(TIME, raw, budget) as { seconds?: number }
      if (Math.abs(seconds) > MAX_SECONDS) throw malformed('a time out of range')
      return seconds === 0 ? undefined : `${new Date(seconds * 1000).toISOString().slice(0, -5)}Z`
    },
    (value) => value === undefined,
  )

const INT_OR_STRING: Message = { 1: integer('type'), 2: integer('number'), 3: text('text') }

function intOrStringOf(raw: Raw, budget: Budget): string | number {
  const {
    type = 0,
    number = 0,
    text: words = '',
  } = decodeMessage(INT_OR_STRING, raw, budget) as {
    type?: number
    number?: number
    text?: string
  }
  return type === 1 ? words : number
}

export const intOrString = (name: string): Field => set(name, intOrStringOf, (value) => value === 0 || value === '')
export const optionalIntOrString = (name: string): Field => set(name, intOrStringOf, never)

/** Limits for a whole body, including nested messages. */
const MAX_FIELDS = 200_000
const MAX_DEPTH = 32

type Raw = bigint | Uint8Array

/** Shared by all nested messages, so that nesting cannot multiply the work. */
interface Budget {
  fields: number
  depth: number
  readonly maxFields: number
}

/** A map entry takes three fields, so `maxValues` JSON values need up to three times as many. */
export function newBudget(maxValues = 0): Budget {
  return { fields: 0, depth: 0, maxFields: Math.max(MAX_FIELDS, 3 * maxValues) }
}

export function malformed(why: string): Error {
  return badRequest(`protobuf parse error: ${why}`)
}

/** Calls `take` with each field's number and content: a varint as a bigint, anything delimited as bytes. Throws 400. */
export function readFields(bytes: Uint8Array, budget: Budget, take: (field: number, raw: Raw) => void): void {
  if (++budget.depth > MAX_DEPTH) throw malformed(`nested deeper than ${MAX_DEPTH} levels`)
  const cursor: Cursor = { bytes, at: 0 }
  while (cursor.at < bytes.length) {
    if (++budget.fields > budget.maxFields) throw malformed(`more than ${budget.maxFields} fields`)
    const tag = varint(cursor)
    const field = Number(tag >> 3n)
    if (field === 0 || field > MAX_FIELD_NUMBER) throw malformed(`a field with the number ${field}`)
    const raw = content(cursor, Number(tag & 7n))
    if (raw !== undefined) take(field, raw)
  }
  budget.depth--
}

interface Cursor {
  readonly bytes: Uint8Array
  at: number
}

const MAX_FIELD_NUMBER = 2 ** 29 - 1
const MAX_VARINT_BYTES = 10

function varint(cursor: Cursor): bigint {
  let value = 0n
  for (let shift = 0n; shift < MAX_VARINT_BYTES * 7; shift += 7n) {
    const byte = cursor.bytes[cursor.at++]
    if (byte === undefined) throw malformed('it ends inside a number')
    value |= BigInt(byte & 0x7f) << shift
    if (byte < 0x80) return BigInt.asUintN(64, value)
  }
  throw malformed('a number longer than 64 bits')
}

/** Skips fixed-width fields, which no supported message has, and returns undefined for them. */
function content(cursor: Cursor, wire: number): Raw | undefined {
  switch (wire) {
    case 0:
      return varint(cursor)
    case 1:
      slice(cursor, 8)
      return undefined
    case 2:
      return slice(cursor, varint(cursor))
    case 5:
      slice(cursor, 4)
      return undefined
    default:
      throw malformed(`wire type ${wire}`)
  }
}

function slice(cursor: Cursor, length: bigint | number): Uint8Array {
  const left = cursor.bytes.length - cursor.at
  if (length > left) throw malformed(`it ends ${BigInt(length) - BigInt(left)} bytes too early`)
  const start = cursor.at
  cursor.at += Number(length)
  return cursor.bytes.subarray(start, cursor.at)
}
