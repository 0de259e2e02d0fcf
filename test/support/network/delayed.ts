import { setTimeout as delay } from 'node:timers/promises'

/** Delays each item of `source` to simulate a slow network. */
export async function* delayEach<T>(source: AsyncIterable<T>, lagMs: number): AsyncIterable<T> {
  for await (const each of source) {
    await delay(lagMs)
    yield each
  }
}
