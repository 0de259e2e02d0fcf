/** Waits in virtual time. */
import { isDeepStrictEqual } from 'node:util'
import { elapse } from '../runtime/kernel.ts'

const POLL_MS = 500
const PATIENCE_MS = 240_000

type Probe<T> = () => T | false | undefined | Promise<T | false | undefined>

/** Resolves with the first truthy result, or with undefined after the timeout. */
export async function poll<T>(probe: Probe<T>, timeoutMs = PATIENCE_MS, intervalMs = POLL_MS): Promise<T | undefined> {
  const endMs = Date.now() + timeoutMs
  while (Date.now() < endMs) {
    const result = await probe()
    if (result) return result
    await elapse(intervalMs)
  }
  return undefined
}

export async function eventually<T>(what: string, probe: Probe<T>, intervalMs = POLL_MS): Promise<T> {
  const result = await poll(probe, PATIENCE_MS, intervalMs)
  if (result === undefined) throw new Error(`timed out waiting for ${what}`)
  return result
}

export async function eventuallyEqual<T>(what: string, read: () => T, expected: T): Promise<void> {
  const isEqual = await poll(() => isDeepStrictEqual(read(), expected))
  if (!isEqual) throw new Error(`${what}: expected ${JSON.stringify(expected)}, found ${JSON.stringify(read())}`)
}
