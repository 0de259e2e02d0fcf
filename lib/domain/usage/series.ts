/**
 * Encodes one subject's hour. Each column with data is its number, followed by variable-length integers for 60 minutes.
 * The two low bits of each integer select a step up, a step down, a run of the last value or a run of missing minutes.
 */
import { COLUMN_COUNT, MINUTES_PER_HOUR } from './points.ts'

/** Whole numbers at `column * 60 + minute`. NaN marks a missing value. */
export type Cells = Float64Array

/** Keeps every token within 7 bytes, and exact as a double. */
const MAX_VALUE = 2 ** 46
const MAX_TOKEN_BYTES = 7
const UP = 0
const DOWN = 1
const SAME = 2
const MISSING = 3

const output = Buffer.alloc(COLUMN_COUNT * (1 + MINUTES_PER_HOUR * MAX_TOKEN_BYTES))

export function createCells(): Cells {
  return new Float64Array(COLUMN_COUNT * MINUTES_PER_HOUR).fill(Number.NaN)
}

/** Values out of range are encoded as missing. The result is empty if all are missing. */
export function encodeSeries(cells: Cells): Buffer {
  let length = 0
  for (let column = 0; column < COLUMN_COUNT; column++) length = encodeColumn(cells, column, length)
  return Buffer.from(output.subarray(0, length))
}

function encodeColumn(cells: Cells, column: number, start: number): number {
  const end = (column + 1) * MINUTES_PER_HOUR
  output[start] = column
  let offset = start + 1
  let last = 0
  for (let cell = column * MINUTES_PER_HOUR; cell < end; ) {
    const value = cells[cell] as number
    let run = 1
    if (!isInRange(value)) {
      while (cell + run < end && !isInRange(cells[cell + run] as number)) run += 1
      if (run === MINUTES_PER_HOUR) return start
      offset = writeToken(offset, MISSING, run)
    } else if (value === last) {
      while (cell + run < end && cells[cell + run] === last) run += 1
      offset = writeToken(offset, SAME, run)
    } else {
      offset = writeToken(offset, value > last ? UP : DOWN, Math.abs(value - last))
      last = value
    }
    cell += run
  }
  return offset
}

function isInRange(value: number): boolean {
  return value >= 0 && value <= MAX_VALUE
}

function writeToken(start: number, type: number, amount: number): number {
  let offset = start
  let rest = amount * 4 + type
  for (; rest >= 128; rest = Math.floor(rest / 128)) output[offset++] = (rest & 127) | 128
  output[offset] = rest
  return offset + 1
}

/** Adds the encoded values to `cells`, and returns a bit mask of their columns. Takes linear time on any input. */
export function addSeries(bytes: Uint8Array, cells: Cells): number {
  let columns = 0
  let offset = 0
  while (offset < bytes.length) {
    const column = bytes[offset++] as number
    if (column >= COLUMN_COUNT) break
    columns |= 1 << column
    offset = addColumn(bytes, offset, cells, column)
  }
  return columns
}

function addColumn(bytes: Uint8Array, start: number, cells: Cells, column: number): number {
  const end = (column + 1) * MINUTES_PER_HOUR
  let offset = start
  let value = 0
  for (let cell = column * MINUTES_PER_HOUR; cell < end && offset < bytes.length; ) {
    let byte = bytes[offset++] as number
    const type = byte & 3
    let amount = (byte & 127) >> 2
    for (let weight = 32; byte >= 128; weight *= 128) {
      byte = bytes[offset++] ?? 0
      amount += (byte & 127) * weight
    }
    if (type < SAME) {
      // The direction is unpredictable, so multiplying is faster than branching.
      value += amount * (1 - 2 * type)
      cells[cell] = (cells[cell] || 0) + value
      cell += 1
      continue
    }
    const next = Math.min(end, cell + amount) | 0
    if (type !== MISSING) for (; cell < next; cell++) cells[cell] = (cells[cell] || 0) + value
    cell = next
  }
  return offset
}
