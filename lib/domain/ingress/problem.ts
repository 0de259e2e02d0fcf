/** Why an Ingress, or a part of it, is not served as written. It becomes a Warning Event. */
export interface Problem {
  readonly reason: string
  readonly message: string
}

const MAX_QUOTED = 100

/** Quotes a user's value for a message. */
export function quote(value: string): string {
  return JSON.stringify(value.length > MAX_QUOTED ? `${value.slice(0, MAX_QUOTED)}…` : value)
}
