/** Capacity of the cache of verified tokens. The oldest entry is evicted first. */
const MAX_CACHED_TOKENS = 1_000

export class TokenCache<T> {
  readonly #known = new Map<string, { readonly value: T; readonly untilMs: number }>()

  /** Returns undefined for an unknown or expired token. */
  get(token: string, nowMs: number): T | undefined {
    const known = this.#known.get(token)
    if (known === undefined || nowMs < known.untilMs) return known?.value
    this.#known.delete(token)
    return undefined
  }

  set(token: string, value: T, untilMs: number): void {
    const [oldest] = this.#known.keys()
    if (this.#known.size >= MAX_CACHED_TOKENS && oldest !== undefined) this.#known.delete(oldest)
    this.#known.set(token, { value, untilMs })
  }

  clear(): void {
    this.#known.clear()
  }
}
