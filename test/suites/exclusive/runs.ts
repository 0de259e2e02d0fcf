/** Pure checks on the records of exclusive units: overlapping runs and decreasing fencing tokens. */

/** One run of the unit on a machine. Times are in seconds on the host's shared clock. */
export interface ExclusiveRun {
  readonly machine: string
  readonly invocation: string
  readonly token: number
  readonly fromS: number
  readonly toS: number
}

/** A write of the unit to the resource that it guards. */
export interface Write {
  readonly machine: string
  readonly token: number
  readonly atS: number
}

/** Describes each pair of overlapping runs. */
export function overlaps(runs: readonly ExclusiveRun[]): string[] {
  const inTime = runs.toSorted((one, other) => one.fromS - other.fromS)
  const found: string[] = []
  let last: ExclusiveRun | undefined
  for (const run of inTime) {
    if (last !== undefined && run.fromS <= last.toS)
      found.push(`${describe(run)} began ${(last.toS - run.fromS).toFixed(3)} s before ${describe(last)} ended`)
    if (last === undefined || run.toS > last.toS) last = run
  }
  return found
}

/** Holders that came later with a token that was not greater. */
export function findTokenRegressions(runs: readonly ExclusiveRun[]): string[] {
  const inTime = runs.toSorted((one, other) => one.fromS - other.fromS)
  return inTime.flatMap((run, index) => {
    const before = inTime.slice(0, index)
    const wrong = before.find(({ machine, token }) => machine !== run.machine && token >= run.token)
    return wrong === undefined ? [] : [`${describe(run)} came after ${describe(wrong)}`]
  })
}

function describe({ machine, token, invocation }: ExclusiveRun): string {
  return `${machine} (token ${token}, ${invocation.slice(0, 8)})`
}

export interface Verdict {
  readonly accepted: number
  readonly refused: number
  /** Accepted writes with the token of another machine's later one: there must be none. */
  readonly mixed: number
}

/** Simulates a resource that rejects writes with a token below the highest that it has seen. */
export function guardedResource(writes: readonly Write[]): Verdict {
  let greatest = 0
  let owner = ''
  const verdict = { accepted: 0, refused: 0, mixed: 0 }
  for (const { machine, token } of writes.toSorted((one, other) => one.atS - other.atS)) {
    if (token < greatest) verdict.refused += 1
    else {
      if (token === greatest && machine !== owner) verdict.mixed += 1
      verdict.accepted += 1
      greatest = token
      owner = machine
    }
  }
  return verdict
}
