/** A seeded property: a parser's CPU time grows linearly with its input. CPU time does not depend on the host's load. */
import fc from 'fast-check'
import { inputCount } from './input-counts.ts'

/** An input of any length: a prefix, a repeated unit and a suffix. `§` in the unit stands for a counter. */
export type Shape = readonly [prefix: string, unit: string, suffix: string]

export interface Parser {
  /** May throw: rejecting the input is fine, being slow is not. */
  parse(input: string): unknown
  /** Put in front of every generated input, to get past the first checks. */
  readonly prefix?: string
  /** Inputs are built from these. */
  readonly tokens: readonly string[]
  /** Shapes that are always tried. */
  readonly examples?: readonly Shape[]
  /** Length of the largest input; 60,000 by default. */
  readonly length?: number
}

const FACTOR = 16
/** Linear growth gives a ratio of 16, quadratic growth 256. */
const MAX_RATIO = 80
/** Shorter times are noise. */
const FLOOR_MS = 60
const RUNS = inputCount(25)

function inputOf([prefix, unit, suffix]: Shape, length: number): string {
  const count = Math.ceil(length / unit.replaceAll('§', '1000').length)
  const units = unit.includes('§')
    ? Array.from({ length: count }, (_, n) => unit.replaceAll('§', String(n))).join('')
    : unit.repeat(count)
  return prefix + units + suffix
}

async function cpuMs({ parse }: Parser, input: string): Promise<number> {
  const before = process.cpuUsage()
  try {
    await parse(input)
  } catch {
    // See `Parser.parse`.
  }
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1_000
}

/** Only three slow measurements in a row count, so a garbage collection or a compilation cannot fail the test. */
async function checkShape(parser: Parser, shape: Shape): Promise<void> {
  const { length = 60_000 } = parser
  let [small, large] = [0, 0]
  for (let attempt = 0; attempt < 3; attempt++) {
    large = await cpuMs(parser, inputOf(shape, length))
    if (large < FLOOR_MS) return
    small = await cpuMs(parser, inputOf(shape, length / FACTOR))
    if (large < MAX_RATIO * small) return
  }
  throw new Error(`${length / FACTOR} characters took ${small} ms of CPU time, but ${length} took ${large} ms`)
}

export function assertLinear(parser: Parser): Promise<void> {
  const words = (minLength: number) =>
    fc.array(fc.constantFrom(...parser.tokens), { minLength, maxLength: 3 }).map((tokens) => tokens.join(''))
  const prefixes = words(0).map((text) => (parser.prefix ?? '') + text)
  const shapes: fc.Arbitrary<Shape> = fc.tuple(prefixes, words(1), words(0))
  const examples = (parser.examples ?? []).map((shape): [Shape] => [shape])
  const property = fc.asyncProperty(shapes, (shape) => checkShape(parser, shape))
  return fc.assert(property, { seed: 25, numRuns: RUNS + examples.length, examples, endOnFailure: true })
}
