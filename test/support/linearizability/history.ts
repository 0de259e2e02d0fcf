/**
 * A history of client operations and their outcomes. Every write uses a unique token, so a key's state is the last
 * token written, or none, and a compare-and-set names the token that it replaces.
 */

export type Token = string
export type State = Token | undefined

export type Action =
  | { readonly do: 'read' }
  /** Succeeds only if the key is absent. */
  | { readonly do: 'create'; readonly token: Token }
  /** Succeeds only if the key holds `expected`. */
  | { readonly do: 'replace'; readonly expected: Token; readonly token: Token }
  | { readonly do: 'remove'; readonly expected: Token }

export type Outcome =
  /** A read's answer. */
  | { readonly saw: State }
  /** A write that was acknowledged, or rejected because its precondition failed. */
  | { readonly done: boolean }
  /** No response: the operation may take effect at any later time, or never. */
  | 'unknown'

export interface Operation {
  readonly key: string
  readonly action: Action
  readonly outcome: Outcome
  /** Request and response times on one clock. An unanswered operation ends at infinity. */
  readonly startedAt: number
  readonly endedAt: number
}

/**
 * Returns the state after the operation, or 'impossible' if the outcome contradicts the state. An unanswered operation
 * that would change nothing is also 'impossible', because omitting it is equivalent.
 */
export function step(state: State, { action, outcome }: Operation): { readonly state: State } | 'impossible' {
  if (action.do === 'read')
    return outcome !== 'unknown' && 'saw' in outcome && outcome.saw === state ? { state } : 'impossible'
  const applies = state === (action.do === 'create' ? undefined : action.expected)
  const after = action.do === 'remove' ? undefined : action.token
  if (outcome === 'unknown') return applies ? { state: after } : 'impossible'
  if (!('done' in outcome) || outcome.done !== applies) return 'impossible'
  return { state: outcome.done ? after : state }
}
