/** The random values of `node:crypto`, from the seed. */
import { kernel } from '../runtime/kernel.ts'

export function randomBytes(length: number): Buffer {
  return Buffer.from(Array.from({ length }, () => kernel.random.below(256)))
}

export function randomInt(first: number, second?: number): number {
  const [min, max] = second === undefined ? [0, first] : [first, second]
  return min + kernel.random.below(max - min)
}

export function randomUUID(): string {
  const digits = randomBytes(15).toString('hex')
  return digits.replace(/^(.{8})(.{4})(.{3})(.{3})/, '$1-$2-4$3-8$4-')
}
