/** The result of one check. Each problem is one actionable line or block. */
export interface Outcome {
  readonly problems: readonly string[]
  /** A short description of the checked items, for the summary line. */
  readonly looked: string
}

export interface Check {
  readonly name: string
  run(): Promise<Outcome>
}
